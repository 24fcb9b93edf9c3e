import { mkdirSync, readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { changeUsers, loginsPath } from '../../../../../runtime/mesh/access/users.ts';
import { findBackup, restoreMesh } from '../../../../../runtime/mesh/data/restore.ts';
import { Logins } from '../../../../../runtime/mesh/login/logins.ts';
import { meshWorld } from '../../../../support/mesh/world.ts';
import { needs } from '../../../../support/needs.ts';

describe('restoreMesh', { ...needs('restic'), tags: ['slow'] }, () => {
  it('restores no dashboard login, and names the users who have access again', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    const alice = { name: 'alice', since: '2026-01-01T00:00:00Z' };
    await changeUsers(world.home, () => [
      { ...alice, apps: null, may: 'look', keys: [], signers: [] },
    ]);
    const logins = await Logins.open(loginsPath(world.home));
    const owner = { ...alice, isOperator: false };
    const passkey = {
      ...owner,
      id: 'a',
      publicKey: 'b',
      counter: 0,
      transports: [],
      createdAtMs: 0,
    };
    await Promise.all([
      logins.startSession(owner),
      logins.invite(owner),
      logins.putPasskey(passkey),
    ]);
    const access = { target: world.file('vault'), variables: { RESTIC_PASSWORD: 'four words' } };
    await mesh.backup(access);

    const home = world.file('restored');
    mkdirSync(home, { mode: 0o700 });
    const { users } = await restoreMesh({ home, access, backup: await findBackup(access) });

    expect(users).toEqual(['alice']);
    expect(JSON.parse(readFileSync(loginsPath(home), 'utf8'))).toEqual({
      format: 1,
      links: [],
      sessions: [],
      passkeys: [passkey],
    });
  });
});
