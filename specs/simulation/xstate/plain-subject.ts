/** Runs a program under XState's `createActor`, which gives the right answer. */
import { createActor, type AnyActor, type AnyMachineSnapshot, type EventObject } from 'xstate';
import { VirtualClock } from '../../support/virtual-clock.ts';
import { plainBindings } from './bindings.ts';
import { evaluate, TRANSITIONS_MAX, type LoadedProgram } from './library.ts';
import { MAIN_PATH, PEER_PATH } from './peer.ts';
import { START_TIMEOUT_MS, isReady } from './readiness.ts';
import { show, showError } from './show.ts';
import type { Subject } from './subject.ts';
import { passTime, rest } from './waiting.ts';
import type { World } from './world.ts';

/** A program that needs more is taken to be endless, and is not compared. */
const MICROSTEPS_MAX = 400;
/** XState's `_processingStatus` between an actor's start and its stop. */
const RUNNING = 1;

/** What the manual promises beyond XState, and XState must therefore imitate. */
export interface Expectations {
  /** A stored actor continues as if the event had never come. Any other starts from scratch. */
  readonly afterCrash?: 'continues' | 'restarts';
  /** The start fails unless the top machine becomes ready in time. */
  readonly awaitsReady?: boolean;
}

export class PlainSubject implements Subject {
  readonly clock = new VirtualClock();
  readonly emitted: string[] = [];
  readonly warnings = [];
  failure: string | undefined;
  hasBeenReady = false;
  readonly replies: string[] = [];
  readonly program: LoadedProgram;
  readonly actors = new Map<string, AnyActor>();
  readonly #world: World;
  readonly #expectations: Expectations;
  readonly #unanswered = new Set<string>();
  readonly #created: AnyActor[] = [];
  #requestCount = 0;
  #microsteps = 0;
  #isInTwoStates = false;

  constructor(text: string, world: World, expectations: Expectations) {
    this.#world = world;
    this.#expectations = expectations;
    this.program = evaluate(text, world, plainBindings(this));
  }

  /** XState's `getPersistedSnapshot` follows a kept snapshot in a circle. */
  get isEndless(): boolean {
    return this.#microsteps > MICROSTEPS_MAX || /Maximum call stack/.test(this.failure ?? '');
  }

  /** Some transitions to a history state leave XState itself in two states of one region. */
  get isInvalid(): boolean {
    return this.isEndless || this.#world.transitions > TRANSITIONS_MAX || this.#isInTwoStates;
  }

  get hasOrphans(): boolean {
    const isRunning = (actor) => actor._processingStatus === RUNNING;
    return this.#created.some((one) => isRunning(one) && one._parent && !isRunning(one._parent));
  }

  async start(): Promise<void> {
    const { peer } = this.program;
    const inspect = this.#world.watcher?.inspect;
    if (peer) this.actors.set(PEER_PATH, createActor(peer, { id: 'b', inspect }).start());
    this.#startMain();

    if (this.#expectations.awaitsReady)
      this.clock.setTimeout(() => this.#failUnlessReady(), START_TIMEOUT_MS);
  }

  send(event: EventObject): void {
    this.#main.send(event);
  }

  ask(event: EventObject): void {
    const replyTo = `request ${this.#requestCount++}`;
    this.#unanswered.add(replyTo);
    this.send({ ...event, replyTo });
  }

  /** Only the first reply to a request counts. */
  onReply(request: string, answer: object): void {
    if (this.#unanswered.delete(request)) this.replies.push(show(answer));
  }

  async read(path: string) {
    return this.actors.get(path)?.getSnapshot();
  }

  async crash(): Promise<void> {
    const { watcher } = this.#world;
    if (this.#expectations.afterCrash !== 'restarts') return watcher?.onRejected?.('crash');
    if (watcher) this.#crashVisibly();
    if (!this.#handles('crash')) return;
    this.#main.stop();
    this.#startMain();
    await passTime(this, this.#world, 0);
  }

  async stop(): Promise<void> {
    if (this.#handles('mesh.stop')) this.send({ type: 'mesh.stop' });
    this.#main.stop();
    await rest(this, this.#world);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const actor of this.actors.values()) actor.stop();
  }

  get #main(): AnyActor {
    return this.actors.get(MAIN_PATH);
  }

  /** XState leaves the children of a failed machine running. */
  #crashVisibly(): void {
    const { failure } = this;
    this.send({ type: 'crash' });
    if (this.#handles('crash')) for (const actor of this.#created) actor['_stop']();
    this.failure = failure;
  }

  #handles(type: string): boolean {
    return this.program.main.events.includes(type);
  }

  #failUnlessReady(): void {
    if (this.#expectations.awaitsReady && !this.hasBeenReady) this.failure ??= 'never ready';
  }

  #onSnapshot(snapshot: AnyMachineSnapshot): void {
    if (snapshot.status === 'done') this.#failUnlessReady();
    else this.hasBeenReady ||= isReady(snapshot);
  }

  #startMain(): void {
    const inspect = (seen) => {
      const { type, snapshot, actorRef } = seen;
      this.#world.watcher?.inspect(seen);
      if (type === '@xstate.actor') this.#created.push(actorRef);
      if (type !== '@xstate.microstep') return;
      const parents = snapshot._nodes
        .map(({ parent }) => parent)
        .filter((parent) => parent?.type === 'compound');
      this.#isInTwoStates ||= new Set(parents).size < parents.length;
      this.#isInTwoStates ||= snapshot._nodes.some(
        ({ parent }) => parent && !snapshot._nodes.includes(parent),
      );
      this.#microsteps++;
      if (this.isEndless) throw new Error('The program does not end.');
    };
    const options = { id: 'a', clock: this.clock, inspect, logger() {} };
    const main = createActor(this.program.main, options);
    this.actors.set(MAIN_PATH, main);

    main.subscribe({
      next: (snapshot) => this.#onSnapshot(snapshot),
      error: (error) => (this.failure ??= showError(error)),
    });
    main.on('*', (event) => this.emitted.push(show(event)));
    main.start();
  }
}
