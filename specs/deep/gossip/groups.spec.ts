/** Pinned histories of a group: see `specs/simulation/groups/README.md`. */
import { describe, expect, it } from 'vitest';
import { checkSeed, play } from '../../simulation/groups/command.ts';
import { historyOf, NAMES } from '../../simulation/groups/history.ts';
import { openReleases } from '../../simulation/groups/releases.ts';
import { World } from '../../simulation/groups/world.ts';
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
    'an invitation with a rival key that crosses an exclusion',
    'off ann; invite bob di; settle; join di; rotate ann; upgrade ann; invite ann di; exclude cy di; settle; say bob; on ann; settle',
    ['ann', 'cy'],
  ],
  [
    'an invitation after two keys of one generation',
    'rotate ann; rotate bob; settle; invite ann di; gather; rotate cy',
    ['cy'],
  ],
])('%s breaks no rule', needs('an earlier release'), async (_, text, earlier) => {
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
  ['a stale list does not exclude the new key of a member', 823_391],
  ["an invitation from a member's former key does not replace its new one", 826_191],
  ['an invitee accepts an inviter who was invited again after an exclusion', 826_458],
  ['an invitation reunites the peers that 0.5.0 has left behind', 826_064],
  ["an excluded member's next key is no invitation after its key change", 828_003],
  ["an excluded member's invitee does not bring that member's exclusions along", 828_240],
  ['a founder that has left does not join by an outdated list', 828_443],
  ['earlier releases hear of an invitation that has crossed a new key', 829_043],
  ['an invitee on an earlier release gets the key that its invitation has crossed', 829_147],
])('%s', needs('an earlier release'), async (_, seed) => {
  expect(await faultsIn('mixed', seed, 1)).toEqual([]);
});

it.each([
  ['a key change sends no stale list', 823_219, 'rekey bob; say bob; leave ann; exclude cy bob'],
  [
    'an upgrade sends no stale list',
    823_123,
    'invite bob ed; rekey bob; settle; upgrade bob; exclude ann cy; rekey bob',
  ],
  [
    "an excluded member sends no list to another member's invitee",
    825_270,
    'off bob; settle; invite bob ed; exclude ann cy; say bob; moment; say cy; moment; say ann; moment; settle; exclude bob ann; invite ann cy; upgrade bob',
  ],
  [
    'the first text leaves together with the updates',
    826_307,
    'rotate ann; rekey cy; exclude cy ann; settle; say bob',
  ],
  [
    'an exclusion that is killed after its commit reaches the earlier releases',
    826_307,
    'torn ann cy; settle; say bob',
  ],
  [
    'an invitation answers a list that its author took before its upgrade',
    827_367,
    'invite ann di; upgrade bob; rotate cy; settle; upgrade ann; invite ann di',
  ],
  ['a rotation that crosses a leave is corrected', 825_587, 'settle; say cy; rotate bob; leave cy'],
  [
    'a leave before the upgrade needs a new invitation',
    824_054,
    'exclude bob ann; upgrade cy; exclude cy ann; invite ann di; exclude ann di; exclude cy bob; leave ann',
  ],
  [
    "a leave ends the invitations of a member's former key",
    824_235,
    'rotate ann; rotate ann; rekey ann; exclude cy bob; meet; leave cy',
  ],
  [
    'two rotations and invitations drop nobody',
    824_705,
    'rotate bob; invite bob ed; rotate ann; invite ann ed; upgrade bob',
  ],
  [
    "an excluded founder's invitee follows a member",
    824_748,
    'say bob; gather; leave bob; gather; gather; gather; exclude cy ann; gather; say ann; gather; gather; invite cy di; gather',
  ],
])('in a mixed group, %s', needs('an earlier release'), async (_, seed, text) => {
  using code = openReleases();
  const steps = text.split('; ').map((step) => step.split(' '));
  expect((await play(code, { ...historyOf(seed, true), seed, steps })).faults).toEqual([]);
});

describe('after the upgrade of a group of four', needs('an earlier release'), () => {
  const START =
    'create ann; invite ann bob; invite ann cy; invite ann di; settle; join bob; join cy; join di; settle';

  /** Returns the texts that cy has the key of. */
  async function readableByCy(history: string, annsRelease = '0.5.0'): Promise<string[]> {
    using code = openReleases();
    const releases = Object.fromEntries(NAMES.map((one) => [one, '0.5.0']));
    await using world = new World(1, code, { ...releases, ann: annsRelease });
    const actions = {
      on: (name) => world.start(name),
      off: (name) => world.stop(name),
      settle: () => world.settle(),
      upgrade: (name) => world.upgrade(name, 'current'),
      block: (name, other) => world.setRule(name, other, 'blocked'),
    };
    await world.open();
    for (const name of NAMES) await world.start(name);

    const steps = `${START}; ${history}; settle`.split('; ').map((step) => step.split(' '));
    for (const [verb, ...names] of steps)
      await (actions[verb]?.(...names) ?? world.run(verb, ...names));
    expect(world.faults).toEqual([]);
    const texts = steps.flatMap(([verb, , text]) => (verb === 'say' ? text : []));
    return texts.filter((text) => world.hasKeyOf('cy', text));
  }

  it('a leave replaces the key once all members are upgraded', async () => {
    const history =
      'upgrade bob; upgrade di; settle; leave cy; settle; say bob mixed; upgrade ann; settle; say bob upgraded';
    expect(await readableByCy(history)).toEqual(['mixed']);
  });

  it('a blocked member counts as upgraded', async () => {
    const history =
      'block ann bob; upgrade ann; upgrade bob; upgrade cy; upgrade di; settle; leave cy; settle; say ann secret';
    expect(await readableByCy(history)).toEqual([]);
  });

  it("another member's newer key does not undo an exclusion on 0.4.0", async () => {
    const history =
      'off bob; upgrade bob; exclude ann cy; settle; off ann; upgrade ann; rotate bob; rotate bob; on bob; settle; off bob; on ann; settle; say ann secret';
    expect(await readableByCy(history, '0.4.0')).toEqual([]);
  });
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
