/** The release commands that run on this server. */
import { runOneOff, type OneOff } from '../../../actors/workload/app-process.ts';
import type { WorkloadPorts } from '../../../actors/workload/ports/instance.ts';
import type { ProcessExit } from '../../../machines/workload/instance-record.ts';
import type { InstanceView } from '../../workload/mesh-status.ts';

interface ReleaseRun {
  readonly command: OneOff;
  readonly instance: string;
  readonly since: string;
  readonly stop: AbortController;
  readonly ended: Promise<void>;
  pid: number | null;
}

export class ReleaseRuns {
  readonly #active = new Map<string, ReleaseRun>();

  /** As rows of `mesh ps`, for one app or for all. */
  rows(app?: string): InstanceView[] {
    return [...this.#active.values()]
      .filter(({ command }) => app === undefined || command.app === app)
      .map(({ command, instance, since, pid }) => ({
        app: command.app,
        node: command.node,
        instance,
        kind: 'release',
        role: 'candidate',
        state: 'releasing',
        pid,
        port: null,
        digest: command.digest,
        version: command.version,
        restarts: 0,
        since,
        identity: null,
      }));
  }

  /**
   * Waits for the app's previous release command. That one can outlive its claim, if the server
   * that asked for it has restarted.
   */
  async run(
    ports: WorkloadPorts,
    command: OneOff,
    instance: string,
    signal: AbortSignal,
  ): Promise<ProcessExit> {
    const { app } = command;
    for (let previous; (previous = this.#active.get(app));) await previous.ended;
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    const since = new Date(ports.clock.now()).toISOString();
    const run: ReleaseRun = {
      command,
      instance,
      since,
      ended,
      stop: new AbortController(),
      pid: null,
    };
    this.#active.set(app, run);
    try {
      const stopped = AbortSignal.any([signal, run.stop.signal]);
      return await runOneOff(ports, command, instance, stopped, (pid) => (run.pid = pid));
    } finally {
      this.#active.delete(app);
      resolve();
    }
  }

  stop(app: string): void {
    this.#active.get(app)?.stop.abort();
  }
}
