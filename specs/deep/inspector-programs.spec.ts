import { describe, expect, it } from 'vitest';
import { FIRST_WIDE_SEED } from '../simulation/xstate/grammar/later-features.ts';
import { textOf } from '../simulation/xstate/grammar/program.ts';
import { checkPage, comparePage } from '../simulation/xstate/inspector/check.ts';
import { PAGE_MODE_NAMES, pageProgramFor } from '../simulation/xstate/inspector/modes.ts';
import { ServedPage } from '../simulation/xstate/inspector/served-page.ts';
import { repetitions } from '../support/repetitions.ts';
import { partsOf, seedsFrom } from '../support/seed-ranges.ts';

/** The seeds and modes in which the page still differs from XState. This list may only shrink. */
const OPEN_SEEDS = {
  // The page lists an extra stopped machine after two children have asked for the same `systemId`.
  1068: ['app'],
  // An action changes the context in place, and an unselected actor's steps keep it by reference.
  1310: ['supervised', 'pooled'],
  // The second actor's log has another number of requests.
  1329: ['crashed'],
};

describe("the inspector's page", () => {
  it.each(partsOf(FIRST_WIDE_SEED, repetitions(4, 500), 10))(
    'shows what XState does in every mode, from seed $firstSeed',
    async ({ firstSeed, seeds }) => {
      for (const seed of seedsFrom(firstSeed, seeds))
        for (const mode of PAGE_MODE_NAMES) {
          const { lie, report } = await checkPage(seed, mode, {}, !OPEN_SEEDS[seed]);
          expect(lie !== undefined, report).toBe(OPEN_SEEDS[seed]?.includes(mode) ?? false);
        }
    },
  );

  it.each([1364, 2029])(
    'keeps the row of a child that takes over an id, in seed %i',
    async (seed) => {
      const { lie, report } = await checkPage(seed, 'supervised');
      expect(lie, report).toBeUndefined();
    },
  );

  it("shows the same through the server's WebSocket", async () => {
    const viewer = { isSelected: false };
    const text = textOf(pageProgramFor(1014, 'crashed', viewer));
    await using page = new ServedPage();

    const { facts, lie } = await comparePage(text, 'crashed', viewer, page);
    expect(lie).toBeUndefined();
    expect(facts['crash of a (1)']).toMatch(/^on crash in m/);
  });
});
