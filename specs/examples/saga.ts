import { startTree } from 'mycelium-actors';
import { fromPromise, setup, toPromise } from 'xstate';

/** Books a flight and a hotel. If the hotel fails, the flight is cancelled. */
const tripMachine = setup({
  actors: {
    bookFlight: fromPromise(async () => console.log('flight booked')),
    bookHotel: fromPromise(async () => {
      throw new Error('The hotel is full.');
    }),
    cancelFlight: fromPromise(async () => console.log('flight cancelled')),
  },
}).createMachine({
  id: 'trip',
  initial: 'bookingFlight',
  states: {
    bookingFlight: { invoke: { src: 'bookFlight', onDone: 'bookingHotel', onError: 'failed' } },
    bookingHotel: { invoke: { src: 'bookHotel', onDone: 'booked', onError: 'cancellingFlight' } },
    cancellingFlight: { invoke: { src: 'cancelFlight', onDone: 'failed', onError: 'waiting' } },
    waiting: { after: { 10_000: 'cancellingFlight' } },
    booked: { type: 'final' },
    failed: { type: 'final' },
  },
});

const tree = await startTree(
  {
    id: 'travel',
    type: 'supervisor',
    children: [{ id: 'trip', logic: tripMachine, resume: 'snapshot' }],
  },
  { journal: 'travel.sqlite', stopOnSignals: true },
);
// The journal remembers that the trip has finished, so a second run books nothing.
await toPromise(tree.actor('travel/trip'));
await tree.stop();
