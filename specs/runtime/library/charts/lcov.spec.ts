import { assign, createMachine } from 'xstate';
import { expect, it } from 'vitest';
import { chartOf } from '../../../../runtime/library/charts/chart.ts';
import { coverageOf } from '../../../../runtime/library/charts/coverage.ts';
import { lcovOf } from '../../../../runtime/library/charts/lcov.ts';

const doorMachine = createMachine({
  id: 'door',
  initial: 'closed',
  states: {
    closed: { on: { open: 'open', 'key.turn': 'locked' } },
    open: { after: { 1000: 'closed' }, on: { open: { actions: assign({}) } } },
    locked: { always: 'closed' },
  },
});
const TEXT = `// closed: a comment before the machine
export const doorMachine = createMachine({
  id: 'door',
  initial: 'closed',
  states: {
    closed: { on: { open: 'open',
      'key.turn': 'locked' } },
    open: {
      after: { 1000: 'closed' }, on: {
        open: { actions: assign({}) } } },
    locked: made(),
  },
});`;

it('lcovOf reports each transition as a branch, on the line of its event', () => {
  const chart = chartOf(doorMachine);
  const taken = new Map([['closed|open|0', 3]]);
  const lines = lcovOf(chart, coverageOf(chart, taken), '/door.ts', TEXT).split('\n');
  expect(lines).toEqual([
    'TN:',
    'SF:/door.ts',
    'BRDA:6,0,0,3',
    'BRDA:7,0,0,0',
    'BRDA:9,0,0,0',
    'BRDA:10,0,0,0',
    // Made by a function: shown at its state.
    'BRDA:11,0,0,0',
    'BRF:5',
    'BRH:1',
    'DA:6,3',
    'DA:7,0',
    'DA:9,0',
    'DA:10,0',
    'DA:11,0',
    'LF:5',
    'LH:1',
    'end_of_record',
    '',
  ]);
});

it('lcovOf finds the lines of a machine among others without an id', () => {
  const text = `const one = createMachine({ states: { a: { on: { go: 'a' } } } });
const two = createMachine({ states: { a: { on: { go: 'a' } } } });
const three = createMachine({ states: { a: { on: { go: 'a', run: 'a' } } } });`;
  const lineOf = (on, variable?) => {
    const chart = chartOf(createMachine({ initial: 'a', states: { a: { on } } }));
    return /^DA:(\d)/m.exec(
      lcovOf(chart, coverageOf(chart, new Map()), '/m.ts', text, variable),
    )[1];
  };
  expect([
    lineOf({ go: 'a' }, 'one'),
    lineOf({ go: 'a' }, 'two'),
    lineOf({ go: 'a', run: 'a' }),
  ]).toEqual(['1', '2', '3']);
});
