/** Pinned histories of a group: see `specs/simulation/groups/README.md`. */
import { expect, it } from 'vitest';
import { checkSeed, play } from '../../simulation/groups/command.ts';
import { openReleases } from '../../simulation/groups/releases.ts';
import { needs } from '../../support/needs.ts';
import { NIGHTLY } from '../../support/repetitions.ts';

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

it.each([
  [
    'a key change during a rollback',
    'rollback cy; rekey bob; settle; say ann; settle; upgrade cy',
    [],
  ],
  [
    'a leave that only earlier releases have seen',
    'leave ann; gather; upgrade cy; invite cy ann; gather',
    ['bob', 'cy'],
  ],
  [
    'a leave that an offline member restates after a new invitation',
    'off cy; leave bob; settle; upgrade ann; upgrade bob; invite ann bob; settle; join bob; settle; upgrade cy',
    ['ann', 'bob', 'cy'],
  ],
  [
    'an invitation after two keys of one generation',
    'rotate ann; rotate bob; settle; invite ann di; gather; rotate cy',
    ['cy'],
  ],
])('%s drops nobody', needs('an earlier release'), async (_, text, earlier) => {
  using code = openReleases();
  const steps = text.split('; ').map((step) => step.split(' '));
  const releases = Object.fromEntries(earlier.map((name) => [name, '0.5.0']));
  expect((await play(code, { steps, releases })).faults).toEqual([]);
});

it.each([
  ["a rival key does not drop an earlier release's invitee", 820_171],
  ["an excluded member's next key is no invitation", 820_090],
  ["an excluded member's next key is no invitation after a leave", 820_110],
  ["an excluded member's invitee does not bring its adopted list along", 820_047],
  ['an excluded peer takes a notice from a member with a new key', 820_107],
  ['an invitation with a further root is not refused', 821_036],
  ['a key is not passed to a peer that its root lacks', 822_026],
  ["a rival key does not undo an earlier release's exclusion", 822_187],
  ['a member that has its own copy of the group gets its invitation', 823_124],
  ["a peer that has left does not join again by an excluded member's old invitation", 823_239],
])('%s', needs('an earlier release'), async (_, seed) => {
  expect(await faultsIn('mixed', seed, 1)).toEqual([]);
});

// This tests the generator.
it(
  'the rules find the faults of 0.5.0',
  { ...needs('an earlier release'), ...NIGHTLY },
  async () => {
    const rules = (await faultsIn('previous', 1, 14)).map(({ rule }) => rule);
    expect(rules).toEqual(expect.arrayContaining(['dropped', 'leak', 'shown']));
  },
);
