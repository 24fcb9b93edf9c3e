import { keyed, startTree } from 'mycelium-actors';
import { assign, fromPromise, setup, toPromise } from 'xstate';

const service = (result: string) =>
  fromPromise(async () => {
    // The service is slow, so the cancellation arrives during the first call.
    await new Promise((resolve) => setTimeout(resolve, 50));
    console.log(result);
  });

const trip = setup({
  types: { context: {} as { isCancelled: boolean } },
  actors: {
    bookFlight: service('flight booked'),
    bookHotel: service('hotel booked'),
    cancelFlight: service('flight cancelled'),
    cancelHotel: service('hotel cancelled'),
  },
  guards: { isWanted: ({ context }) => !context.isCancelled },
}).createMachine({
  id: 'trip',
  context: { isCancelled: false },
  on: { cancel: { actions: assign({ isCancelled: true }) } },
  initial: 'flight',
  states: {
    flight: {
      invoke: {
        src: 'bookFlight',
        onDone: [{ guard: 'isWanted', target: 'hotel' }, 'undoFlight'],
        onError: 'undoFlight',
      },
    },
    hotel: {
      invoke: {
        src: 'bookHotel',
        onDone: [{ guard: 'isWanted', target: 'booked' }, 'undoHotel'],
        onError: 'undoHotel',
      },
    },
    undoHotel: { invoke: { src: 'cancelHotel', onDone: 'undoFlight' } },
    undoFlight: { invoke: { src: 'cancelFlight', onDone: 'cancelled' } },
    booked: { type: 'final' },
    cancelled: { type: 'final' },
  },
});

const calls = { bookFlight: {}, bookHotel: {}, cancelFlight: {}, cancelHotel: {} };
const tree = await startTree(keyed({ id: 'trip', logic: trip, calls }), {
  journal: 'travel.sqlite',
});
await tree.sendDurably('trip/7', { type: 'cancel' }, { id: 'cancel-7' });
await toPromise(tree.actor('trip/7'));
await tree.stop();
