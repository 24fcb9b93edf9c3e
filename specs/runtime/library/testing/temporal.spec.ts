import { expect, it } from 'vitest';
import { assign, createMachine } from 'xstate';
import { fromEditable, toEditable } from '../../../../runtime/library/inspector/stepper/guesses.ts';
import { modelTests } from '../../../../runtime/library/testing/index.ts';

const first = new Temporal.PlainDate(2026, 1, 1);
const cycle = {};
cycle.self = cycle;

it.each([{}, { cycle }])(
  'tells states apart by a Temporal value, and prints it: %#',
  async (more) => {
    const later = assign({ due: ({ context, event }) => context.due.add(event.by) });
    const machine = createMachine({
      context: { due: first, ...more },
      on: { later: { guard: ({ context }) => context.due.day < 5, actions: later } },
    });
    const events = [{ type: 'later', by: Temporal.Duration.from('P1D') }];
    const always = { 'is early': ({ context }) => context.due.day < 4 };
    const messages = [];
    for (const { run } of modelTests(machine, { events, always }).cases)
      await run().catch(({ message }) => messages.push(message));

    expect(messages.join()).toContain('due: Temporal.PlainDate.from("2026-01-04")');
  },
);

it('lets the user of the stepper edit a Temporal value', () => {
  expect(toEditable({ first })).toEqual({ first: '(Temporal.PlainDate 2026-01-01)' });
  expect(fromEditable(toEditable({ first, note: '(a b)' }))).toEqual({ first, note: '(a b)' });
});
