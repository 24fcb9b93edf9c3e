/**
 * The actors in `keyed-4-nested` and `keyed-5`. Order 1 entered `open` on day 0 and `open.paid` on day 1, and
 * stored a note on day 2. Order 2 keeps crashing on a timer. Never change the machine.
 */
import { assign, createMachine } from 'xstate';

export const dayOf = (day) => Date.UTC(2025, 0, 1 + day);

const fail = assign(() => {
  throw new Error('out of paper');
});
const logic = createMachine({
  id: 'order',
  initial: 'open',
  on: { note: { actions: assign({ note: true }) } },
  states: {
    open: {
      initial: 'new',
      states: {
        new: { on: { pay: 'paid', print: 'printing' } },
        paid: { on: { pack: 'packed' } },
        packed: {},
        printing: { after: { 0: { actions: fail } } },
      },
    },
  },
});

export const nestedShop = {
  id: 'shop',
  type: 'supervisor',
  children: [
    {
      id: 'order',
      type: 'supervisor',
      strategy: 'simple_one_for_one',
      keyed: {},
      children: [{ id: 'order', logic, resume: 'snapshot' }],
    },
  ],
};
