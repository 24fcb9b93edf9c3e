import { expect, it } from 'vitest';
import { changeUsers, readUsers, readUser } from '../../../../runtime/mesh/access/users.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { expectRefusal } from '../../../support/thrown-code.ts';

const folder = scratchPerSpec();
const since = '2026-01-01T00:00:00Z';
const user = (name) => ({ name, apps: null, may: 'look', since, keys: [], signers: [] });

it('readUser matches only the whole name', async () => {
  const home = folder.file('home');
  await changeUsers(home, () => [user('ann2'), user('ann')]);
  expect(await readUser(home, 'ann')).toEqual(user('ann'));
  await expectRefusal(readUser(home, 'an'), 'MESH_ERR_ACCESS_UNKNOWN');
});

it('changeUsers leaves the list unchanged if there are too many users or the last step fails', async () => {
  const home = folder.file('home');
  const full = Array.from({ length: 1_000 }, (_, at) => user(`u${at}`));
  await changeUsers(home, () => full);
  await expectRefusal(
    changeUsers(home, () => [...full, user('ann')]),
    'MESH_ERR_ACCESS_FILE',
  );
  const failure = new Error('The last step failed.');
  await expect(
    changeUsers(
      home,
      () => [],
      () => Promise.reject(failure),
    ),
  ).rejects.toBe(failure);
  expect(await readUsers(home)).toHaveLength(full.length);
});
