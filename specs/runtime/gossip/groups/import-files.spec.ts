/**
 * `group-files.tar.gz` has four peers that each release wrote. Never edit it.
 *
 * 1. Ann created the groups ops and side, Bob and Cy joined ops, and Cy wrote "first key".
 * 2. Ann left side and excluded Cy, and Bob wrote "second key". Ann invited Di, who has not joined.
 *
 * In `downgraded`, 0.6.0 took the first step and 0.5.0 the second.
 * @module-tag slow
 */
import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it } from 'vitest';
import { withPeerApi } from '../../../../runtime/gossip/peer/control-socket.ts';
import { peerPaths } from '../../../../runtime/gossip/peer/peer-home.ts';
import { openPeerStore } from '../../../../runtime/gossip/store/peer-store.sqlite.ts';
import { MESH } from '../../../simulation/sim-peer.ts';
import { storedWorld } from '../../../support/gossip/lossy-world.ts';
import { scratch } from '../../../support/scratch.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

const WRITTEN_MS = 1_799_508_666_957;
/** These stored only the new key and list, so an excluded peer can write until the exclusion is repeated. */
const WITHOUT_EXCLUSIONS = ['0.2.0', '0.3.0', '0.4.0'];
const WRITERS = [...WITHOUT_EXCLUSIONS, '0.5.0', '0.6.0', 'downgraded'];
/** An unpacked store counts as restored, and so waits for the members before it writes. */
const CATCH_UP_MS = 15_000;

function unpack(writer: string, folder = scratch()) {
  const archive = join(import.meta.dirname, 'group-files.tar.gz');
  const options = ['--no-same-owner', '--strip-components=2', '-C', folder.path];
  execFileSync('tar', ['xzf', archive, ...options, `./${writer}`]);
  return folder;
}

const listsAt = async (api) =>
  (await api.info()).groups.map(
    ({ name, members }) => `${name}: ${members.map((one) => one.name).toSorted()}`,
  );
const textsAt = async (api) =>
  (await api.messages({ kind: 'group' })).flatMap(({ text }) => text ?? []);
const opened = (home: string) =>
  withPeerApi(home, MESH, async (api) => [await listsAt(api), await textsAt(api)]);
const WHOLE = [['ops: bob,di'], ['first key', 'second key']];

function sql(home: string, statement: string) {
  using db = new DatabaseSync(peerPaths(home).store);
  return db.prepare(statement).all();
}

describe('importGroupFiles', () => {
  it.each([true, false])(
    'takes the contacts for invited if the peer had invited anyone: %s',
    async (hasInvited) => {
      using folder = unpack('0.6.0');
      const home = folder.file('ann');
      const invited = async () =>
        new Set((await withPeerApi(home, MESH, (api) => api.peers())).map((one) => one.isInvited));
      if (hasInvited) mkdirSync(peerPaths(home).invited);
      expect(await invited()).toEqual(new Set([hasInvited]));
      mkdirSync(peerPaths(home).invited, { recursive: true });
      expect(await invited()).toEqual(new Set([hasInvited]));
    },
  );

  it.each(WRITERS)('keeps the keys, members, exclusion and invitation of %s', async (writer) => {
    using folder = unpack(writer);
    await using at = await storedWorld(folder, WRITTEN_MS + 3_600_000, ['ann', 'bob', 'cy', 'di']);
    const [ann, bob, cy, di] = at.peers;
    await at.run([ann]);
    expect([await listsAt(ann.api), await textsAt(ann.api)]).toEqual(WHOLE);

    // Di joins by the stored invitation alone.
    await at.run([di]);
    await di.api.group({ name: 'ops', change: 'join' });
    await at.run([cy]);
    if (!WITHOUT_EXCLUSIONS.includes(writer))
      await cy.api.send({ group: 'ops', text: 'from outside' }).catch((error) => {
        expect(error.code).toBe('MESH_ERR_PEER_GROUP');
      });
    await at.run(at.peers, CATCH_UP_MS);
    for (const { api, name } of [ann, di]) await api.send({ group: 'ops', text: name });
    await at.run(at.peers);

    expect([await listsAt(bob.api), await listsAt(di.api)]).toEqual([
      ['ops: ann,di'],
      ['ops: ann,bob'],
    ]);
    expect((await textsAt(bob.api)).toSorted()).toEqual(['ann', 'di', 'first key', 'second key']);
    expect(await textsAt(di.api)).toEqual(expect.arrayContaining(['ann', 'di']));
    expect((await textsAt(cy.api)).filter((text) => text !== 'from outside')).toEqual([
      'first key',
    ]);
    expect((await ann.api.info()).outdatedPeers).toBeUndefined();
    for (const { name } of at.peers)
      expect(existsSync(peerPaths(folder.file(name)).groups)).toBe(false);
  });

  it.each(['0.5.0', 'downgraded'])(
    'continues after a crash at each step, with %s',
    async (writer) => {
      using folder = unpack(writer);
      const home = folder.file('ann');
      const { store, groups } = peerPaths(home);

      await (await openPeerStore({ path: store, clock: new VirtualClock(WRITTEN_MS) })).close();
      expect(sql(home, 'PRAGMA user_version')).toEqual([{ user_version: 6 }]);
      expect(await opened(home)).toEqual(WHOLE);

      const updates = sql(home, 'SELECT * FROM group_updates');
      renameSync(`${groups}.v5`, groups);
      expect(await opened(home)).toEqual(WHOLE);
      expect([sql(home, 'SELECT * FROM group_updates'), existsSync(groups)]).toEqual([
        updates,
        false,
      ]);
    },
  );

  it('imports a backup that is restored over the migrated peer', async () => {
    using folder = unpack('0.5.0');
    const home = folder.file('ann');
    await withPeerApi(home, MESH, (api) => api.group({ name: 'ops', change: 'leave' }));
    unpack('0.5.0', folder);
    expect(await opened(home)).toEqual(WHOLE);
    expect(existsSync(peerPaths(home).groups)).toBe(false);
  });

  it('keeps the groups if only the store of 0.6.0 is restored', async () => {
    using folder = unpack('0.6.0');
    rmSync(peerPaths(folder.file('ann')).groups, { recursive: true });
    expect(await opened(folder.file('ann'))).toEqual(WHOLE);
  });

  it('ignores the files that a crash of 0.6.0 left behind after a leave', async () => {
    using folder = unpack('0.6.0');
    const home = folder.file('ann');
    sql(
      home,
      "UPDATE group_logs SET text = json_set(text, '$.status', 'left', '$.isWritten', json('false'))",
    );
    expect((await opened(home))[0]).toEqual([]);
  });

  it('takes the members from the messages if there is no list', async () => {
    using folder = unpack('0.2.0');
    rmSync(join(peerPaths(folder.file('cy')).groups, 'ops.members'));
    rmSync(join(peerPaths(folder.file('bob')).groups, 'ops.members'));
    expect((await opened(folder.file('bob')))[0]).toEqual(['ops: cy']);
    expect((await opened(folder.file('cy')))[0]).toEqual(['ops: ']);
  });

  it('imports a key file with a wrong mode, and keeps one without a key in the copy', async () => {
    using folder = unpack('0.5.0');
    const { groups } = peerPaths(folder.file('ann'));
    chmodSync(join(groups, 'ops.key'), 0o644);
    writeFileSync(join(groups, 'chess.key'), 'broken');
    mkdirSync(join(groups, 'junk.key'));
    expect(await opened(folder.file('ann'))).toEqual(WHOLE);
    expect(existsSync(`${groups}.v5/chess.key`)).toBe(true);
  });
});
