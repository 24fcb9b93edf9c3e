import { describe, expect, it, vi } from 'vitest';
import { assign, fromCallback, fromPromise, raise, setup, spawnChild, stopChild } from 'xstate';
import { z } from 'zod';
import { startTree } from '../../../../runtime/actors.ts';
import { modelTests, startTestTree } from '../../../../runtime/library/testing/index.ts';
import { ACTOR, machineOf, specOf, wrapped } from '../../../support/durable/family.ts';

const FROZEN = Object.freeze({ tags: ['a'] });
const EMPTY = [];
const actors = {
  child: machineOf({}),
  callback: fromCallback(() => {}),
  promise: fromPromise(() => new Promise(() => {})),
};
const doing = (actions) =>
  machineOf({ context: () => ({ cart: { items: [] } }), on: { 't.go': { actions } } }, actors);
const spawnRef = (src) => assign({ ref: ({ spawn }) => spawn(src, { id: 'k' }) });

async function warningsOf(start, kind, logic) {
  const warnings: string[] = [];
  const logger = ({ level, message }) => void (level === 'warn' && warnings.push(message));
  const tree = await start(specOf(kind, { a: logic }), { logger, journal: undefined });
  for (const type of ['t.go', 't.other']) await tree.sendDurably(ACTOR, { type });
  await tree.settle?.();
  await tree.stop();
  return warnings;
}
const inProduction = (spec, { logger }) => startTree(spec, { logger, journal: ':memory:' });

async function modelWarningsOf(machine, options = { durable: true }) {
  using emitWarning = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  for (const { run } of modelTests(machine, options).cases) await run();
  return emitWarning.mock.calls.map(([message]) => message);
}

const sharing = assign({ chosen: ({ context }) => context.cart });
const withGetter = () => ({
  items: [],
  get size() {
    return this.items.length;
  },
});

describe.each([
  ['a shared object', sharing, /context\.cart and context\.chosen are one object/],
  [
    'an object that a Map shares',
    assign({ byId: ({ context }) => new Map([['private', context.cart]]) }),
    /context\.cart and context\.byId\.get\(…\) are one object/,
  ],
  ['a getter', assign({ cart: withGetter }), /context\.cart\.size is a getter/],
])('%s in a stored context', (_, actions, text) => {
  const once = [expect.stringMatching(text)];

  it.each([
    ['durable', []],
    ['keyed', ['invoke']],
  ])('causes one warning in a test tree, for a %s actor below %j', async (kind, levels) => {
    expect(await warningsOf(startTestTree, kind, wrapped(doing(actions), levels))).toEqual(once);
  });

  it('causes one warning in modelTests', async () => {
    expect(await modelWarningsOf(doing(actions))).toEqual(once);
  });

  it('causes no warning in production', async () => {
    expect(await warningsOf(inProduction, 'durable', doing(actions))).toEqual([]);
  });
});

describe('a ref to a stopped child', () => {
  const logic = doing([spawnRef('child'), stopChild('k')]);
  const once = [expect.stringMatching(/context\.ref is a ref to a stopped child/)];

  it('causes one warning in a test tree, and none in production', async () => {
    expect(await warningsOf(startTestTree, 'durable', logic)).toEqual(once);
    expect(await warningsOf(inProduction, 'durable', logic)).toEqual([]);
  });

  it('causes one warning in modelTests', async () => {
    expect(await modelWarningsOf(logic)).toEqual(once);
    expect(await modelWarningsOf(doing([spawnRef('callback'), stopChild('k')]))).toEqual([]);
  });
});

it.each([
  ['a frozen constant twice', assign({ a: FROZEN, b: FROZEN })],
  ['an empty constant twice', assign({ a: EMPTY, b: EMPTY })],
  ['a date twice', assign(() => ((now) => ({ a: now, b: now }))(new Date()))],
  ['a running child twice', [spawnRef('child'), assign({ again: ({ context }) => context.ref })]],
  ['a stopped callback', [spawnRef('callback'), stopChild('k')]],
  ['a cleared ref', [spawnRef('child'), stopChild('k'), assign({ ref: undefined })]],
  ["a promise's input", spawnChild('promise', { input: ({ context }) => context.cart })],
])('does not warn of %s', async (_, actions) => {
  expect(await warningsOf(startTestTree, 'durable', doing(actions))).toEqual([]);
});

it.each([
  [
    'a listener',
    [spawnRef('child'), assign(({ context }) => (context.ref.subscribe(() => {}), {}))],
    /has a listener/,
  ],
  ['a reused child id', [spawnRef('callback'), spawnRef('callback')], /in the place of "k"/],
  [
    'a reused timer id',
    [1, 2].map(() => raise({ type: 'due' }, { id: 't', delay: 50 })),
    /two delayed events with the id "t"/,
  ],
  ['a secret', spawnChild('promise', { input: { password: 'x' } }), /field "password"/],
])('warns of %s in modelTests', async (_, actions, text) => {
  expect(await modelWarningsOf(doing(actions))).toContainEqual(expect.stringMatching(text));
});

describe('a context schema in modelTests', () => {
  const counter = (step) =>
    setup({ schemas: { context: z.object({ count: z.number().min(0) }) } }).createMachine({
      id: 'counter',
      context: { count: 0 },
      initial: 'open',
      states: {
        open: { on: { change: { target: 'closed', actions: assign({ count: step }) } } },
        closed: {},
      },
    });

  it('causes a warning if an action of the machine breaks it', async () => {
    expect(await modelWarningsOf(counter(-1), {})).toEqual([
      expect.stringMatching(/In counter, after change, the context field count/),
    ]);
  });

  it.each([
    ['all actions keep it', 1],
    ['only guessed data breaks it', ({ event }) => -Math.abs(event.count) - 1],
  ])('causes none if %s', async (_, step) => {
    expect(await modelWarningsOf(counter(step), {})).toEqual([]);
  });
});
