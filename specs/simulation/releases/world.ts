/** The world outside the actors: the clock, the services that they call, and a record of their effects. */
import { fromPromise, type AnyMachineSnapshot, type EventObject } from 'xstate';
import { VirtualClock, settle } from '../../support/virtual-clock.ts';
import { EVENTS_FROM_MS, ROUND_MS, type Program } from './program.ts';

/** Runs the actors of a program. */
export interface Host {
  send(key: string, event: EventObject): void;
  read(key: string): Promise<AnyMachineSnapshot>;
  suspendedKeys(): Promise<string[]>;
}

export interface Effect {
  readonly key: string;
  readonly round: number;
  /** A verb and a uid, such as `entered 12`. */
  readonly text: string;
}

export interface RunningCall extends PromiseWithResolvers<string> {
  readonly key: string;
  readonly uid: number;
  readonly input: object;
  /** The machine has an `onError` for it. */
  readonly mayFail: boolean;
}

/** The errors of a service that no retry can help start with this. */
export const REJECTED = 'Rejected';
const ACTION_GAP_MS = 10;
/** A chain of commits takes several turns of the event loop. */
const TURNS = 8;
/** The virtual time that a command may take. */
const COMMAND_MS_MAX = 200;

const keyOf = (actor): string => /\ba\d+$/.exec(actor.id)?.[0] ?? keyOf(actor._parent);

export class World {
  readonly clock = new VirtualClock();
  readonly keys: readonly string[];
  readonly effects: Effect[] = [];
  readonly calls = new Set<RunningCall>();
  /** The uid of the call that never answers, by the key of its actor. */
  readonly hanging = new Map<string, number>();
  round = 0;
  /** Grows for as long as the actors or their storage do something. */
  activity = 0;
  /** Resolves once no statement is in progress. */
  idle: (() => Promise<unknown>) | undefined;
  readonly #script: Program['script'];
  readonly #startMs = this.clock.now();

  constructor({ script }: Program) {
    this.#script = script;
    this.keys = script.map((_, at) => `a${at}`);
  }

  readonly effect =
    (text: string) =>
    ({ self }) =>
      this.#record(keyOf(self), text);

  /** A service answers when the script says so, but rejects a wrong input at once. */
  readonly service = (uid: number, { mayFail = false, isBroken = false }) =>
    fromPromise<string, { isWrong?: boolean }>(({ input, self, signal }) => {
      this.activity++;
      if (isBroken || input.isWrong) return Promise.reject(new Error(`${REJECTED}: bad request`));

      const call = { ...Promise.withResolvers<string>(), key: keyOf(self), uid, input, mayFail };
      this.calls.add(call);
      signal.addEventListener('abort', () => this.calls.delete(call));
      return call.promise;
    });

  callsOf(key: string): RunningCall[] {
    return [...this.calls].filter((call) => call.key === key).sort((a, b) => a.uid - b.uid);
  }

  /** Fires the timers of the next `ms` milliseconds, and lets the actors come to rest after each. */
  async pass(ms: number): Promise<void> {
    const endMs = this.clock.now() + ms;
    for (let isOver = false; !isOver;) {
      await this.#rest();

      // Set last, this timer fires after all others that are due by then.
      const end = this.clock.setTimeout(() => (isOver = true), endMs - this.clock.now());
      await this.clock.step(0);
      this.clock.clearTimeout(end);
    }
  }

  /** `ms` counts from the start of the round. */
  passUntil(ms: number): Promise<void> {
    return this.pass(this.#startMs + this.round * ROUND_MS + ms - this.clock.now());
  }

  /** Lets a little time pass if the promise needs it. */
  async until<Result>(promise: Promise<Result>): Promise<Result> {
    let isSettled = false;
    void Promise.allSettled([promise]).then(() => (isSettled = true));

    await this.#rest();
    for (let ms = 0; !isSettled && ms < COMMAND_MS_MAX; ms += ACTION_GAP_MS)
      await this.pass(ACTION_GAP_MS);
    return promise;
  }

  /** Plays the rest of the round. `actions` replaces the script, and has an entry for each actor. */
  async playRound(host: Host, actions = this.#script.map((rounds) => rounds[this.round])) {
    const queues = actions.map((text) => (text ? text.split(' ') : []));
    await this.passUntil(EVENTS_FROM_MS);

    while (queues.some((queue) => queue.length > 0)) {
      for (const [at, queue] of queues.entries())
        if (queue.length > 0) this.#act(host, this.keys[at], queue.shift());
      await this.pass(ACTION_GAP_MS);
    }

    this.round++;
    await this.passUntil(0);
  }

  async playUntilRound(host: Host, round: number): Promise<void> {
    while (this.round < round) await this.playRound(host);
  }

  #act(host: Host, key: string, action: string): void {
    const [type, n = '1'] = action.split(':');
    if (type !== 'resolve' && type !== 'reject')
      return host.send(key, { type, n: Number(n) } as EventObject);

    const call = this.callsOf(key).find(({ uid }) => uid !== this.hanging.get(key));
    if (!call) return;

    this.calls.delete(call);
    this.#record(key, `answered ${call.uid} ${JSON.stringify(call.input)}`);
    if (type === 'reject' && call.mayFail) call.reject(new Error(`${REJECTED}: declined`));
    else call.resolve(`answer ${call.uid}`);
  }

  #record(key: string, text: string): void {
    this.effects.push({ key, round: this.round, text });
    this.activity++;
  }

  async #rest(): Promise<void> {
    let activity: number;
    do {
      activity = this.activity;
      await settle(TURNS);
      await this.idle?.();
    } while (this.activity !== activity);
  }
}
