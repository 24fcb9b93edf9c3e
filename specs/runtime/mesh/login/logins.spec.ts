import { readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { describe, expect, it, beforeEach } from 'vitest';
import { Logins } from '../../../../runtime/mesh/login/logins.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const MINUTE_MS = 60_000;
const ALICE = { name: 'alice', isOperator: false, since: '2026-01-01T00:00:00.000Z' };
const ROOT = { name: 'alice', isOperator: true };
const user = { name: 'alice', apps: ['shop'], may: 'look', since: ALICE.since };
const passkey = (id, owner = ALICE) => ({
  ...owner,
  id,
  publicKey: 'AA',
  counter: 0,
  transports: [],
  createdAtMs: 0,
});

const folder = scratchPerSpec();
let file, nowMs, logins;
beforeEach(async () => {
  file = folder.file('logins.json');
  nowMs = 1_000_000;
  logins = await open();
});

async function open() {
  const opened = await Logins.open(file, () => nowMs);
  await opened.setUsers([user]);
  return opened;
}

describe('Logins', () => {
  it('redeems a link only once, even across a restart', async () => {
    const { secret } = await logins.invite(ALICE);
    const later = await open();
    const [first, second] = await Promise.all([later.redeem(secret), later.redeem(secret)]);
    expect(first?.owner).toEqual(ALICE);
    expect(second).toBeUndefined();
    const restarted = await open();
    expect(restarted.ownerOf(first.session.secret)).toMatchObject(ALICE);
    expect(await restarted.redeem(secret)).toBeUndefined();
  });

  it('expires links after 15 minutes, and sessions after seven days', async () => {
    const late = await logins.invite(ALICE);
    const soon = await logins.invite(ROOT);
    nowMs += 14 * MINUTE_MS;
    const found = await logins.redeem(soon.secret);
    nowMs += 2 * MINUTE_MS;
    expect(await logins.redeem(late.secret)).toBeUndefined();
    nowMs += 7 * 24 * 60 * MINUTE_MS - 3 * MINUTE_MS;
    expect(logins.ownerOf(found.session.secret)).toMatchObject(ROOT);
    nowMs += 2 * MINUTE_MS;
    expect(logins.ownerOf(found.session.secret)).toBeUndefined();
  });

  it('leaves a link valid if the login could not be stored', async () => {
    const { secret } = await logins.invite(ALICE);
    renameSync(folder.path, `${folder.path}-away`);
    await expect(logins.redeem(secret)).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_FAILED',
      message: expect.stringContaining('disk'),
    });
    renameSync(`${folder.path}-away`, folder.path);
    expect((await logins.redeem(secret))?.owner).toEqual(ALICE);
  });

  it('stores no plaintext secret, and creates its file with mode 0600', async () => {
    const link = await logins.invite(ALICE);
    const session = await logins.startSession(ROOT);
    const text = readFileSync(file, 'utf8');
    expect(text).not.toContain(link.secret);
    expect(text).not.toContain(session.secret);
    expect(statSync(file).mode & 0o777).toBe(0o600);
  });

  it.each([
    ['was removed', []],
    ['was added again under the same name', [{ ...user, since: '2026-02-02T00:00:00.000Z' }]],
  ])('revokes the links, sessions and passkeys of a user who %s', async (_, users) => {
    const link = await logins.invite(ALICE);
    const session = await logins.startSession(ALICE);
    const other = await logins.startSession(ROOT);
    await logins.putPasskey(passkey('his'));
    await logins.setUsers(users);
    expect(logins.ownerOf(session.secret)).toBeUndefined();
    expect(logins.passkey('his')).toBeUndefined();
    expect(await logins.redeem(link.secret)).toBeUndefined();
    expect(logins.ownerOf(other.secret)).toMatchObject(ROOT);
    // For good: he may come back.
    await logins.setUsers([user]);
    expect(logins.ownerOf(session.secret)).toBeUndefined();
  });

  it('denies access while the user list is unknown, without deleting sessions', async () => {
    const session = await logins.startSession(ALICE);
    await logins.setUsers(null);
    expect(logins.ownerOf(session.secret)).toBeUndefined();
    await logins.setUsers([user]);
    expect(logins.ownerOf(session.secret)).toMatchObject(ALICE);
  });

  it('deletes all sessions and passkeys of one user, and none of another', async () => {
    const [own, others] = [await logins.startSession(ALICE), await logins.startSession(ROOT)];
    await logins.putPasskey(passkey('his'));
    await logins.putPasskey(passkey('other', ROOT));
    expect(await logins.forget(ALICE)).toBe(2);
    expect(logins.ownerOf(own.secret)).toBeUndefined();
    expect(logins.ownerOf(others.secret)).toMatchObject(ROOT);
    expect(logins.passkeysOf(ROOT)).toHaveLength(1);
  });

  it.each(['{', '{"format":2}'])('refuses a file that it cannot read: %s', async (text) => {
    writeFileSync(file, text);
    await expect(open()).rejects.toMatchObject({ code: 'MESH_ERR_INSPECT_LOGIN' });
  });
});
