/** A program for `createActor` does the same with a ref of a tree, also when it looks right after an event. */
import {
  assign,
  createActor,
  createMachine,
  emit,
  fromCallback,
  fromObservable,
  fromPromise,
  fromTransition,
  sendParent,
  sendTo,
  setup,
  type Actor,
  type ActorRefFrom,
  type AnyActorLogic,
  type InspectionEvent,
  type Observer,
  type Snapshot,
} from 'xstate';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { startTree } from '../../runtime/library/start-tree.ts';
import { SLICE_MS } from '../../supervisor/delivery/run-queue.ts';
import { typesOf } from '../support/supervised.ts';

const lines: string[] = [];
const note = (line: string) => () => void lines.push(line);
/** Longer than a slice of the tree takes. */
const compute = (): void => {
  const from = performance.now();
  while (performance.now() - from < 2 * SLICE_MS);
};

const workerMachine = setup({
  types: typesOf<{ events: { type: 'begin' } | { type: 'fail' }; output: string }>(),
}).createMachine({
  id: 'worker',
  initial: 'idle',
  entry: note('worker enters'),
  exit: note('worker exits'),
  states: {
    idle: {
      on: {
        begin: {
          target: 'busy',
          actions: [compute, sendParent({ type: 'told', by: 'begin' }), note('worker has told')],
        },
      },
    },
    busy: {
      entry: sendParent({ type: 'told', by: 'busy' }),
      on: {
        fail: {
          actions: () => {
            throw new Error('The worker failed.');
          },
        },
      },
    },
  },
});

const bossMachine = setup({
  types: typesOf<{
    context: { heard: string[] };
    events: { type: 'go' } | { type: 'told'; by: string } | { type: 'fail' };
    emitted: { type: 'working' };
  }>(),
  actors: {
    worker: workerMachine,
    counter: fromTransition((count: number, _event: { type: 'add' }) => count + 1, 0),
  },
}).createMachine({
  id: 'boss',
  context: { heard: [] },
  initial: 'idle',
  states: {
    idle: { on: { go: 'working' } },
    working: {
      entry: [
        emit({ type: 'working' }),
        sendTo('worker', { type: 'begin' }),
        note('boss has sent'),
      ],
      invoke: [
        { src: 'worker', id: 'worker', onError: { target: 'idle', actions: note('boss knows') } },
        {
          src: 'counter',
          id: 'counter',
          onSnapshot: { actions: ({ event }) => lines.push(`counted ${event.snapshot.context}`) },
        },
      ],
      on: {
        told: {
          actions: [
            assign({ heard: ({ context, event }) => [...context.heard, event.by] }),
            sendTo('counter', { type: 'add' }),
          ],
        },
        fail: { actions: sendTo('worker', { type: 'fail' }) },
      },
    },
  },
});

/** The program; what it sees and what its machines do, in order. */
function linesOf(boss: ActorRefFrom<typeof bossMachine>): readonly string[] {
  lines.length = 0;
  boss.on('working', note('emitted'));
  boss.subscribe(({ value, children }) => lines.push(`${value}: ${Object.keys(children).join()}`));
  for (const type of ['go', 'fail', 'go'] as const) {
    boss.send({ type });
    const { value, context } = boss.getSnapshot();
    lines.push(`after ${type}: ${value}, ${context.heard.join()}`);
  }
  return [...lines];
}

describe('a program that was migrated from createActor', () => {
  it('observes the same events and snapshots in the same order', async () => {
    const plain = linesOf(createActor(bossMachine).start());
    const tree = await startTree({
      id: 'app',
      type: 'supervisor',
      children: [{ id: 'boss', logic: bossMachine }],
    });
    const moved = linesOf(tree.actor('app/boss'));
    await tree.stop();
    expect(plain).toContain('after go: working, begin,busy');
    expect(moved).toEqual(plain);
  });
});

const lightMachine = createMachine({
  id: 'light',
  initial: 'green',
  states: { green: { after: { 1_000: 'yellow' } }, yellow: { after: { 500: 'red' } }, red: {} },
});

/** A machine that waits for what the world does; `world` is how to make it do that. */
function listeningMachine(world: EventTarget, reply: Promise<string>) {
  const subscribe = ({ next }: { next(this: void, value: number): void }) => {
    world.addEventListener('tick', () => next(7));
    return { unsubscribe: () => {} };
  };
  return setup({
    types: typesOf<{ context: { keys: number; answer: string }; events: { type: 'key' } }>(),
    actors: {
      keyboard: fromCallback(({ sendBack }) => {
        world.addEventListener('key', () => sendBack({ type: 'key' }));
      }),
      ticker: fromObservable(() => ({ subscribe }) as never),
      counter: fromTransition((count: number, _event: { type: 'add' }) => count + 1, 0),
      question: fromPromise(() => reply),
    },
  }).createMachine({
    context: { keys: 0, answer: '' },
    invoke: [
      { src: 'keyboard' },
      { src: 'ticker', id: 'ticker' },
      { src: 'counter', id: 'counter' },
      { src: 'question', onDone: { actions: assign({ answer: ({ event }) => event.output }) } },
    ],
    on: { key: { actions: assign({ keys: ({ context }) => context.keys + 1 }) } },
  });
}

interface MovedOptions {
  readonly snapshot?: Snapshot<unknown>;
  readonly inspect?: Observer<InspectionEvent> | ((event: InspectionEvent) => void);
}

