/**
 * Pinned histories. `specs/deep/gossip/groups.spec.ts` has more.
 * @module-tag slow
 */
import { expect, it } from 'vitest';
import { checkSeed, play } from './command.ts';
import { NAMES } from './history.ts';
import { openReleases } from './releases.ts';
import { World } from './world.ts';

it.each([740_084])('a group breaks no rule: seed %i', async (seed) => {
  using code = openReleases();
  expect((await checkSeed(code, seed, 'current')).faults).toEqual([]);
});

it.each([
  'exclude ann bob; meet; restore bob',
  'exclude cy ann; meet; rekey cy; leave bob; settle; restore ann',
])('an excluded peer is told again after a restore: %s', async (text) => {
  using code = openReleases();
  const steps = text.split('; ').map((step) => step.split(' '));
  expect((await play(code, { steps })).faults).toEqual([]);
});

it.each([
  'invite bob ed; moment; exclude cy ann; settle; rekey ann; exclude bob ed',
  'invite bob di; meet; exclude cy di; off di; invite di ed; exclude di ed; invite cy ed',
])('a peer that is excluded before it joins breaks no rule: %s', async (text) => {
  using code = openReleases();
  const steps = text.split('; ').map((step) => step.split(' '));
  expect((await play(code, { steps })).faults).toEqual([]);
});

it.each([
  ['a lost leave arrives after a key change', 1, 'off cy; leave cy; rekey cy; week'],
  [
    'a forgotten exclusion arrives after a key change',
    1,
    'exclude ann cy; settle; rekey cy; week; restore ann; restore bob; rotate ann',
  ],
  [
    'an exclusion through an invitee who has not joined is told',
    20_002,
    'moment; exclude ann cy; invite ann ed; exclude cy ann; invite bob di; moment',
  ],
  [
    "an excluded member's late invitation starts no copy of the group",
    60_003,
    'rekey cy; invite ann ed; restore bob; restore ed; exclude ann cy; rekey ed',
  ],
  ['an invitee is restored to before its invitation', 730_151, 'invite bob ed; settle; restore ed'],
  ['a restored invitee has a newer key', 800_299, 'invite ann ed; meet; rekey ed; restore ed'],
  [
    'a restored invitee knows the members by their former keys',
    800_495,
    'rekey bob; rekey cy; invite ann ed; leave ann; settle; restore ed',
  ],
  [
    'an invitee that joins one side of a split tells the other',
    801_502,
    'exclude bob ann; invite cy di; exodus bob di; exclude ann bob',
  ],
  [
    "an invitee's outdated list does not bring back a peer that has left",
    801_367,
    'moment; invite cy di; rekey di; say bob; exodus cy ann; restore di; restore ann; settle; exclude cy di; wipe di ed',
  ],
  [
    'an invitee reads what an offline member writes with a replaced key',
    1,
    'off cy; leave bob; settle; say ann; invite ann di; settle; join di; settle; say cy',
  ],
  [
    'an invitee gets a long, lost history after a key change',
    700_203,
    'off ann; moment; invite ann ed; rekey ed; burst ann cy; leave bob; settle; week cy ann',
  ],
  [
    'an invitee of both sides of a mutual exclusion joins the side that stays',
    710_183,
    'say ann; invite ann ed; off bob; exclude bob ann; rekey ed; settle; invite bob ed; exclude ann bob; rotate cy',
  ],
  [
    "a member repeats the invitation that an excluded member's copy has displaced",
    710_190,
    'say ann; invite ann ed; off bob; exclude bob ann; rekey ed; settle; invite bob ed; exclude ann bob; rotate cy',
  ],
  [
    'an excluded invitee that refuses every inviter changes no list',
    800_515,
    'bounce cy bob; restore cy; exclude bob cy; off ann; exclude cy bob; invite cy di; rekey di; rekey di; side ed cy; settle; restore di; rekey di; invite cy ed; backup ed; exclude cy ed; settle',
  ],
  [
    'a peer that has left tells an inviter whom it had excluded',
    720_358,
    'exclude cy ann; exclude ann cy; settle; dismiss cy ann; invite ann cy',
  ],
  [
    'a former member whose new invitation is void is told',
    40_014,
    'exclude ann cy; off ann; rotate ann; moment; invite ann cy; exclude ann bob; moment; exclude bob ann; rotate ann; settle; say bob; settle; off bob',
  ],
  [
    'an excluded peer that is invited by a member whom it had excluded tells that member',
    841_346,
    'exclude bob cy; exclude ann bob; settle; invite cy bob',
  ],
  [
    'an invitee joins although its inviter has left and its mail has expired',
    830_691,
    'exclude ann bob; invite ann di; rekey cy; leave ann; week di ed',
  ],
  [
    'a restored invitee that has joined by a text gets the history of a member',
    850_479,
    'say cy; settle; invite cy ed; exclude bob ann; settle; rekey cy; leave bob; meet; restore bob; restore ed',
  ],
  [
    'a peer that is invited again notifies those whom it had excluded',
    860_706,
    'exclude ann bob; exclude bob ann; moment; off bob; say cy; moment; rotate cy; ban ann ed; ban ann di; settle; meet; invite cy bob; off bob; say cy',
  ],
  [
    'the exclusion by a restored peer that had left does not lock out its invitee',
    870_194,
    'exclude ann cy; rotate cy; off cy; leave ann; meet; invite bob ann; exclude bob ann; settle; rename ann bob; meet',
  ],
  [
    'a restored member with a new key gets the invitation that it has lost',
    961_935,
    'exclude bob ann; leave bob; meet; invite cy ann; settle; rekey ann; restore ann',
  ],
  [
    'a restored invitee that has joined by the text of a void invitation is told',
    861_283,
    'exclude cy ann; invite ann ed; moment; restore ed; block ann di; lose ed',
  ],
  [
    'an invitee announces two key changes in reverse order',
    860_743,
    'invite ann di; leave cy; rekey di; block bob ann; rekey di; ban bob di',
  ],
])('%s', async (_, seed, text) => {
  using code = openReleases();
  const steps = text.split('; ').map((step) => step.split(' '));
  expect((await play(code, { seed, steps })).faults).toEqual([]);
});

it('a leave keeps the invitation to another group of the same name', async () => {
  using code = openReleases();
  await using world = new World(1, code, Object.fromEntries(NAMES.map((one) => [one, 'current'])));
  await world.open();
  for (const name of NAMES) await world.start(name);
  await world.unfriend('cy', 'di');
  const steps =
    'create ann; invite ann cy; join cy; create di; invite di cy; rotate ann; leave cy; join cy';
  for (const step of steps.split('; ')) {
    await world.run(...step.split(' '));
    await world.settle();
  }
  expect(world.members('cy')).toEqual(['cy', 'di']);
});

it('a former member refuses an inviter whose exclusion it has seen, and accepts another', async () => {
  using code = openReleases();
  for (const seed of [880_152, 880_404])
    expect((await checkSeed(code, seed, 'current')).faults).toEqual([]);
});
