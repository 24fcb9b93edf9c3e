/**
 * Gives every process of an instance the time to stop. The leader is often a shell or npm, which
 * exits at the stop signal while the real program is still saving its data. After a stop signal,
 * the leader's exit is therefore reported only when the other processes have exited too.
 */
import type { Unsubscribe } from '../../../actors/workload/ports/fabric.ts';
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import type { ProcessExit, ProcessIdentity } from '../../../machines/workload/instance-record.ts';
import { EXIT_POLL_MS, type ExitWatcher } from './exit-watcher.ts';
import { forwardsOf } from './own-network.ts';
import { isRunning, parentOf, readStat, type ProcStat } from './proc.ts';
import { confirm, membersOf, signalGroup, signalMember } from './process-group.ts';

interface Stop {
  readonly signal: NodeJS.Signals;
  /** The process groups, and the processes outside them, that have received the signal. */
  readonly signalled: Set<number>;
}

/** A stray that cleared its environment has no token. */
const keyOf = ({ token, pid }: ProcessIdentity): string => token || String(pid);

function isAlive({ pid, startTicks }: ProcStat): boolean {
  const now = readStat(pid);
  return now?.startTicks === startTicks && isRunning(now);
}

export class GracefulStops {
  readonly #clock: Clock;
  readonly #exits: ExitWatcher;
  readonly #stops = new Map<string, Stop>();

  constructor(clock: Clock, exits: ExitWatcher) {
    this.#clock = clock;
    this.#exits = exits;
  }

  /** Implements `Processes.signal`. */
  signal(identity: ProcessIdentity, signal: NodeJS.Signals): boolean {
    if (signal === 'SIGKILL') {
      this.cancel(identity);
      return signalGroup(identity, signal);
    }
    const stat = confirm(identity);
    if (stat === null) return false;
    const stop = this.#stops.get(keyOf(identity)) ?? { signal, signalled: new Set<number>() };
    // Strays are signalled one by one, and many programs take a second signal as an order to abort.
    if (stat.group !== stat.pid && stop.signalled.has(stat.group)) return true;
    this.#stops.set(keyOf(identity), stop);
    stop.signalled.add(stat.pid);
    const resume = this.#exits.suspendSandbox(identity);
    if (resume) void this.#awaitAll(identity, stop).finally(resume);
    return signalGroup(identity, signal);
  }

  /** Stops waiting for the remaining processes. */
  cancel(identity: ProcessIdentity): void {
    this.#stops.delete(keyOf(identity));
  }

  /** Implements `Processes.watchExit`. */
  watch(identity: ProcessIdentity, listener: (exit: ProcessExit) => void): Unsubscribe {
    let isWatched = true;
    const unwatch = this.#exits.watch(identity, (exit) => {
      const stop = this.#stops.get(keyOf(identity));
      if (stop === undefined) return listener(exit);
      void this.#awaitAll(identity, stop, () => isWatched).then(() => isWatched && listener(exit));
    });
    return () => {
      isWatched = false;
      unwatch();
    };
  }

  /** Resolves when no process is left, or when the stop is canceled. Never rejects. */
  async #awaitAll(leader: ProcessIdentity, stop: Stop, isWanted = () => true): Promise<void> {
    const isWaiting = (): boolean => this.#stops.get(keyOf(leader)) === stop && isWanted();
    let left: readonly ProcStat[] = [];
    for (; isWaiting(); await pause(this.#clock, EXIT_POLL_MS))
      try {
        // Scanning /proc is expensive, so scan again only after one of the processes has exited.
        if (confirm(leader) !== null || (left.length > 0 && left.every(isAlive))) continue;
        const members = await membersOf(leader, this.#exits.endedAtTicks(leader));
        // Port forwarders run until the instance is reaped.
        left = members.filter(({ pid }) => forwardsOf(pid) === null);
        if (left.length === 0) return this.cancel(leader);
        signalOrphans(left, stop);
      } catch {
        // /proc is unreadable without free file descriptors. Retry until the caller's timeout.
      }
  }
}

/**
 * Signals the processes that left the leader's group (`setsid`, `timeout`) and have no parent in
 * the instance. A living parent stops its own children, as PostgreSQL does.
 */
function signalOrphans(left: readonly ProcStat[], { signal, signalled }: Stop): void {
  const pids = new Set(left.map(({ pid }) => pid));
  for (const member of left) {
    const { pid, group } = member;
    if (signalled.has(group) || signalled.has(pid) || pids.has(parentOf(pid))) continue;
    signalled.add(pid);
    signalMember(member, signal, pid);
  }
}
