/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { checkPage, comparePage } from './check.ts';
import { RecordedPage } from './recorded-page.ts';

/** A child finishes, and the error of the next one crashes the top machine. */
const FAMILY = `
const child = setup({}).createMachine({
  context: ({ input }) => start(input),
  initial: 'c0',
  states: { c0: { on: { a: { target: 'cF', actions: seen('1') }, b: { actions: fail } } }, cF: { type: 'final' } },
});
const main = setup({ actors: { child } }).createMachine({
  context: ({ input }) => start(input),
  initial: 'm0',
  on: { a: { actions: forwardTo('first') }, b: { actions: forwardTo('second') } },
  states: {
    m0: { invoke: { id: 'first', src: 'child', onDone: 'm1' } },
    m1: { invoke: { id: 'second', src: 'child' } },
  },
});
const script = [{ send: [{ type: 'a' }] }, { send: [{ type: 'b' }] }];`;

/** Each changes one field of the messages. */
const PLANTED_BUGS = {
  'loses the sender': ['source', () => undefined],
  'keeps a row that is gone': ['gone', () => []],
  'loses the transitions': ['taken', () => []],
  'shows an old context': ['log', (log) => log.filter((row) => row.seq)],
  'shows another state': ['active', () => ['m0']],
  'blames another event': ['crash', (crash) => ({ ...crash, event: 'a' })],
  'blames another state': ['crash', (crash) => ({ ...crash, state: 'm0' })],
};

describe("the inspector's page", () => {
  it.each(['app', 'supervised'])('shows children that finish and fail: %s', async (mode) => {
    const { facts, lie } = await comparePage(FAMILY, mode);
    expect(lie).toBeUndefined();
    expect(facts).toMatchObject({
      'log of a/first': 'a from a to cF',
      'crash of a (1)': 'on xstate.error.actor.second in m1',
    });
  });

  it.each([
    ['crashedApp', 1003],
    ['crashed', 1009],
    ['crashedDurable', 1015],
    ['keyed', 1015],
  ])('shows what XState does: %s, seed %i', async (mode, seed) => {
    const { steps, report } = await checkPage(seed, mode);
    expect(report).toBeUndefined();
    expect(steps).toBeGreaterThan(1);
  });

  it.each(Object.keys(PLANTED_BUGS))('is found wrong if it %s', async (name) => {
    const [field, change] = PLANTED_BUGS[name];
    const viewer = { isSelected: true };
    const page = new RecordedPage(viewer, (key, value) => (key === field ? change(value) : value));
    const { lie } = await comparePage(FAMILY, 'supervised', viewer, page);
    expect(lie).toBeDefined();
  });
});
