import { describe, expect, it } from 'vitest';
import { groupStateOf } from '../../../machines/gossip/group-rule.ts';

/** Each line is an update: its ID, type, author, subject and parents. */
const stateOf = (...lines: string[]) =>
  groupStateOf(
    [
      'root create ann ann',
      'bob invite ann bob root',
      'cy invite ann cy bob',
      'k1 key ann first cy',
      ...lines,
    ].map((line) => {
      const [id, type, by, subject, ...parents] = line.split(' ');
      return { id, type, by, subjects: [subject], parents };
    }),
  );

describe('the key to write with', () => {
  it.each([
    ['an exclusion', 'end exclude ann cy k1'],
    ['a leave', 'end leave cy cy k1'],
    ['a move', 'end move cy cy2 k1'],
  ])('is one that knew of %s', (_, end) => {
    expect(stateOf().key).toBe('first');
    expect(stateOf(end).key).toBeUndefined();
    expect(stateOf(end, 'k2 key bob crossing k1').key).toBeUndefined();
    expect(stateOf(end, 'k2 key bob later end').key).toBe('later');
  });

  it('is not one that an excluded peer has made', () => {
    expect(stateOf('end exclude ann cy k1', 'k2 key cy later end').key).toBeUndefined();
  });
});

describe('an invitation', () => {
  it("stands only if its author's removal knew of it", () => {
    const invitation = 'di invite bob di k1';
    expect(stateOf(invitation, 'end exclude ann bob di').standingOf('di')).toBe('member');
    expect(stateOf(invitation, 'end exclude ann bob k1').standingOf('di')).toBe('void');
  });

  it('answers only the removals that it knew of', () => {
    const end = 'end exclude ann cy k1';
    expect(stateOf(end, 'again invite bob cy end').standingOf('cy')).toBe('member');
    expect(stateOf(end, 'again invite bob cy k1').standingOf('cy')).toBe('excluded');
  });
});

describe("a peer that an earlier release's list has left out", () => {
  const update = (id, type, by, subjects, parents, more = {}) => ({
    id,
    type,
    by,
    subjects,
    parents,
    ...more,
  });
  const standingOf = (annsRoot, omissionKnew = []) =>
    groupStateOf([
      update('bob', 'adopt', 'bob', ['ann', 'bob', 'cy', 'di'], [], { generation: 1 }),
      update('ann', 'adopt', 'ann', ['ann', 'bob', 'cy'], [], annsRoot),
      update('again', 'invite', 'ann', ['di'], ['ann']),
      update('end', 'exclude', 'bob', ['di'], ['bob', ...omissionKnew], {
        restates: 'cy',
        generation: 2,
      }),
    ]).standingOf('di');

  it('is invited again by a member that had this list at its upgrade', () => {
    expect(standingOf({ generation: 2 })).toBe('member');
    expect(standingOf({ generation: 3 })).toBe('member');
  });

  it('stays out if the inviter had an older key, or still listed the peer', () => {
    expect(standingOf({ generation: 1 })).toBe('excluded');
    expect(standingOf({ generation: 2, subjects: ['ann', 'bob', 'cy', 'di'] })).toBe('excluded');
  });

  it('stays out if the list came after the invitation', () => {
    expect(standingOf({ generation: 2 }, ['again'])).toBe('excluded');
  });
});
