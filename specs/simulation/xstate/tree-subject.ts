/** Runs a program in a tree, in one of the modes. */
import type { EventObject } from 'xstate';
import { familyOf } from '../../../supervisor/durable/releases/chart.ts';
import type { SupervisorSpec, Tree } from '../../../supervisor/index.ts';
import { planned } from '../../../supervisor/plans/planned-machine.ts';
import { TREE_BINDINGS } from './bindings.ts';
import { KillSwitch } from './kill-switch.ts';
import { evaluate, type LoadedProgram } from './library.ts';
import { isStored, type Mode } from './modes.ts';
import { MAIN_PATH } from './peer.ts';
import { isRefusal, show, showError } from './show.ts';
import { storageFor, type Storage } from './storage.ts';
import type { Subject } from './subject.ts';
import { TreeProcess } from './tree-process.ts';
import { treeSpecOf } from './tree-spec.ts';
import { passTime, rest } from './waiting.ts';
import type { World } from './world.ts';

/** After more kills, the tree suspects the actor of killing its process, and delays its start. */
const KEYED_KILLS_MAX = 2;

export class TreeSubject implements Subject {
  readonly program: LoadedProgram;
  readonly emitted: string[] = [];
  readonly replies: string[] = [];
  readonly warnings: string[] = [];
  failure: string | undefined;
  hasBeenReady = false;
  readonly #spec: SupervisorSpec;
  readonly #world: World;
  readonly #mode: Mode;
  readonly #storage: Storage;
  readonly #killSwitch: KillSwitch;
  #process = new TreeProcess(this);
  /** The events of the current step, which their sender repeats if the process is killed. */
  #unconfirmed: { event: EventObject; id: string }[] = [];
  #eventIds = 0;

  constructor(text: string, world: World, mode: Mode) {
    this.program = evaluate(text, world, TREE_BINDINGS);
    if (mode.isPlanned) for (const machine of familyOf(this.program.main)) planned(machine);

    this.#spec = treeSpecOf(this.program, mode);
    this.#world = world;
    this.#mode = mode;

    const killsMax = mode.kind === 'keyed' ? KEYED_KILLS_MAX : Infinity;
    this.#killSwitch = new KillSwitch(killsMax, () => this.#leaveProcess());
    this.#storage = storageFor(mode, world, this.#killSwitch);
  }

  get clock() {
    return this.#process.clock;
  }

  async start(): Promise<void> {
    const { watcher } = this.#world;
    try {
      const tree = await this.#process.open(this.#spec, this.#storage, watcher?.inspect);
      if (watcher?.onTree) await watcher.onTree(tree);
      await this.#startTree(tree);
    } catch (error) {
      this.onFailure(error);
    }
  }

  send(event: EventObject): void {
    try {
      if (this.#mode.isKilledInSteps) this.#sendWithId(event, `event-${++this.#eventIds}`);
      else if (this.#mode.kind === 'keyed') this.#tree.send(MAIN_PATH, event);
      // Like XState's `send`, that of a ref returns after the event is handled.
      else this.#tree.actor(MAIN_PATH).send(event);
    } catch (error) {
      this.onFailure(error);
    }
  }

  /** A request that gets no reply is rejected when the tree stops. */
  ask(event: EventObject): void {
    this.#tree.ask(MAIN_PATH, event).then(
      (answer) => this.replies.push(show(answer)),
      (error) => this.#failIfRefused(error),
    );
  }

  async read(path: string) {
    if (this.#mode.kind === 'keyed') return this.#tree.read(path);
    return this.#tree.actor(path).getSnapshot();
  }

  async crash(): Promise<void> {
    this.#process.isMuted = true;
    this.#world.isRestarting = isStored(this.#mode);

    // XState never gets this event, so a loop in its actions must not use up the limit.
    const { transitions } = this.#world;
    this.send({ type: 'crash' });
    await passTime(this, this.#world, 0);
    this.#world.transitions = transitions;

    this.#process.isMuted = false;
    this.#world.isRestarting = false;
  }

  killAt(moment: number): void {
    if (this.#mode.isKilledInSteps) this.#killSwitch.arm(moment);
  }

  async catchUp(): Promise<void> {
    await this.#storage.idle?.();
    if (!this.#killSwitch.hasKilled) return;

    this.#world.running.clear();
    await this.#replaceProcess();
    for (const { event, id } of this.#unconfirmed.splice(0)) this.#sendWithId(event, id);
    this.#world.activity++;
  }

  async afterStep(stepNumber: number): Promise<void> {
    this.#unconfirmed = [];
    this.#killSwitch.disarm();

    const { restarts, kind } = this.#mode;
    const isAsleep = kind === 'keyed' && this.#world.running.size === 0;
    if (!restarts || isAsleep) return;

    this.#leaveProcess();

    // A killed process gets no more time, and no more results from the world.
    const isKilled = kind !== 'keyed' && stepNumber % 3 !== 2;
    if (isKilled) this.#world.running.clear();
    else await this.#stopUnobserved();

    await this.#replaceProcess();
  }

  stop(): Promise<void> {
    return this.#process.stop(() => rest(this, this.#world));
  }

  onWarning(message: string): void {
    this.warnings.push(message);
  }

  onFailure(error: unknown): void {
    this.failure ??= showError(error);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#killSwitch.disarm();
    await this.stop();
    await this.#storage.close?.();
  }

  get #tree(): Tree {
    return this.#process.tree;
  }

  async #startTree(tree: Tree): Promise<void> {
    const process = this.#process;
    const started = tree.start().then(() => (this.hasBeenReady = true));
    // The script must go on, because only its events can make the actor ready.
    if (this.#mode.awaitsReady) started.catch((error) => process.isMuted || this.onFailure(error));
    else await started;

    if (this.#mode.kind === 'pooled') {
      if (this.program.peer) await tree.startChild('root/peer', { id: 'b' });
      await tree.startChild('root/main', { id: 'a' });
    }
    if (this.#mode.kind !== 'keyed')
      tree.actor(MAIN_PATH).on('*', (event) => this.emitted.push(show(event)));
  }

  /** Only what the response to `mesh.stop` leaves in the restored actor is compared, which must be nothing. */
  async #stopUnobserved(): Promise<void> {
    const emittedBefore = this.emitted.length;
    await this.#world.withoutEffects(() => this.stop());
    this.emitted.length = emittedBefore;
  }

  #leaveProcess(): void {
    this.#process.isMuted = true;
    this.#world.isRestarting = true;
  }

  async #replaceProcess(): Promise<void> {
    this.#process = new TreeProcess(this, this.#process);
    await this.start();
    await passTime(this, this.#world, 0);
    this.#world.isRestarting = false;
  }

  #sendWithId(event: EventObject, id: string): void {
    this.#unconfirmed.push({ event, id });
    this.#tree.sendDurably(MAIN_PATH, event, { id }).catch((error) => this.#failIfRefused(error));
  }

  #failIfRefused(error: unknown): void {
    if (isRefusal(showError(error))) this.onFailure(error);
  }
}
