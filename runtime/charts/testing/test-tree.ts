/** A supervision tree for tests: time moves when the test says so, and actors crash on demand. */
import type { CallbackActorLogic, EventObject } from 'xstate';
import { fromCallback } from '../../../supervisor/xstate/xstate-five.ts';
import { checkSupervisorSpec } from '../../../supervisor/check-spec.ts';
import { hasKeyed } from '../../../supervisor/child-spec.ts';
import {
  createTree,
  type AsyncAttribution,
  type AsyncScope,
  type CheckedSpec,
  type SupervisorReport,
  type SupervisorSpec,
  type TreeOf,
  type TreeOptions,
} from '../../../supervisor/index.ts';
import { VirtualClock, settle } from './virtual-clock.ts';

/** What a test can do with its tree. */
export interface TestTools extends AsyncDisposable {
  /** Everything that was reported since the start. */
  readonly reports: readonly SupervisorReport[];
  /** Lets all happen that is under way; no time passes. */
  settle(): Promise<void>;
  /** Moves time by that many milliseconds; what becomes due happens in its order. */
  advance(ms: number): Promise<void>;
  /**
   * Makes the actor at that path fail as if its code had thrown, also one that a machine invoked, and
   * lets the restart happen. Throws an `Error` where no actor runs.
   */
  crash(path: string, error?: unknown): Promise<void>;
}

/** A tree, typed by its spec, and what a test can do with it. */
export type TestTree<Spec extends SupervisorSpec> = TreeOf<Spec> & TestTools;

interface Owner {
  readonly path: string;
}

/** Knows who runs, so that an error can be given to it. */
class Crashes implements AsyncAttribution {
  readonly #owners = new Map<string, Owner>();
  #fail: ((owner: object, error: unknown) => boolean) | undefined;

  scope(owner: object): AsyncScope {
    this.#owners.set((owner as Owner).path, owner as Owner);
    return { runInAsyncScope: (fn, thisArg, ...args) => fn.apply(thisArg as never, args) };
  }

  bind<Args extends unknown[]>(fn: (...args: Args) => void): (...args: Args) => void {
    return fn;
  }

  onError(listener: (owner: object, error: unknown) => boolean): () => void {
    this.#fail = listener;
    return () => {
      this.#fail = undefined;
    };
  }

  crash(path: string, error: unknown): void {
    const owner = this.#owners.get(path);
    if (!owner || this.#fail?.(owner, error) !== true)
      throw new Error(`Crashing ${path}: no actor runs there.`);
  }
}

/** A journal outlives its tree, so each tree that is given one needs its own suffix for message ids. */
let journalRuns = 0;

/**
 * Starts a tree on a clock of its own, whose randomness is the same in each run. Keyed actors sleep in memory.
 *
 * @example
 * await using tree = await startTestTree({ id: 'shop', type: 'supervisor', children: [cart] });
 * await tree.crash('shop/cart');
 * await tree.advance(60_000);
 */
export async function startTestTree<const Spec extends SupervisorSpec>(
  spec: Spec & CheckedSpec<Spec>,
  options: Partial<Omit<TreeOptions, 'clock' | 'attribute'>> = {},
): Promise<TestTree<Spec>> {
  const clock = new VirtualClock();
  const crashes = new Crashes();
  const reports: SupervisorReport[] = [];
  const run = options.journal ? (++journalRuns).toString(16) : '';
  const random = { fraction: () => 0.5, hex: (bytes: number) => run.padStart(2 * bytes, '0') };
  const all = { warnsOfDeadLetters: true, random, ...options, clock, attribute: crashes };
  checkSupervisorSpec(spec);
  const tree = hasKeyed(spec)
    ? await (await import('../../system/keyed-store/keyed-tree.ts')).openKeyedTree(spec, all)
    : createTree(spec, all);
  tree.onReport((report) => reports.push(report));
  await tree.start();
  const tools: TestTools = {
    reports,
    settle: () => settle(),
    advance: (ms) => clock.advance(ms),
    crash: async (path, error = new Error('crashed by a test')) => {
      crashes.crash(path, error);
      await settle();
    },
    [Symbol.asyncDispose]: async () => {
      const stopped = tree.stop();
      let isThrough = false;
      void tree.ended.then(() => (isThrough = true));
      // Whoever does not stop in order is killed when its time is over.
      while (!isThrough && (await clock.fireNext()));
      await stopped;
    },
  };
  return Object.assign(tree, tools) as unknown as TestTree<Spec>;
}

/** Stands in for an actor, and keeps the events that it gets. */
export interface Probe<Event extends EventObject> {
  /** For the spec of a child, or for `machine.provide`. */
  readonly logic: CallbackActorLogic<Event>;
  /** Events that nobody has asked for yet, oldest first. */
  readonly events: readonly Event[];
  /**
   * Lets all happen that is under way, and takes the oldest event. Rejects with an `Error` where there
   * is none, or one of another type.
   */
  expect<Type extends Event['type']>(type: Type): Promise<Extract<Event, { type: Type }>>;
  /** The same for no event at all. */
  expectNothing(): Promise<void>;
}

/**
 * Makes a probe.
 *
 * @example
 * const bank = createProbe<{ type: 'charge'; cents: number }>();
 * expect(await bank.expect('charge')).toMatchObject({ cents: 500 });
 */
export function createProbe<Event extends EventObject>(): Probe<Event> {
  const events: Event[] = [];
  const found = (): string => events[0]?.type ?? 'nothing';
  return {
    events,
    logic: fromCallback<Event>(({ receive }) => {
      receive((event) => events.push(event));
    }),
    expect: async (type) => {
      await settle();
      if (found() !== type) throw new Error(`Expected the event ${type}, found ${found()}.`);
      return events.shift() as never;
    },
    expectNothing: async () => {
      await settle();
      if (events.length > 0) throw new Error(`Expected no event, found ${found()}.`);
    },
  };
}
