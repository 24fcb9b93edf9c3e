/** Pinned histories of a group: see `specs/simulation/groups/README.md`. */
import { expect, it } from 'vitest';
import { checkSeed, play } from '../../simulation/groups/command.ts';
import { openReleases } from '../../simulation/groups/releases.ts';

async function faultsIn(mode: string, first: number, count: number) {
  using code = openReleases();
  const found = [];
  for (let seed = first; seed < first + count; seed++)
    for (const [rule, what] of (await checkSeed(code, seed, mode)).faults)
      found.push({ seed, rule, what });
  return found;
}

it('a peer whose clock was ahead greets the members again', async () => {
  expect(await faultsIn('current', 1_001_298, 1)).toEqual([]);
});

it.each([
  [
    'a former member joins a new group of the same name although its inviter was killed',
    1_000_215,
    'rekey ann; restore bob; recreate ann cy; torn ann bob',
  ],
])('%s', async (_, seed, text) => {
  using code = openReleases();
  const steps = text.split('; ').map((step) => step.split(' '));
  expect((await play(code, { seed, steps })).faults).toEqual([]);
});
