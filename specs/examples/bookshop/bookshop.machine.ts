import { assign, setup, type SnapshotFrom } from 'xstate';

export const bookshopMachine = setup({
  types: {} as {
    context: { books: number };
    events: { type: 'Add' | 'Remove' | 'Check out' | 'Back' | 'Pay' | 'confirmed' };
  },
}).createMachine({
  id: 'bookshop',
  context: { books: 0 },
  initial: 'Cart',
  states: {
    Cart: {
      on: {
        Add: {
          guard: ({ context }) => context.books < 3,
          actions: assign({ books: ({ context }) => context.books + 1 }),
        },
        Remove: {
          guard: ({ context }) => context.books > 0,
          actions: assign({ books: ({ context }) => context.books - 1 }),
        },
        'Check out': { guard: ({ context }) => context.books > 0, target: 'Review' },
      },
    },
    Review: { on: { Back: 'Cart', Pay: 'Paying' } },
    Paying: { on: { confirmed: 'Paid' } },
    Paid: { type: 'final' },
  },
});

/** What the page must show in a state. */
export const statusOf = ({ value, context }: SnapshotFrom<typeof bookshopMachine>): string =>
  `${value}: ${context.books}`;
