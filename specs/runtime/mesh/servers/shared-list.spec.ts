import { describe, expect, it } from 'vitest';
import { USER_IDENTITY } from '../../../../runtime/mesh/servers/servers.ts';
import { mergeLists } from '../../../../runtime/mesh/servers/shared-list.ts';

const user = (name, apps = 'site', since = '1') => ({ name, apps: [apps], since });
const alice = user('alice');
const bob = user('bob');
const cem = user('cem');

describe('mergeLists', () => {
  it.each([
    ['a user added locally', [alice], [alice, bob], [alice], [alice, bob]],
    ['a user added remotely', [alice], [alice], [alice, bob], [alice, bob]],
    ['a user added on each side', [], [alice], [bob], [bob, alice]],
    ['one user removed locally, another added remotely', [alice], [], [alice, bob], [bob]],
    ['one user removed remotely, another added locally', [alice], [alice, cem], [], [cem]],
    ['a user changed locally', [alice], [user('alice', 'shop')], [alice], [user('alice', 'shop')]],
    ['a user changed remotely', [alice], [alice], [user('alice', 'shop')], [user('alice', 'shop')]],
    ['a user changed locally and removed remotely', [alice], [user('alice', 'shop')], [], []],
    ['a user removed locally and changed remotely', [alice], [], [user('alice', 'shop')], []],
    [
      'a user removed and added again remotely',
      [alice],
      [alice],
      [user('alice', 'site', '2')],
      [user('alice', 'site', '2')],
    ],
    ['two users with the same name', [], [user('alice', 'shop', '2')], [alice], [alice]],
  ])('merges: %s', (_, base, own, theirs, merged) => {
    expect(mergeLists({ base, own, theirs }, USER_IDENTITY)).toEqual(merged);
  });
});
