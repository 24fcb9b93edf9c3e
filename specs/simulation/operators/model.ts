/**
 * The oracle. Plain XState runs each actor, and its steps go into one list. Every answer is computed
 * from that list, without the product's labels, indexes or expiry times.
 */
import { createActor, type AnyActor, type AnyEventObject } from 'xstate';
import type { VirtualClock } from '../../support/virtual-clock.ts';
import { machineOf, nameOf, type Node } from './machine.ts';

export type Way = 'send' | 'sendDurably' | 'ask';

export interface Retention {
  readonly keepFinishedMs: number;
  /** Undefined if the release has no log. */
  readonly keepLogMs: number | undefined;
}

interface Step {
  readonly key: string;
  readonly atMs: number;
  /** Undefined for the start, and for the step of a timer. */
  readonly input?: { readonly event: AnyEventObject; readonly way: Way };
  readonly entered: string[];
  /** The longest time that any release has promised for its log entry. Undefined without an entry. */
  keepMs: number | undefined;
}

interface Life {
  readonly actor: AnyActor;
  readonly steps: Step[];
  /** The longest time that any release has promised since the actor finished. */
  keepMs?: number;
  /** The timers that have not fired. One that is overdue has a value. */
  readonly timers: Map<unknown, { dueAtMs: number; fire: () => void } | undefined>;
  /** The events that wait while the actor is paused. Undefined if it is not. */
  queue?: Pick<Step, 'input' | 'atMs'>[] | undefined;
  /** The time of its last event or timer. */
  activeAtMs?: number;
}

const leavesOf = (value, above = ''): string[] => {
  if (typeof value === 'string') return [above + value];
  const entries = Object.entries(value);
  if (entries.length === 0) return [above.slice(0, -1)];
  return entries.flatMap(([key, inner]) => leavesOf(inner, `${above}${key}.`));
};

export class Model {
  steps: Step[] = [];
  /** The keys and events of the messages that came after their actor had finished. */
  deadLetters: (readonly [key: string, input: Step['input']])[] = [];
  readonly #lives = new Map<string, Life>();
  readonly #root: Node;
  readonly #clock: VirtualClock;
  #retention: Retention;
  #step: Step | undefined;
  #isDown = false;

  constructor(root: Node, clock: VirtualClock) {
    this.#root = root;
    this.#clock = clock;
  }

