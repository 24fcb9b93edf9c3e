/** Runs a program in a tree, in one of the modes. */
import type { AnyActorRef, AnyStateMachine, EventObject } from 'xstate';
import { familyOf } from '../../../supervisor/durable/releases/chart.ts';
import type { SupervisorSpec, Tree } from '../../../supervisor/index.ts';
import { planned } from '../../../supervisor/plans/planned-machine.ts';
import { VirtualClock, settle } from '../../support/virtual-clock.ts';
import type { Mode } from './modes.ts';
import { show, showError } from './show.ts';
import { storageFor, type Storage } from './storage.ts';
import type { Subject } from './subject.ts';
import { MAIN_PATH, MAIN_SUPERVISOR, treeSpecOf } from './tree-spec.ts';
import type { World } from './world.ts';

const FAILURE_REPORTS = new Set(['crash', 'start_error', 'cluster_error']);
/** A tree that has not stopped after so many timers is abandoned. */
const SHUTDOWN_TIMERS_MAX = 50;

export class TreeSubject implements Subject {
  clock = new VirtualClock();
  readonly emitted: string[] = [];
  readonly warnings: string[] = [];
  failure: string | undefined;
  readonly #spec: SupervisorSpec;
  readonly #world: World;
  readonly #mode: Mode;
  readonly #storage: Storage;
  #tree: Tree | undefined;
  /** A keyed actor is addressed only by its path. */
  #ref: AnyActorRef | undefined;
  #processes = 0;

  constructor(logic: AnyStateMachine, world: World, mode: Mode) {
    if (mode.isPlanned) for (const machine of familyOf(logic)) planned(machine);
    this.#spec = treeSpecOf(logic, mode);
    this.#world = world;
    this.#mode = mode;
    this.#storage = storageFor(mode);
  }

  async start(): Promise<void> {
    try {
      await this.#startProcess();
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Like XState's `send`, that of a ref returns after the event is handled. `tree.send` only queues it. */
  send(event: EventObject): void {
    try {
      if (this.#ref) this.#ref.send(event);
      else this.#tree.send(MAIN_PATH, event);
    } catch (error) {
      this.#fail(error);
    }
  }

  async read() {
    return this.#ref ? this.#ref.getSnapshot() : this.#tree.read(MAIN_PATH);
  }

  async afterStep(stepNumber: number): Promise<void> {
    const { restarts, kind } = this.#mode;
    const isAsleep = kind === 'keyed' && this.#world.running.size === 0;
    if (!restarts || isAsleep) return;

    const nowMs = this.clock.now();
    this.#world.isRestarting = true;

    // A killed process gets no more time, and no more results from the world.
    const isKilled = kind !== 'keyed' && stepNumber % 3 !== 2;
    if (isKilled) this.#world.running.clear();
    else await this.#stopProcess();

    this.clock = new VirtualClock(nowMs);
    await this.start();
    await this.clock.advance(0);
    this.#world.isRestarting = false;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#tree) await this.#stopProcess();
    await this.#storage.close?.();
  }

  async #startProcess(): Promise<void> {
    const processId = (++this.#processes).toString(16);
    const tree = await this.#storage.openTree(this.#spec, {
      clock: this.clock,
      random: { fraction: () => 0.5, hex: (bytes) => processId.padStart(2 * bytes, '0') },
      logger: ({ level, message }) => void (level === 'info' || this.warnings.push(message)),
      warnsOfDeadLetters: true,
    });
    this.#tree = tree;
    tree.onReport((report) => this.#onReport(report));

    await tree.start();
    if (this.#mode.kind === 'pooled') await tree.startChild(MAIN_SUPERVISOR, { id: 'a' });
    if (this.#mode.kind === 'keyed') return;

    this.#ref = tree.actor(MAIN_PATH);
    this.#ref.on('*', (event) => this.emitted.push(show(event)));
  }

  async #stopProcess(): Promise<void> {
    let hasStopped = false;
    const onStopped = () => (hasStopped = true);
    void this.#tree.stop().then(onStopped, onStopped);

    await settle();
    for (let timers = 0; !hasStopped && timers < SHUTDOWN_TIMERS_MAX; timers++)
      await this.clock.fireNext();
  }

  #onReport({ type, reason, cause }): void {
    const isAdvice = cause?.code === 'MESH_ERR_CLUSTER_RECORD_LARGE';
    if (FAILURE_REPORTS.has(type) && !isAdvice) this.#fail(reason?.cause ?? cause);
  }

  #fail(error: unknown): void {
    this.failure ??= showError(error);
  }
}
