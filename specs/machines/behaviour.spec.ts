import { describe, it } from 'vitest';
import { machines } from '../../runtime/built-in-machines/models/index.ts';
import { checkFile, snapshotMode } from '../../runtime/library/testing/behaviour/check-file.ts';
import { searchMachine } from '../../runtime/library/testing/search/search-machine.ts';

describe('the built-in machines', () => {
  // Each machine's own spec explores its graph, so this one searches only to write a file.
  it.each(Object.entries(machines))('%s behaves as its file says', (name, { machine, models }) => {
    const search = () =>
      models.map((model) =>
        searchMachine(machine, { ...model, guess: false, statesMax: undefined }),
      );
    checkFile(
      { machine, model: models },
      search,
      `${import.meta.dirname}/behaviour/${name}.behaviour`,
      snapshotMode(),
    );
  });
});
