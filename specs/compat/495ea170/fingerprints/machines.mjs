// One machine for each feature that a fingerprint could depend on. The source text of a context function is one of them.
import { createMachine, fromCallback, fromPromise, setup, spawnChild } from 'xstate';

const call = fromPromise(() => new Promise(() => {}));
const child = createMachine({
  id: 'child',
  initial: 'a',
  states: { a: { after: { 9e6: 'b' } }, b: {} },
});
const parent = setup({ actors: { child } }).createMachine({
  id: 'parent',
  invoke: { src: 'child' },
});
const inA = (a, more, implementations = {}) =>
  setup(implementations).createMachine({ id: 'm', initial: 'a', states: { a, b: {} }, ...more });
const withActors = (a, actors = { call }) => inA(a, {}, { actors });
const never = () => false;

export const MACHINES = {
  empty: createMachine({}),
  flat: inA({ on: { go: 'b' } }),
  version: inA({}, { version: '2.1' }),
  meta: inA({ tags: ['open'], meta: { title: 'A' } }, { meta: { team: 'billing' } }),
  context: inA({}, { context: { count: 0, names: [] } }),
  'context function': inA({}, { context: ({ input }) => ({ count: input ?? 0 }) }),
  'custom ids': inA({ id: 'zoë ☃' }),
  nested: inA({ initial: 'x', states: { x: {}, y: { type: 'final' } }, onDone: 'b' }),
  parallel: inA({ type: 'parallel', states: { x: {}, y: { initial: 'z', states: { z: {} } } } }),
  history: inA({ initial: 'x', states: { x: {}, last: { type: 'history', history: 'deep' } } }),
  always: inA({ always: [{ guard: never, target: 'b' }, { guard: never }] }),
  delays: inA({ after: { 9e6: 'b', 8e6: { guard: never } } }),
  'named delay': inA({ after: { expiry: 'b' } }, {}, { delays: { expiry: 9e6 } }),
  'named call': withActors({ invoke: { src: 'call', onDone: 'b', onError: 'b' } }),
  'inline calls': inA({ invoke: [{ src: call }, { src: fromCallback(() => {}), id: 'listener' }] }),
  'system id': withActors({ invoke: { src: 'call', systemId: 'bank', onSnapshot: {} } }),
  'call and delay': withActors({ invoke: { src: 'call', id: 'c' }, after: { 9e6: 'b' } }),
  'unused actor': withActors({}),
  'child machine': withActors({ invoke: { src: 'child' } }, { child }),
  'inline child machine': inA({ invoke: { src: child } }),
  'spawned machine': withActors({ entry: spawnChild('child', { id: 'c' }) }, { child }),
  grandchild: withActors({ invoke: { src: 'parent' } }, { parent }),
  provided: withActors({ invoke: { src: 'call' } }).provide({ actors: { call: child } }),
};
