import { expect, it } from 'vitest';
import { changePeople, readPeople, readPerson } from '../../../../runtime/mesh/access/people.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { expectRefusal } from '../../../support/thrown-code.ts';

const folder = scratchPerSpec();
const since = '2026-01-01T00:00:00Z';
const user = (name) => ({ name, apps: null, may: 'look', since, keys: [], signers: [] });

it('finds a user only by the whole name', async () => {
  const home = folder.file('home');
  await changePeople(home, () => [user('ann2'), user('ann')]);
  expect(await readPerson(home, 'ann')).toEqual(user('ann'));
  await expectRefusal(readPerson(home, 'an'), 'MESH_ERR_ACCESS_UNKNOWN');
});

it('keeps the list if a change has too many users, or if its last step fails', async () => {
  const home = folder.file('home');
  const full = Array.from({ length: 1_000 }, (_, at) => user(`u${at}`));
  await changePeople(home, () => full);
  await expectRefusal(
    changePeople(home, () => [...full, user('ann')]),
    'MESH_ERR_ACCESS_FILE',
  );
  const failure = new Error('The last step failed.');
  await expect(
    changePeople(
      home,
      () => [],
      () => Promise.reject(failure),
    ),
  ).rejects.toBe(failure);
  expect(await readPeople(home)).toHaveLength(full.length);
});
