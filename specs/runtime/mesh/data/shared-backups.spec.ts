import { mkdirSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import {
  readBackupSettings,
  usableBackupSettings,
  writeBackupSettings,
} from '../../../../runtime/mesh/data/backup-settings.ts';
import { SharedBackups } from '../../../../runtime/mesh/data/shared-backups.ts';
import { keyHashOf } from '../../../../runtime/mesh/servers/ca.ts';
import { foundMesh } from '../../../../runtime/mesh/servers/join-mesh.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { etcdKey } from '../../../support/etcd-key.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();
const good = (day) => ({ id: `day-${day}`, at: `2027-03-0${day}T03:00:00.000Z` });
const NIGHTLY = {
  target: 's3:host/bucket',
  schedule: '0 3 * * *',
  timeZone: 'UTC',
  sealed: 'sealed',
  lastGood: good(1),
  failure: null,
};

/** Server a has settings from before they were shared. */
async function threeServers() {
  const etcd = etcdKey();
  await etcd.transact({ unchanged: {}, write: [{ key: '/mesh/leader', value: 'b' }] });
  const [members, unreachable] = [new Map(), new Set()];
  async function join(server, home = folder.file(server)) {
    mkdirSync(home);
    const place = { home, name: server, secrets: '', agentsOf: () => [] };
    const identity = await foundMesh(place, '127.0.0.1');
    members.set(server, { keyHash: keyHashOf(identity.certificate) });
    const liveServers = {
      get records() {
        return etcd.watched();
      },
    };
    const shared = new SharedBackups(
      { server, paths: { home }, clock: systemClock, ports: { warn() {} } },
      {
        identity,
        members,
        store: { etcd, prefix: '/mesh' },
        controlPlane: { liveServers },
        isUnreachable: (name) => unreachable.has(name),
      },
    );
    return Object.assign(shared, { home, own: () => readBackupSettings(home) });
  }
  const [a, b, c] = [await join('a'), await join('b'), await join('c')];
  await writeBackupSettings(a.home, NIGHTLY);
  for (const server of [a, b, c]) await server.sync();
  return { a, b, c, etcd, members, unreachable, join };
}

describe('the backup settings of a server', () => {
  it('are usable on the other servers, which do not schedule them', async () => {
    const { b } = await threeServers();
    expect(b.elsewhere()).toMatchObject([{ machine: 'a', isUnreachable: false }]);
    expect([b.own(), usableBackupSettings(b.home)]).toEqual([undefined, NIGHTLY]);
  });

  it('include what a stand-in did while the server was unreachable', async () => {
    const { a, b, unreachable } = await threeServers();
    unreachable.add('a');
    const [{ owner, isUnreachable }] = b.elsewhere();
    expect(isUnreachable).toBe(true);
    await b.saveFor(owner, { ...NIGHTLY, schedule: null, lastGood: good(2) }, true);
    await a.save({ ...NIGHTLY, lastGood: good(3) }, false);
    const merged = { ...NIGHTLY, schedule: null, lastGood: good(3) };
    expect([a.own(), b.elsewhere()[0].settings]).toEqual([merged, merged]);
  });

  it('are adopted by exactly one server after their owner is removed, even if its name is reused', async () => {
    const { b, c, join } = await threeServers();
    await join('a', folder.file('successor'));
    await b.sync();
    expect(b.own()).toBeUndefined();
    await Promise.all([b.sync(0), c.sync(0)]);
    expect([b.own(), c.own()].filter(Boolean)).toEqual([NIGHTLY]);
  });

  it('stay with a server that is renamed', async () => {
    const { b, members } = await threeServers();
    members.set('z', members.get('a')).delete('a');
    await b.sync(0);
    expect([b.own(), b.elsewhere()[0].machine]).toEqual([undefined, 'z']);
  });

  it("do not replace another server's own target", async () => {
    const { b, c, members } = await threeServers();
    const other = { ...NIGHTLY, target: 's3:host/other' };
    await b.save(other, true);
    members.delete('a');
    for (const server of [b, c]) await server.sync(0);
    expect([b.own(), c.own()]).toEqual([other, NIGHTLY]);
  });

  it('receive the result of a backup that ran without a quorum', async () => {
    const { a, b, etcd } = await threeServers();
    etcd.hasQuorum = false;
    await a.save({ ...NIGHTLY, lastGood: good(2) }, false);
    etcd.hasQuorum = true;
    await a.sync();
    expect(b.elsewhere()[0].settings.lastGood).toEqual(good(2));
  });
});

it('removedHosts lists a host name only if no current member has used it', async () => {
  const { a, b, c, members } = await threeServers();
  await a.announceHost();
  expect(b.removedHosts()).toEqual([]);
  members.delete('a');
  expect(b.removedHosts()).toHaveLength(1);
  await c.announceHost();
  expect(b.removedHosts()).toEqual([]);
});

describe('the results of backups that a server ran, and that another server ran for it', () => {
  const failed = (day) => ({ at: good(day).at, message: `day ${day}` });
  const OTHER = { ...NIGHTLY, target: `${NIGHTLY.target}-2` };

  it.each([
    [{ lastGood: good(2) }, { lastGood: good(3) }, { lastGood: good(3), failure: null }],
    [{ failure: failed(2) }, { lastGood: good(3) }, { lastGood: good(3), failure: null }],
    [{ failure: failed(3) }, { lastGood: good(2) }, { lastGood: good(2), failure: failed(3) }],
    [{ failure: failed(2) }, { failure: failed(3) }, { lastGood: good(1), failure: failed(3) }],
  ])(
    'are merged so that the newest wins, for %j and %j in either order',
    async (one, other, merged) => {
      const { a, b } = await threeServers();
      const [{ owner }] = b.elsewhere();
      for (const [own, standIn] of [
        [one, other],
        [other, one],
      ]) {
        await a.save(NIGHTLY, true);
        await b.saveFor(owner, { ...NIGHTLY, ...standIn }, false);
        await a.save({ ...NIGHTLY, ...own }, false);
        expect(a.own()).toEqual({ ...NIGHTLY, ...merged });
      }
    },
  );

  it('do not count for a target that was changed during the backup', async () => {
    const { a, b } = await threeServers();
    const [{ owner }] = b.elsewhere();
    await a.save(OTHER, true);
    await b.saveFor(owner, { ...NIGHTLY, lastGood: good(2) }, true);
    expect(b.elsewhere()[0].settings).toEqual(OTHER);

    await b.saveFor(owner, OTHER, false);
    await a.save({ ...NIGHTLY, lastGood: good(3) }, false);
    expect(a.own()).toEqual(OTHER);
  });

  it('do not bring back a schedule that was turned off during the backup', async () => {
    const { a, b } = await threeServers();
    await a.save({ ...NIGHTLY, schedule: null }, true);
    await b.saveFor(b.elsewhere()[0].owner, { ...NIGHTLY, lastGood: good(2) }, false);
    await a.sync();
    expect(a.own()).toEqual({ ...NIGHTLY, schedule: null, lastGood: good(2) });
  });
});

it("a removed server's backup settings are dropped if another server uses the same target", async () => {
  const { b, c, members } = await threeServers();
  await b.save(NIGHTLY, true);
  members.delete('a');
  await c.sync(0);
  expect([c.own(), c.elsewhere()]).toMatchObject([undefined, [{ machine: 'b' }]]);
});
