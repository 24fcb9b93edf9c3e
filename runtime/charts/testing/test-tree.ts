/** A supervision tree for tests, with a virtual clock and crashes on demand. */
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

/** The extra methods of a test tree. */
export interface TestTools extends AsyncDisposable {
  /** All reports since the tree started. */
  readonly reports: readonly SupervisorReport[];
  /** Waits for pending work to finish without advancing the clock. */
  settle(): Promise<void>;
  /** Advances the clock by `ms` milliseconds and fires due timers in order. */
  advance(ms: number): Promise<void>;
  /**
   * Crashes the actor at `path` as if its code had thrown, and lets its supervisor react. This also
   * works for an actor invoked by a machine. Throws an `Error` if no actor is running at that path.
   */
  crash(path: string, error?: unknown): Promise<void>;
}

/** A tree that is typed by its spec and has the test methods. */
export type TestTree<Spec extends SupervisorSpec> = TreeOf<Spec> & TestTools;

interface Owner {
  readonly path: string;
}

/** Tracks running actors, so that an error can be injected into one. */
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
      throw new Error(`Cannot crash ${path}: no actor is running at that path.`);
  }
}

/** A journal outlives its tree, so each tree that is given one needs its own suffix for message ids. */
let journalRuns = 0;

/**
 * Starts a tree with a virtual clock and deterministic randomness. Keyed actors are stored in
 * memory.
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
      // Fire the shutdown timeouts, so that actors that do not stop gracefully are killed.
      while (!isThrough && (await clock.fireNext()));
      await stopped;
    },
  };
  return Object.assign(tree, tools) as unknown as TestTree<Spec>;
}

/** A test double for an actor that records the events it receives. */
export interface Probe<Event extends EventObject> {
  /** Use this logic in a child spec or in `machine.provide`. */
  readonly logic: CallbackActorLogic<Event>;
  /** The events that `expect` has not consumed yet, oldest first. */
  readonly events: readonly Event[];
  /**
   * Waits for pending work, then removes and returns the oldest event. Rejects with an `Error` if
   * there is no event or it has a different type.
   */
  expect<Type extends Event['type']>(type: Type): Promise<Extract<Event, { type: Type }>>;
  /** Waits for pending work, and rejects with an `Error` if there is an unconsumed event. */
  expectNothing(): Promise<void>;
}

/**
 * Creates a probe.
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
