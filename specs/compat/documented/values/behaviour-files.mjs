// A behaviour file that a user has committed keeps passing for its machine, and keeps failing for a changed one.
import { copyFileSync, readFileSync } from 'node:fs';
import { modelTests } from 'mycelium-actors/testing';
import { assign, fromPromise, setup } from 'xstate';
import { show } from './lib/show.mjs';

const COMMITTED = new URL('till.behaviour', import.meta.url);

const till = ({ attemptsMax = 2, delayMs = 30_000, fee = 0, text = 'thanks' } = {}) =>
  setup({
    actors: { charge: fromPromise(async () => ({ receipt: 'r' })) },
    actions: { print: () => {} },
  }).createMachine({
    id: 'till',
    context: { attempts: 0, cents: 0, receipt: null, paidAt: null },
    initial: 'open',
    states: {
      open: {
        on: {
          pay: {
            guard: ({ context, event }) => context.attempts < attemptsMax && event.cents > 0,
            target: 'paying',
            actions: assign(({ context, event }) => ({
              attempts: context.attempts + 1,
              cents: event.cents,
            })),
          },
        },
      },
      paying: {
        after: { [delayMs]: 'open' },
        invoke: {
          src: 'charge',
          input: ({ context }) => ({ cents: context.cents + fee }),
          onDone: {
            target: 'paid',
            actions: assign(({ event }) => ({ receipt: event.output.receipt, paidAt: Date.now() })),
          },
          onError: 'open',
        },
      },
      paid: { type: 'final', entry: { type: 'print', params: { text } } },
    },
  });

async function check(change, file = 'till.behaviour') {
  for (const { run } of modelTests(till(change), { snapshot: { file } }).cases) await run();
  return { isUnchanged: readFileSync(file).equals(readFileSync(COMMITTED)) };
}

copyFileSync(COMMITTED, 'till.behaviour');
Object.assign(process.env, { CI: '1', UPDATE_SNAPSHOTS: '' });
await show('the same machine', () => check());
await show('another guard', () => check({ attemptsMax: 3 }));
await show('another delay', () => check({ delayMs: 1 }));
await show('another input', () => check({ fee: 1 }));
await show('another parameter', () => check({ text: 'bye' }));
await show('a missing file in CI', () => check({}, 'missing.behaviour'));

Object.assign(process.env, { CI: '', UPDATE_SNAPSHOTS: '1' });
await show('an update without a change', () => check());
await show('an update', () => check({ fee: 1 }));
