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

describe('an invitation by a member that has adopted the group', () => {
  const standingOf = (adoptedKey: string) =>
    stateOf(
      'end exclude ann cy k1',
      'k2 key ann second end',
      'own adopt bob bob',
      `k3 key bob ${adoptedKey} own`,
      'again invite bob cy k3',
    ).standingOf('cy');

  it('answers a removal only if that member has the key that came with it', () => {
    expect(standingOf('second')).toBe('member');
    expect(standingOf('first')).toBe('excluded');
    expect(standingOf('rival')).toBe('excluded');
  });
});
