/** The children other than machines that a program can start. */
import {
  fromCallback,
  fromEventObservable,
  fromObservable,
  fromPromise,
  fromTransition,
  waitFor,
  type AnyActorLogic,
  type Observer,
} from 'xstate';
import { CALLS, TREE_BINDINGS, type Bindings } from './bindings.ts';
import { show } from './show.ts';
import { World } from './world.ts';

/** An instance of a class cannot be stored. */
export class Money {
  readonly cents: number;

  constructor(cents: number) {
    this.cents = cents;
  }
}

function promises(world: World) {
  /** A promise that settles when the script says so. */
  const slow = (kind: string, outcome: (input) => Promise<unknown>, tick?: (input) => void) =>
    fromPromise(({ input, signal }) => {
      const { promise, resolve } = Promise.withResolvers();
      const cancel = world.startJob(kind, input, {
        tick: () => tick?.(input),
        finish: () => resolve(outcome(input)),
      });
      signal.addEventListener('abort', cancel);
      return promise;
    });
  const reportToParent = (input) => input?.parent?.send({ type: 'tick' });

  return {
    promise: slow('promise', async (input) => input?.data),
    promiseFails: slow('promiseFails', (input) =>
      Promise.reject(input?.data ?? new Error('call failed')),
    ),
    promiseReports: slow('promiseReports', async () => 'over', reportToParent),
    promiseOfInstance: slow('promiseOfInstance', async () => new Money(3)),
    promiseNow: fromPromise(async ({ input }) => {
      world.record(input?.me, 'promiseNow runs');
      return input?.data;
    }),
    promiseFailsNow: fromPromise(async ({ input }) => {
      world.record(input?.me, 'promiseFailsNow runs');
      throw new Error('call failed');
    }),
    promiseWaitsForRef: fromPromise(({ input, signal }) => {
      if (!input?.ref) return Promise.resolve('no ref');
      const reached = waitFor(input.ref, ({ context }) => context?.log?.length > 1, { signal });
      return reached.then(
        () => 'reached',
        () => 'gone',
      );
    }),
  };
}

/** Promises that the tree retries. */
function calls(world: World, { retried }: Bindings) {
  const retriedUntil = (name: keyof typeof CALLS, firstSuccess: number) =>
    retried(name, (input, attempt) => {
      world.record(input?.me, `attempt ${attempt}`);
      if (attempt < firstSuccess) throw new Error(`attempt ${attempt} failed`);
      return input?.data;
    });

  return { call: retriedUntil('call', 3), callFails: retriedUntil('callFails', Infinity) };
}

function callbacks(world: World) {
  const listener = (kind: string, { greets = false, echoes = false }) =>
    fromCallback(({ input, sendBack, receive }) => {
      const cancel = world.startJob(kind, input, { tick: () => sendBack({ type: 'tick' }) });
      receive((event) => {
        world.record(input?.me, `receives ${show(event)}`);
        if (echoes && event.type === 'a') sendBack({ type: 'echo', data: event.data });
      });
      if (greets && !world.isRestarting) sendBack({ type: 'tick' });
      return cancel;
    });

  return {
    callback: listener('callback', { echoes: true }),
    callbackGreets: listener('callbackGreets', { greets: true }),
    callbackThrows: fromCallback(({ input }) => {
      world.record(input?.me, 'callbackThrows runs');
      throw new Error('callback failed');
    }),
    callbackOfInstance: fromCallback(({ input, sendBack }) => {
      const tick = () => sendBack({ type: 'tick', data: new Money(4) });
      return world.startJob('callbackOfInstance', input, { tick });
    }),
    sentOnCleanup: fromCallback(({ input, sendBack, self }) => {
      const cancel = world.startJob('sentOnCleanup', input, {});
      return () => {
        cancel();
        if (world.isRestarting) return;
        sendBack({ type: 'tick' });
        self._parent.send({ type: 'echo' });
      };
    }),
    workUsesSystem: fromCallback(({ input, system, self, emit }) => {
      const tick = () => {
        emit({ type: 'notified' });
        (system.get('sys1') ?? self._parent).send({ type: 'b', from: self });
      };
      return world.startJob('workUsesSystem', input, { tick });
    }),
    callbackListens: fromCallback(({ input, self }) => {
      const hear = (event) => world.record(input?.me, `hears ${show(event)}`);
      return self._parent.on('*', hear).unsubscribe;
    }),
    callbackWatchesRef: fromCallback(({ input, sendBack }) => {
      const next = () => world.isRestarting || sendBack({ type: 'changed' });
      return input?.ref?.subscribe({ next, error() {} }).unsubscribe;
    }),
  };
}

function observables(world: World) {
  const stream =
    (kind: string, item: unknown, { startsWithItem = false } = {}) =>
    ({ input }) => ({
      subscribe(observer) {
        const tick = () => observer.next(item);
        const unsubscribe = world.startJob(kind, input, {
          tick,
          finish: () => observer.complete(),
        });
        if (startsWithItem && !world.isRestarting) tick();
        return { unsubscribe };
      },
    });

  return {
    observable: fromObservable(stream('observable', 7)),
    observableNow: fromObservable(stream('observableNow', 7, { startsWithItem: true })),
    workFailsLater: fromObservable(({ input }) => ({
      subscribe: (observer) => ({
        unsubscribe: world.startJob('workFailsLater', input, {
          finish: () => (observer as Observer<unknown>).error(input?.data),
        }),
      }),
    })),
    eventObservable: fromEventObservable(stream('eventObservable', { type: 'tick' })),
  };
}

const countCommands = (state, { type }) => (type.length === 1 ? { total: state.total + 1 } : state);

/** Keeps a ref in its state, and answers each command. */
const reducerReports = fromTransition(
  (state, { type }, { self, emit }) => {
    if (type.length > 1) return state;
    emit({ type: 'notified' });
    (state.parent ?? self._parent).send({ type: 'echo', data: state.total });
    return { ...state, total: state.total + 1 };
  },
  ({ input }: { input }) => ({ total: 0, parent: input?.parent, given: input?.data }),
);

/** Hand-written logic, whose snapshot has no `context`. It finishes at its second command. */
const customLogic: AnyActorLogic = {
  getInitialSnapshot: (_, input) => ({ status: 'active', seen: [input?.data ?? 0] }),
  transition(snapshot, { type }) {
    if (type.length > 1) return snapshot;
    const seen = [...snapshot.seen, type];
    return seen.length > 2
      ? { ...snapshot, status: 'done', output: seen.slice(1) }
      : { ...snapshot, seen };
  },
  getPersistedSnapshot: (snapshot) => snapshot,
  restoreSnapshot: (snapshot) => snapshot,
};

export const workIn = (world: World, bindings: Bindings) => ({
  ...promises(world),
  ...calls(world, bindings),
  ...callbacks(world),
  ...observables(world),
  transition: fromTransition(countCommands, () => ({ total: 0 })),
  reducerReports,
  customLogic,
});

/** Each kind of work is a feature of the grammar. */
export const WORK_KINDS = Object.keys(workIn(new World(), TREE_BINDINGS));
export const CALL_KINDS = Object.keys(CALLS);