/** Both ways to run a machine, with the options that both take. */
const VARIANTS = {
  createActor: async <Logic extends AnyActorLogic>(logic: Logic, options: MovedOptions = {}) =>
    createActor(logic, options as never).start(),
  'a tree': async <Logic extends AnyActorLogic>(
    logic: Logic,
    { inspect, plans, ...options }: MovedOptions = {},
  ): Promise<Actor<Logic>> => {
    const children = [{ id: 'actor', logic, ...options }];
    const tree = await startTree({ id: 'app', type: 'supervisor', children }, { inspect, plans });
    return tree.actor('app/actor').start() as Actor<Logic>;
  },
};

describe.each(Object.entries(VARIANTS))('an actor of %s', (_, run) => {
  afterEach(() => {
    vi.useRealTimers();
  });

  it('updates its snapshot as soon as a fake timer fires', async () => {
    vi.useFakeTimers();
    const light = await run(lightMachine);
    vi.advanceTimersByTime(1_000);
    expect(light.getSnapshot().value).toBe('yellow');
    vi.advanceTimersByTime(500);
    expect(light.getSnapshot().value).toBe('red');
    light.stop();
  });

  it('updates its snapshot as soon as an invoked actor receives external input', async () => {
    // On a busy computer, the tree's time slice could end before the promise resolves.
    using _now = vi.spyOn(performance, 'now').mockReturnValue(0);
    const [world, reply] = [new EventTarget(), Promise.withResolvers<string>()];
    const actor = await run(listeningMachine(world, reply.promise));
    const { ticker, counter } = actor.getSnapshot().children;
    world.dispatchEvent(new Event('key'));
    world.dispatchEvent(new Event('tick'));
    counter?.send({ type: 'add' });
    reply.resolve('yes');
    await reply.promise;
    expect(actor.getSnapshot().context).toEqual({ keys: 1, answer: 'yes' });
    expect(ticker?.getSnapshot()).toMatchObject({ context: 7 });
    expect(counter?.getSnapshot()).toMatchObject({ context: 1 });
    actor.stop();
  });

  it('starts from a persisted snapshot, and serializes to JSON as an actor reference', async () => {
    vi.useFakeTimers();
    const light = await run(lightMachine);
    vi.advanceTimersByTime(1_000);
    const snapshot = light.getPersistedSnapshot();
    const next = await run(lightMachine, { snapshot });
    expect(next.getSnapshot().value).toBe('yellow');
    expect(JSON.parse(JSON.stringify({ next }))).toEqual({
      next: { xstate$$type: 1, id: next.id },
    });
    light.stop();
    next.stop();
  });

  it('warns if `assign` is called inside an action', async () => {
    const warn = vi.spyOn(console, 'warn').mockImplementation(() => {});
    const mistaken = () => void assign({ count: 1 });
    const actor = await run(createMachine({ on: { add: { actions: mistaken } } }));
    actor.send({ type: 'add' });
    actor.stop();
    expect(warn.mock.calls).toEqual([[expect.stringContaining('should not call `assign()`')]]);
    warn.mockRestore();
  });

  it('handles no further event after it has stopped itself in an action', async () => {
    const handled = [];
    const quit = (): void => (actor.stop(), actor.send({ type: 'late' }));
    const on = { quit: { actions: quit }, late: { actions: () => handled.push('late') } };
    const actor = await run(createMachine({ on }));
    actor.send({ type: 'quit' });
    expect([handled, actor.getSnapshot().status]).toEqual([[], 'stopped']);
  });

  it('emits XState inspection events to a function or an observer', async () => {
    const seen: string[] = [];
    const notify = ({ type, actorRef }: InspectionEvent): void => {
      if ((actorRef as { logic?: unknown } | undefined)?.logic) seen.push(type);
    };
    let calls = 0;
    (await run(lightMachine, { inspect: () => void calls++ })).stop();
    expect(calls).toBeGreaterThan(2);
    const light = await run(lightMachine, { inspect: { next: notify } });
    seen.push('started');
    light.send({ type: 'unknown' });
    light.stop();
    expect(seen.slice(0, 2)).toEqual(['@xstate.actor', '@xstate.event']);
    expect(seen.slice(seen.indexOf('started') + 1, seen.indexOf('started') + 4)).toEqual([
      '@xstate.event',
      '@xstate.microstep',
      '@xstate.snapshot',
    ]);
  });

  it.each([true, false])('has no sender for its first event, with plans: %s', async (plans) => {
    const senders: unknown[] = [];
    const inspect = (seen: InspectionEvent): void => {
      if (seen.type === '@xstate.event') senders.push(seen.sourceRef);
    };
    (await run(lightMachine, { inspect, plans })).stop();
    expect(senders).toEqual([undefined]);
  });

  it.each(['stop', 'finish'])('can still be persisted after %s', async (ending) => {
    const machine = createMachine({
      initial: 'open',
      states: { open: { tags: 'busy', on: { finish: 'closed' } }, closed: { type: 'final' } },
    });
    const [supervised, plain] = [await run(machine), createActor(machine).start()].map((actor) => {
      if (ending === 'stop') actor.stop();
      else actor.send({ type: ending });
      return actor.getPersistedSnapshot();
    });
    expect(supervised).toEqual(plain);
  });
});
