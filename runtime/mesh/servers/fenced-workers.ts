/**
 * Fences workers during a network partition. A worker pulls its own work, so it cannot be routed
 * around. The other servers restart it elsewhere after its server has been unreachable for 15
 * seconds, so a server that has lost quorum must stop it before then.
 */
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { WorkloadPorts } from '../../../actors/workload/ports/instance.ts';
import type { Repo } from '../../../actors/workload/ports/spore.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import type { Assignment } from '../../../machines/workload/plan.ts';
import { manifestFor } from '../../../machines/workload/related-apps.ts';
import type { LeaseStatus } from '../../system/etcd/lease-status.ts';
import { dataHomeOf } from '../../workload/data/names.ts';
import { feedWatchdog } from './watchdog.ts';

const FEED_MS = 2_000;
/** Measured from the lease's expiry, after which the other servers wait five seconds. */
const KILL_AFTER_MS = 4_000;

export interface Fence {
  /** The ports for agents. Without a quorum, fenced workers are removed from their assignments. */
  readonly ports: WorkloadPorts;
  /**
   * Unless `isStopping`, workers keep running until the lease expires or the next runtime renews
   * it.
   */
  close(isStopping: boolean): void;
}

/** `pipe` connects to the watchdog, which kills the workers if this runtime cannot. */
export function fenceWorkers(
  ports: WorkloadPorts,
  repo: Pick<Repo, 'manifest'>,
  lease: LeaseStatus,
  pipe: string,
): Fence {
  const { fabric, processes, warn } = ports;

  /**
   * Apps that use `stop_first` or have a volume are not started elsewhere, so they need no fencing.
   */
  const mustFence = async ({ app, strategy, digest, restart }: Assignment): Promise<boolean> => {
    if (strategy === 'stop_first') return false;
    if ((await dataHomeOf(fabric, app)) !== undefined) return false;
    const manifest = await repo.manifest(digest).catch(() => {
      // An unreadable package cannot be started either, and its agent reports that.
      return undefined;
    });
    const own = manifest && manifestFor(app, manifest, await fabric.ties(app, restart));
    return own?.type === 'worker' && own.withoutMajority !== 'run';
  };

  /**
   * Returns the assignment's processes that must be fenced. Their packages are on this server,
   * whereas a newly assigned package may still be downloading.
   */
  const runningWorkers = async (one: Assignment, records: readonly InstanceRecord[]) => {
    const own = records.filter(
      ({ app, node: agent, process }) => app === one.app && agent === one.node && process !== null,
    );
    const fenced = await Promise.all(
      own.map(({ digest, restart }) => mustFence({ ...one, digest, restart })),
    );
    return own.filter((_, at) => fenced[at]);
  };

  /** The assignments by agent. */
  const assigned = new Map<string, readonly Assignment[]>();
  let hasFailed = false;
  let isClosed = false;

  const feed = async (): Promise<void> => {
    const records = await fabric.instances();
    const all = [...assigned.values()].flat();
    const workers = await Promise.all(all.map((one) => runningWorkers(one, records)));
    if (isClosed || !lease.isGood) return;
    const pids = [...new Set(workers.flat())].flatMap(({ process }) => process?.pid ?? []);
    feedWatchdog(pipe, pids, lease.leftMs + KILL_AFTER_MS);
    hasFailed = false;
  };
  const feeding = setInterval(() => {
    // Until the agents have started, the previous runtime's workers are unknown.
    if (assigned.size === 0) return;
    feed().catch((error: unknown) => {
      if (!hasFailed && !isClosed) warn('the worker watchdog', error);
      hasFailed = true;
    });
  }, FEED_MS).unref();

  const kill = async (agent: string, apps: ReadonlySet<string>): Promise<void> => {
    for (const { app, process } of await fabric.instances({ node: agent }))
      if (apps.has(app) && process !== null) await processes.signal(process, 'SIGKILL');
  };

  const watchAssignments: Fabric['watchAssignments'] = (agent, listener) => {
    let all: readonly Assignment[] = [];
    let turn = 0;
    let killing: NodeJS.Timeout | undefined;
    const fence = async (ownTurn: number): Promise<void> => {
      const records = await fabric.instances({ node: agent });
      const fenced = await Promise.all(
        all.map(async (one) => (await runningWorkers(one, records)).length > 0 || mustFence(one)),
      );
      if (ownTurn !== turn) return;
      const apps = new Set(all.filter((_, at) => fenced[at]).map(({ app }) => app));
      listener(all.filter(({ app }) => !apps.has(app)));
      if (apps.size === 0 || killing !== undefined) return;
      warn([...apps].join(', '), 'workers are stopped while this server has no etcd quorum');
      killing = setTimeout(() => {
        kill(agent, apps).catch((error: unknown) => warn('stopping workers', error));
      }, KILL_AFTER_MS);
    };
    const forget = (): void => {
      clearTimeout(killing);
      killing = undefined;
    };
    const notify = (): void => {
      const ownTurn = ++turn;
      if (lease.isGood) {
        forget();
        listener(all);
      } else fence(ownTurn).catch((error: unknown) => warn('stopping workers', error));
    };
    const unwatch = fabric.watchAssignments(agent, (assignments) => {
      all = assignments;
      assigned.set(agent, all);
      notify();
    });
    const unwatchLease = lease.watch(notify);
    return () => {
      turn++;
      forget();
      unwatchLease();
      unwatch();
    };
  };

  return {
    ports: { ...ports, fabric: { ...fabric, watchAssignments } },
    close: (isStopping) => {
      isClosed = true;
      clearInterval(feeding);
      if (isStopping) feedWatchdog(pipe, [], 0);
    },
  };
}
