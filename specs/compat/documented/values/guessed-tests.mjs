// `modelTests` without options: the transitions that it covers, and the bugs that it finds.
import { modelTests } from 'mycelium-mesh/testing';
import { assign, fromPromise, setup } from 'xstate';
import { show } from './lib/show.mjs';

const till = (states = {}) =>
  setup({ actors: { charge: fromPromise(async () => 'receipt') } }).createMachine({
    id: 'till',
    initial: 'open',
    context: { cents: 0 },
    states: {
      open: { on: { pay: 'paying' } },
      paying: { invoke: { src: 'charge', onDone: 'paid', onError: 'declined' } },
      declined: { after: { 1000: 'open' } },
      paid: { type: 'final' },
      ...states,
    },
  });

async function outcomeOf(machine, options) {
  const { cases, whyUncovered } = modelTests(machine, options);
  const results = [];
  for (const { run } of cases) results.push(...(await Promise.allSettled([Promise.try(run)])));
  return {
    hasCases: cases.length > 0,
    fails: results.some(({ status }) => status === 'rejected'),
    uncovered: Object.keys(whyUncovered),
  };
}

const after = (transition) => till({ declined: { after: { 1000: transition } } });
const throwing = assign(() => JSON.parse('{'));
const notANumber = assign({ cents: ({ context }) => context.cents + context.fee });
const always = { 'is never declined': (state) => !state.matches('declined') };

await show('a correct machine', () => outcomeOf(till()));
await show('a correct durable machine', () => outcomeOf(till(), { durable: true }));
await show(
  'an exception',
  async () => (await outcomeOf(after({ target: 'open', actions: throwing }))).fails,
);
await show(
  'NaN',
  async () => (await outcomeOf(after({ target: 'open', actions: notANumber }))).fails,
);
await show('a broken invariant', async () => (await outcomeOf(till(), { always })).fails);
