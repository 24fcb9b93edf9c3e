/** Runs a program under XState's `createActor`, which gives the right answer. */
import { createActor, type AnyActor, type AnyStateMachine, type EventObject } from 'xstate';
import { VirtualClock } from '../../support/virtual-clock.ts';
import { show, showError } from './show.ts';
import type { Subject } from './subject.ts';

/** A program that needs more is taken to be endless, and is not compared. */
const MICROSTEPS_MAX = 400;

export class PlainSubject implements Subject {
  readonly clock = new VirtualClock();
  readonly emitted: string[] = [];
  readonly warnings = [];
  failure: string | undefined;
  readonly #logic: AnyStateMachine;
  #actor: AnyActor | undefined;
  #microsteps = 0;

  constructor(logic: AnyStateMachine) {
    this.#logic = logic;
  }

  get isEndless(): boolean {
    return this.#microsteps > MICROSTEPS_MAX;
  }

  async start(): Promise<void> {
    const inspect = ({ type }) => {
      if (type !== '@xstate.microstep') return;
      this.#microsteps++;
      if (this.isEndless) throw new Error('The program does not end.');
    };

    this.#actor = createActor(this.#logic, { id: 'a', clock: this.clock, inspect, logger() {} });
    this.#actor.subscribe({ error: (error) => (this.failure ??= showError(error)) });
    this.#actor.on('*', (event) => this.emitted.push(show(event)));
    this.#actor.start();
  }

  send(event: EventObject): void {
    this.#actor.send(event);
  }

  async read() {
    return this.#actor.getSnapshot();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#actor?.stop();
  }
}
