import { describe, expect, it } from 'vitest';
import { USER_IDENTITY } from '../../../../runtime/mesh/servers/servers.ts';
import { mergeLists } from '../../../../runtime/mesh/servers/shared-list.ts';

const user = (name, apps = 'site', since = '1') => ({ name, apps: [apps], since });
const alice = user('alice');
const bob = user('bob');
const cem = user('cem');

describe('mergeLists', () => {
  it.each([
    ['somebody added here', [alice], [alice, bob], [alice], [alice, bob]],
    ['somebody added there', [alice], [alice], [alice, bob], [alice, bob]],
    ['one on each side', [], [alice], [bob], [bob, alice]],
    ['removed here, added there', [alice], [], [alice, bob], [bob]],
    ['removed there, added here', [alice], [alice, cem], [], [cem]],
    ['changed here', [alice], [user('alice', 'shop')], [alice], [user('alice', 'shop')]],
    ['changed there', [alice], [alice], [user('alice', 'shop')], [user('alice', 'shop')]],
    ['changed here, removed there', [alice], [user('alice', 'shop')], [], []],
    ['removed here, changed there', [alice], [], [user('alice', 'shop')], []],
    [
      'removed and added again there',
      [alice],
      [alice],
      [user('alice', 'site', '2')],
      [user('alice', 'site', '2')],
    ],
    ['two of one name', [], [user('alice', 'shop', '2')], [alice], [alice]],
  ])('%s', (_, base, own, theirs, merged) => {
    expect(mergeLists({ base, own, theirs }, USER_IDENTITY)).toEqual(merged);
  });
});
