import { describe, expect, it } from 'vitest';
import { PEOPLE } from '../../../../runtime/mesh/servers/servers.ts';
import { mergeLists } from '../../../../runtime/mesh/servers/shared-list.ts';

const person = (name, apps = 'site', since = '1') => ({ name, apps: [apps], since });
const alice = person('alice');
const bob = person('bob');
const cem = person('cem');

describe('mergeLists', () => {
  it.each([
    ['somebody added here', [alice], [alice, bob], [alice], [alice, bob]],
    ['somebody added there', [alice], [alice], [alice, bob], [alice, bob]],
    ['one on each side', [], [alice], [bob], [bob, alice]],
    ['removed here, added there', [alice], [], [alice, bob], [bob]],
    ['removed there, added here', [alice], [alice, cem], [], [cem]],
    ['changed here', [alice], [person('alice', 'shop')], [alice], [person('alice', 'shop')]],
    ['changed there', [alice], [alice], [person('alice', 'shop')], [person('alice', 'shop')]],
    ['changed here, removed there', [alice], [person('alice', 'shop')], [], []],
    ['removed here, changed there', [alice], [], [person('alice', 'shop')], []],
    [
      'removed and added again there',
      [alice],
      [alice],
      [person('alice', 'site', '2')],
      [person('alice', 'site', '2')],
    ],
    ['two of one name', [], [person('alice', 'shop', '2')], [alice], [alice]],
  ])('%s', (_, base, own, theirs, merged) => {
    expect(mergeLists({ base, own, theirs }, PEOPLE)).toEqual(merged);
  });
});
