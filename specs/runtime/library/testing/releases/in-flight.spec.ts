import { describe, expect, it } from 'vitest';
import { createMachine, fromPromise, raise, setup, spawnChild } from 'xstate';
import { keyed, startTree } from '../../../../../runtime/actors.ts';
import { checkRelease, savedRelease } from '../../../../../runtime/library/testing/index.ts';
import { readChart } from '../../../../../runtime/library/testing/releases/read-chart.ts';
import { HOUR, hang } from '../../../../support/billing.ts';
import { scratch } from '../../../../support/scratch.ts';

const actors = { leg: createMachine({ id: 'leg' }), refund: fromPromise(hang) };

function trip(waiting: object, { later = {}, renamed } = {}) {
  return setup({ actors }).createMachine({
    id: 'trip',
    meta: renamed && { renamed },
    context: { cents: 500 },
    initial: 'waiting',
    states: { waiting: { ...waiting }, later },
  } as never);
}

const parentOf = (inner) =>
  setup({ actors: { inner } }).createMachine({ id: 'top', invoke: { src: 'inner' } });
const deadline = (type: string, on: object = { [type]: 'later' }) => ({
  entry: raise({ type }, { delay: HOUR }),
  on,
});
const child = (id: string, on: object = { [`xstate.done.actor.${id}`]: 'later' }) => ({
  entry: spawnChild('leg', { id }),
  on,
});
const call = (input: unknown) => ({ invoke: { src: 'refund', input } });
const cents = call(({ context }) => ({ cents: context.cents }));

const specOf = (kind: string, logic) =>
  kind === 'keyed'
    ? keyed({ id: 'trips', logic })
    : { id: 'trips', children: [{ id: '1', logic, resume: 'snapshot' }] };

/** Returns the findings of `checkRelease` and of the automatic check. */
async function findingsOf(kind: string, old, next) {
  using folder = scratch();
  const journal = folder.file('journal');
  const start = (logic) => startTree(specOf(kind, logic), { journal, logger: false });

  const tree = await start(old);
  await tree.sendDurably('trips/1', { type: 'hello' }, { until: 'applied' });
  await tree.stop();

  const chart = readChart('old.json', JSON.stringify(savedRelease(old)));
  const { findings } = await checkRelease(chart, next, { journal });
  const refused = await start(next).then(
    (started) => started.stop().then(() => []),
    ({ details }) => details.problems,
  );
  return { checked: findings.map(({ what }) => what), refused };
}

describe.each([
  ['a keyed actor', 'keyed', (machine) => machine],
  ['a child machine of a durable actor', 'durable', parentOf],
])('the release check of %s', (_, kind, wrap) => {
  const reused = { later: { on: { expire: 'waiting' } } };

  it.each([
    ['a renamed delayed event', trip(deadline('expire')), trip(deadline('late')), 'expire'],
    [
      'an event that only another state still handles',
      trip(deadline('expire'), reused),
      trip(deadline('late'), reused),
      'expire',
    ],
    [
      'an event that only a later state handled',
      trip(deadline('expire', {}), reused),
      trip(deadline('late', {})),
      'expire',
    ],
    [
      'an event that only `*` still matches',
      trip(deadline('expire')),
      trip(deadline('late', { late: 'later', '*': {} })),
      'expire',
    ],
    ['a renamed child', trip(child('hotel')), trip(child('stay')), 'xstate.done.actor.hotel'],
    [
      'a renamed field of an input',
      trip(cents),
      trip(call(({ context }) => ({ amount: context.cents }))),
      'amount',
    ],
  ])('refuses %s', async (_, old, next, name) => {
    const found = [expect.stringContaining(name)];
    expect(await findingsOf(kind, wrap(old), wrap(next))).toEqual({
      checked: found,
      refused: found,
    });
  });

  const byEvent = call(({ event }) => (event.type === 'pay' ? { card: 1 } : { iban: 1 }));

  it.each([
    ['an event that had no handler', trip(deadline('expire', {})), trip(deadline('late', {}))],
    [
      'an old event that is still handled',
      trip(deadline('offer.expired')),
      trip(deadline('offer.late', { 'offer.*': 'later' })),
    ],
    ['a child that had no handler', trip(child('hotel', {})), trip(child('stay', {}))],
    [
      'a child whose rename is declared',
      trip(child('hotel')),
      trip(child('stay'), { renamed: { ids: { hotel: 'stay' } } }),
    ],
    ['another value in an input', trip(cents), trip(call({ cents: 1, note: undefined }))],
    ['an input that depends on the event', trip(call({ card: 1 })), trip(byEvent)],
  ])('admits %s', async (_, old, next) => {
    expect(await findingsOf(kind, wrap(old), wrap(next))).toEqual({ checked: [], refused: [] });
  });
});
