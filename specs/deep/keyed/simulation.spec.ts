import { describe, expect, it } from 'vitest';
import { FAULTS, runContainmentSeed } from '../../simulation/keyed-containment.ts';
import { runRetentionSeed } from '../../simulation/keyed-retention.ts';
import { runKeyedSeed } from '../../simulation/keyed.ts';
import { NIGHTLY, repetitions } from '../../support/repetitions.ts';

const SEEDS = Array.from({ length: 25 }, (_, at) => at + 1);
const CHECKED_SEEDS = SEEDS.slice(0, repetitions(10, SEEDS.length));

/** Changes that pass the checks of revisions and of consumed mail, whatever the store has. */
async function unfenced(store, changes) {
  const rows = await store.load([...changes.actors.keys()].map((path) => ({ path, rev: 0 })));
  const actors = new Map(changes.actors);
  for (const { path, rev } of rows) actors.set(path, { ...actors.get(path), rev: rev + 1 });
  const mail = await store.messages({ slots: new Uint8Array(2048).fill(1), except: [], also: [] });
  const consumed = changes.consumed.filter((seq) => mail.some((message) => message.seq === seq));
  return { ...changes, actors, consumed };
}

/** Stores with a fault, each of which the simulation must find. */
const PLANTED = {
  'commits for a process that was declared dead': (store) => ({
    ...store,
    commit: async (node, number, changes) =>
      (await store.commit(node, number, changes)) === 'committed'
        ? 'committed'
        : store.commit(
            await store.join({ name: 'ghost', leaseMs: 0 }),
            number,
            await unfenced(store, changes),
          ),
  }),
  'commits on top of outdated reads': (store) => ({
    ...store,
    commit: async (node, number, changes) =>
      store.commit(node, number, await unfenced(store, changes)),
  }),
  'drops the mail of held actors': (store) => ({
    ...store,
    commit: (node, number, changes) =>
      store.commit(node, number, {
        ...changes,
        consumed: [...changes.consumed, ...changes.parked],
      }),
  }),
  'writes a repeated commit again': (store, number = 0) => ({
    ...store,
    commit: async (node, _, changes) =>
      store.commit(node, ++number, await unfenced(store, changes)),
  }),
  'stores a repeated batch again': (store, batch = 0) => ({
    ...store,
    post: (sender, _, messages) => store.post(sender, ++batch, messages),
  }),
  'lets a request overtake a stored event': (store) => ({
    ...store,
    commit: (node, number, { condition, ...changes }) =>
      store.commit(node, number, {
        ...changes,
        condition: condition && { ...condition, path: '' },
      }),
  }),
  'refuses a request that it has committed': (store) => ({
    ...store,
    async commit(node, number, changes) {
      const result = await store.commit(node, number, changes);
      return changes.condition && result === 'committed' ? 'refused' : result;
    },
  }),
  'saves no outcomes': (store) => ({
    ...store,
    post: (sender, batch, messages) =>
      store.post(
        sender,
        batch,
        messages.map((message) => ({ ...message, outcomeAt: undefined })),
      ),
  }),
  'forgets which release runs the actors': (store) => ({ ...store, releases: async () => [] }),
  'forgets timers': (store) => ({ ...store, due: async () => ({ paths: [], nextMs: null }) }),
};

describe('the simulation of keyed actors', () => {
  // Seed 79 reads a suspension that has already ended. Seed 30007 reads messages from before a resume.
  it.each([...CHECKED_SEEDS, 79, 30_007])('violates no guarantee with seed %i', async (seed) => {
    const { events, violations } = await runKeyedSeed(seed);
    expect(violations).toEqual([]);
    expect(events).toBeGreaterThan(50);
  });

  it.each(Object.entries(PLANTED))(
    'detects a store that %s',
    { tags: ['nightly'] },
    async (_, plant) => {
      for (const seed of SEEDS) if ((await runKeyedSeed(seed, plant)).violations.length > 0) return;
      expect.fail('No seed found it.');
    },
  );
});

describe('the simulation of keyed actors when some actors misbehave', () => {
  // In seed 59, the guilty actor starts while a healthy one is on its last trial.
  it.each([...CHECKED_SEEDS, 59])(
    'keeps every healthy actor responsive with seed %i',
    async (seed) => {
      const { events, violations } = await runContainmentSeed(seed);
      expect(violations).toEqual([]);
      expect(events).toBeGreaterThan(20);
    },
  );

  it.each(Object.keys(FAULTS))('limits the damage from %s', async (fault) => {
    expect((await runContainmentSeed(2, fault)).violations).toEqual([]);
  });
});

describe('the simulation of outages, damaged records and moved supervisors', () => {
  const LOSSES = {
    'loads a damaged record as a new actor': (store) => ({
      ...store,
      load: async (known) =>
        (await store.load(known)).map((row) => (row.isIntact ? row : { ...row, record: null })),
    }),
    'lists no dead letters': (store) => ({ ...store, deadLetters: async () => [] }),
    'counts no stored actors': (store) => ({ ...store, total: async () => 0 }),
  };

  it.each(CHECKED_SEEDS)('loses and hides nothing with seed %i', async (seed) => {
    const { events, violations } = await runRetentionSeed(seed);
    expect(violations).toEqual([]);
    expect(events).toBeGreaterThan(20);
  });

  // These specs test the simulator. The seeds above test the product.
  it.each(Object.entries(LOSSES))('detects a store that %s', NIGHTLY, async (_, plant) => {
    for (const seed of SEEDS)
      if ((await runRetentionSeed(seed, plant)).violations.length > 0) return;
    expect.fail('No seed found it.');
  });
});