  get keys(): string[] {
    return [...this.#lives.keys()].sort();
  }

  /** A release renews the promise for all that is stored, and never shortens it. */
  release(retention: Retention): void {
    this.#retention = retention;
    for (const step of this.steps) step.keepMs &&= Math.max(step.keepMs, retention.keepLogMs ?? 0);
    for (const life of this.#lives.values())
      life.keepMs &&= Math.max(life.keepMs, retention.keepFinishedMs);

    this.#isDown = false;
    for (const life of this.#lives.values()) this.#fireOverdue(life);
  }

  /** No timer fires until the next release. */
  shutDown(): void {
    this.#isDown = true;
  }

  #clockOf(life: () => Life) {
    const clock = this.#clock;
    const set = (fire: () => void, ms: number) => {
      const id = clock.setTimeout(() => {
        // The overdue timers are kept in the order of their due times.
        life().timers.delete(id);
        life().timers.set(id, { dueAtMs: clock.now(), fire });
        this.#fireOverdue(life());
      }, ms);
      life().timers.set(id, undefined);
      return id;
    };
    function clear(id): void {
      clock.clearTimeout(id);
      life().timers.delete(id);
    }
    return { setTimeout: set, clearTimeout: clear };
  }

  #fireOverdue(life: Life, untilMs = Infinity): void {
    if (this.#isDown || life.queue) return;
    for (const [id, overdue] of life.timers) {
      if (!overdue || overdue.dueAtMs > untilMs) continue;
      life.timers.delete(id);
      life.activeAtMs = this.#clock.now();
      overdue.fire();
    }
  }

  pause(key: string): void {
    this.#lives.get(key).queue ??= [];
  }

  /** Overdue timers and queued events take effect in the order of their times. */
  resume(key: string): void {
    const life = this.#lives.get(key);
    const { queue = [] } = life;
    life.queue = undefined;
    for (const { input, atMs } of queue) {
      this.#fireOverdue(life, atMs);
      this.send(key, input.event, input.way);
    }
    this.#fireOverdue(life);
  }

  /** Changes the context, and is not a step. */
  repair(key: string, tag: string): void {
    this.#lives.get(key).actor.send({ type: 'tag', tag });
  }

  cleanUp(): void {
    const nowMs = this.#clock.now();
    for (const step of this.steps) if (step.atMs + step.keepMs <= nowMs) step.keepMs = undefined;
    for (const [key, { keepMs }] of this.#lives)
      if (!this.isPaused(key) && this.changedAtMs(key) + keepMs <= nowMs) this.#lives.delete(key);
  }

  #addStep(key: string, input?: Step['input']): Step {
    const keepMs = this.#retention.keepLogMs;
    const step = { key, atMs: this.#clock.now(), input, entered: [], keepMs };
    this.steps.push(step);
    this.#lives.get(key).steps.push(step);
    return step;
  }

  #start(key: string): void {
    const onEntry = (name: string) => (this.#step ?? this.#addStep(key)).entered.push(name);
    const clock = this.#clockOf(() => life);
    const actor = createActor(machineOf(this.#root, { onEntry }), { clock });
    const life: Life = { actor, steps: [], timers: new Map() };
    this.#lives.set(key, life);
    actor.start();
  }

  send(key: string, event: AnyEventObject, way: Way): void {
    if (!this.#lives.has(key)) this.#start(key);
    const life = this.#lives.get(key);
    if (life.queue) return void life.queue.push({ input: { event, way }, atMs: this.#clock.now() });

    life.activeAtMs = this.#clock.now();
    const step = (this.#step = this.#addStep(key, { event, way }));
    life.actor.send({ ...event, replyTo: undefined });
    this.#step = undefined;

    // An `ask` that only replies has no log entry.
    const hasWork = ['notify', 'remind', 'tag'].includes(event.type);
    if (way === 'ask' && step.entered.length === 0 && !hasWork) step.keepMs = undefined;
    if (this.isFinished(key)) life.keepMs = this.#retention.keepFinishedMs;
  }

  /** The log outlives an actor that expires. */
  expire(key: string): void {
    this.#lives.get(key).actor.stop();
    this.#lives.delete(key);
  }

  delete(key: string): void {
    this.deadLetters = this.deadLetters.filter(([other]) => other !== key);
    this.expire(key);
    this.steps = this.steps.filter((step) => step.key !== key);
  }

  stop(): void {
    for (const { actor } of this.#lives.values()) actor.stop();
  }

  isFinished = (key: string): boolean =>
    this.#lives.get(key)?.actor.getSnapshot().status === 'done';

  queueOf = (key: string) => this.#lives.get(key)?.queue;

  isPaused = (key: string): boolean => this.queueOf(key) !== undefined;

  hasOverdueTimer = (key: string): boolean => this.#lives.get(key).timers.values().some(Boolean);

  /** Infinity for an actor that `keepIdleMs` must not delete. */
  idleSinceMs(key: string): number {
    const { timers, activeAtMs } = this.#lives.get(key);
    return timers.size > 0 || this.isPaused(key) || this.isFinished(key) ? Infinity : activeAtMs;
  }

  tagOf = (key: string): string => this.#lives.get(key).actor.getSnapshot().context.tag;

  /** The innermost active states of the actor, then of its children, and so on. */
  levelsOf(key: string): string[][] {
    const levels = [];
    for (let level = [this.#lives.get(key).actor.getSnapshot()]; level.length > 0;) {
      const leaves = level.flatMap(({ value }) => leavesOf(value));
      levels.push(levels.length === 0 ? leaves : [...new Set(leaves)].sort());
      level = level
        .flatMap(({ children }) => Object.values<AnyActor>(children))
        .map((child) => child.getSnapshot())
        .filter(({ status }) => status === 'active');
    }
    return levels;
  }

  labelOf = (key: string): string =>
    this.levelsOf(key)
      .map((leaves) => leaves.join())
      .join(' > ');

  /** `query` has the states that it names on each level. */
  isIn(key: string, query: readonly string[][]): boolean {
    const levels = this.levelsOf(key);
    const isActive = (state: string, level: number) =>
      levels[level]?.some((leaf) => leaf === state || leaf.startsWith(`${state}.`));
    return query.every((states, level) => states.every((state) => isActive(state, level)));
  }

  /** The time of the last step that entered one of the query's states. */
  enteredAtMs(key: string, query: readonly string[][]): number {
    const names = query.flatMap((states, level) => states.map((state) => nameOf(state, level)));
    const { steps } = this.#lives.get(key);
    return steps.findLast(({ entered }) => entered.some((name) => names.includes(name))).atMs;
  }

  /** The time of the last step that entered any state. */
  changedAtMs = (key: string): number =>
    this.#lives.get(key).steps.findLast(({ entered }) => entered.length > 0).atMs;

  /** The steps of outside events that the log must have. */
  loggedOf = (key: string): Step[] =>
    this.steps.filter((step) => step.key === key && step.input && step.keepMs !== undefined);
}
