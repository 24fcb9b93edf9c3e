/** One process that runs a program's tree. It has its own clock, so its timers end with it. */
import type { SupervisorSpec, Tree } from '../../../supervisor/index.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';
import type { Storage } from './storage.ts';

export interface ProcessListener {
  onWarning(message: string): void;
  onFailure(error: unknown): void;
}

const FAILURE_REPORTS = new Set([
  'crash',
  'rejection',
  'start_error',
  'shutdown_error',
  'set_aside',
  'cluster_error',
]);
/** A tree that has not stopped after so many timers is abandoned. */
const SHUTDOWN_TIMERS_MAX = 50;

export class TreeProcess {
  readonly clock: VirtualClock;
  tree: Tree | undefined;
  /** Nothing that the tree reports is passed on while this is set. */
  isMuted = false;
  readonly #number: number;
  readonly #listener: ProcessListener;

  /** A process starts at the time at which `previous` was last running. */
  constructor(listener: ProcessListener, previous?: TreeProcess) {
    this.clock = new VirtualClock(previous?.clock.now());
    this.#number = previous ? previous.#number + 1 : 1;
    this.#listener = listener;
  }

  async open(spec: SupervisorSpec, storage: Storage, inspect?): Promise<Tree> {
    this.tree = await storage.openTree(spec, {
      ...(inspect && { inspect }),
      clock: this.clock,
      random: {
        fraction: () => 0.5,
        hex: (bytes) => this.#number.toString(16).padStart(2 * bytes, '0'),
      },
      logger: ({ level, message }) => {
        if (level !== 'info' && !this.isMuted) this.#listener.onWarning(message);
      },
      warnsOfDeadLetters: true,
    });
    this.tree.onReport((report) => this.#onReport(report));
    return this.tree;
  }

  /** `rest` resolves once the process waits for nothing but its timers. */
  async stop(rest: () => Promise<void>): Promise<void> {
    let hasStopped = !this.tree;
    const onStopped = () => (hasStopped = true);
    void this.tree?.stop().then(onStopped, onStopped);

    await rest();
    for (let timers = 0; !hasStopped && timers < SHUTDOWN_TIMERS_MAX; timers++) {
      // The grace period of running promises ends like this, and must not let the program's time pass.
      await new Promise<void>((resolve) => this.clock.whenSettled(resolve));
      await rest();
      if (!hasStopped) await this.clock.step(0);
      await rest();
    }
  }

  #onReport({ type, reason, cause }): void {
    const isAdvice = cause?.code === 'MESH_ERR_CLUSTER_RECORD_LARGE';
    // An action's error crashes no actor that has finished, or whose promise is running.
    const isFromAction = /without `assign`|action failed/.test(cause?.message ?? '');
    if ((FAILURE_REPORTS.has(type) || isFromAction) && !isAdvice && !this.isMuted)
      this.#listener.onFailure(reason?.cause ?? cause ?? new Error(type));
  }
}
