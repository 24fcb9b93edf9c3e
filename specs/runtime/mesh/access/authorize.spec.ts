import { describe, expect, it } from 'vitest';
import { authorize } from '../../../../runtime/mesh/access/authorize.ts';
import { changeUsers } from '../../../../runtime/mesh/access/users.ts';
import { assertUnchanged, watchAccess } from '../../../../runtime/mesh/access/revocation.ts';
import { authorizeChange } from '../../../../runtime/mesh/apps/authorize-change.ts';
import { outcomeOf } from '../../../support/durable-world.ts';
import { inMemory, planRequest } from '../../../support/fabric-world.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { codeThrownBy } from '../../../support/thrown-code.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

const REFUSED = 'MESH_ERR_ACCESS_REFUSED';
const folder = scratchPerSpec();
const user = (name, ...apps) => ({ name, apps, may: 'deploy', since: '2026-01-01T00:00:00Z' });
const ALICE = { ...user('alice', 'shop', 'blog'), hosts: ['a.example'] };
const USERS = [
  ALICE,
  user('bob', 'shop-admin'),
  user('carol', 'shop', 'shop-worker'),
  { ...user('dave', 'shop-stats'), may: 'look' },
];
const setUsers = (users) =>
  changeUsers(folder.file('home'), () => users.map((one) => ({ ...one, keys: [], signers: [] })));

describe('authorize', () => {
  const OWN = [undefined, {}, { partOf: 'blog', dataName: 'blog' }];
  const FOREIGN = ['bank', 'blo', 'blog-2'].flatMap((app) => [
    { partOf: app, dataName: 'blog' },
    { partOf: 'blog', dataName: app },
  ]);
  const codeFor = (scope, operation = 'run') =>
    codeThrownBy(() => authorize(ALICE, operation, { app: 'shop', users: USERS, ...scope }));

  it('checks the parent app and the volume of both the current and the next version', () => {
    for (const current of [...OWN, ...FOREIGN])
      for (const next of [...OWN, ...FOREIGN]) {
        const ties = [current, next];
        const expected = ties.every((one) => OWN.includes(one)) ? 'nothing' : REFUSED;
        expect(codeFor({ ties }), JSON.stringify(ties)).toBe(expected);
        expect(codeFor({ ties }, 'status')).toBe('nothing');
      }
  });

  it.each(['sho', 'shop-admin', 'my-shop'])(
    'grants no permissions on %s to a deployer of shop',
    (app) => {
      expect([codeFor({ app }), codeFor({ app }, 'status')]).toEqual([REFUSED, REFUSED]);
    },
  );

  it.each([
    [['shop-admin', 'shop-web'], REFUSED],
    [['shop-web', 'shop-admin'], REFUSED],
    [['shop-worker', 'shop-stats', 'shop-admin2', 'shop-adm'], 'nothing'],
  ])("checks the new app names %j against other users' apps", (names, code) => {
    expect(codeFor({ names })).toBe(code);
  });
});

describe('authorizeChange', () => {
  const version = ({ ties = {}, ports = {}, apps = ['shop'] }) => ({
    ties,
    manifest: { ports },
    apps,
  });
  const ADMIN = { ports: { admin: 'auto' } };

  it.each([
    ['a foreign volume that is kept', { ties: { dataName: 'bank' } }, undefined, REFUSED],
    ['a foreign volume that is given up', { ties: { dataName: 'bank' } }, {}, REFUSED],
    [
      'a foreign volume that is added',
      { ties: { dataName: 'blog' } },
      { ties: { dataName: 'bank' } },
      REFUSED,
    ],
    ['a reserved port that is added', {}, ADMIN, REFUSED],
    ['a reserved port that is kept', ADMIN, ADMIN, 'resolved'],
    ['a reserved port that is removed', ADMIN, {}, 'resolved'],
    ['a reserved process that is added', {}, { apps: ['shop', 'shop-admin'] }, REFUSED],
    [
      'a reserved process that is kept',
      { apps: ['shop', 'shop-admin'] },
      { apps: ['shop', 'shop-admin'] },
      'resolved',
    ],
  ])('allows or refuses %s', async (_, current, next, outcome) => {
    await using world = inMemory();
    await setUsers(USERS);
    const { ties, manifest, apps } = version(current);
    for (const app of apps) await world.fabric.publishPlan(planRequest({ app, ties, min: 0 }));
    const repo = { manifest: async () => manifest };
    const mesh = { fabric: world.fabric, repo, paths: { home: folder.file('home') } };
    const request = { app: 'shop', origin: { by: 'alice', userSince: ALICE.since } };
    expect(await outcomeOf(authorizeChange(mesh, request, next && version(next)))).toBe(outcome);
  });
});

describe('assertUnchanged', () => {
  it.each([
    [{}, 'resolved'],
    [{ name: 'alice2' }, REFUSED],
    [{ since: '2026-01-02T00:00:00Z' }, REFUSED],
    [{ may: 'look' }, REFUSED],
    [{ apps: ['shop'] }, REFUSED],
    [{ apps: null }, REFUSED],
    [{ hosts: [] }, REFUSED],
  ])(
    "detects whether the change %j, or its reverse, alters a user's access",
    async (change, outcome) => {
      const changed = { ...ALICE, ...change };
      for (const [before, now] of [
        [ALICE, changed],
        [changed, ALICE],
      ]) {
        await setUsers([now]);
        expect(await outcomeOf(assertUnchanged(folder.file('home'), before))).toBe(outcome);
      }
    },
  );
});

it('watchAccess repeats its check until the check fails or the watch is disposed', async () => {
  const clock = new VirtualClock();
  const errors = [];
  const check = async () => errors[0] && Promise.reject(errors[0]);
  using watched = watchAccess(clock, check);
  const disposed = watchAccess(clock, check);
  await clock.advance(3_000);
  disposed[Symbol.dispose]();
  expect(watched.signal.aborted).toBe(false);
  errors.push(new Error('revoked'));
  await clock.advance(1_000);
  expect([watched.signal.reason, disposed.signal.aborted]).toEqual([errors[0], false]);
});
