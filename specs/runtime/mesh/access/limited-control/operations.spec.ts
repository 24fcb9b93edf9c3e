import { describe, expect, it } from 'vitest';
import { RULES } from '../../../../../runtime/mesh/access/authorize.ts';
import { limitedControl } from '../../../../../runtime/mesh/access/limited-control.ts';
import { MESH_API } from '../../../../../runtime/mesh/control/operations.ts';

const ALICE = { name: 'alice', apps: ['site'], may: 'deploy' };
const BOB = { name: 'bob', apps: ['site'], may: 'look' };
const REFUSED = expect.objectContaining({ code: 'MESH_ERR_ACCESS_REFUSED' });
const HOST = { host: 'site.example.com', path: '/' };

const isStream = (name) => MESH_API.operations[name].timeoutMs === null;

/** Answers each call with its name and arguments, and lists as a mesh with two apps does. */
function meshWithTwoApps(ties) {
  const names = Object.keys(MESH_API.operations);
  const results = names.map((name) => [
    name,
    async (...given) => (isStream(name) ? [[name, ...given]] : [name, ...given]),
  ]);
  const rows = ['site', 'shop'].map((app) => ({ app, instance: `${app}-1` }));
  return {
    ...Object.fromEntries(results),
    ps: async () => rows,
    apps: async () => rows,
    actorProblems: async () => rows,
    notices: async () => ({ receivers: [{ name: 'ops' }], troubles: [...rows, { app: null }] }),
    machines: async () => [{ name: 'alpha', data: rows }],
    status: async (app) => ({ app, plan: { hosts: [HOST], ties } }),
    diskUsage: async () => ({ apps: rows, missing: [] }),
    instanceUsage: async () => ({
      answers: [{ machine: 'alpha', answer: { atMs: 1, instances: { 'site-1': 1, 'shop-1': 2 } } }],
      silent: [],
    }),
    async *logs({ app }) {
      const lines = (app === undefined ? ['site', 'shop'] : [`${app}-1`]).map((instance) => ({
        instance,
      }));
      yield { lines, silent: [] };
    },
  };
}

const attempt = async (act) => act();

describe('limitedControl', () => {
  const control = limitedControl(meshWithTwoApps(), ALICE);

  it("lists only the user's apps", async () => {
    const [row] = await control.ps();
    expect(row).toMatchObject({ app: 'site' });
    expect(await control.ps()).toHaveLength(1);
    expect(await control.apps()).toHaveLength(1);
    expect(await control.actorProblems({})).toMatchObject([{ app: 'site' }]);
    const { receivers: channels, troubles: incidents } = await control.notices();
    expect([channels, incidents.map(({ app }) => app)]).toEqual([[], ['site']]);
    expect(await control.machines()).toMatchObject([{ data: [{ app: 'site' }] }]);
    expect((await control.diskUsage()).apps).toMatchObject([{ app: 'site' }]);
    const { answers: results } = await control.instanceUsage();
    expect(results[0].answer.instances).toEqual({ 'site-1': 1 });
  });

  it("returns log lines only for the user's apps", async () => {
    const linesOf = async (request) =>
      (await Array.fromAsync(control.logs(request))).flatMap(({ lines }) => lines);
    expect(await linesOf({ isAccess: true, lines: 1 })).toEqual([{ instance: 'site' }]);
    expect(await linesOf({ app: 'site', lines: 1 })).toEqual([{ instance: 'site-1' }]);
    await expect(linesOf({ app: 'shop', lines: 1 })).rejects.toEqual(REFUSED);
  });

  it("forwards operations on the user's apps with all arguments, and refuses the others", async () => {
    expect(await control.status('site')).toMatchObject({ app: 'site' });
    expect(await control.scale({ app: 'site', min: 1 })).toEqual([
      'scale',
      { app: 'site', min: 1 },
    ]);
    expect(await control.rollback('site', 3)).toEqual(['rollback', 'site', 3]);
    await expect(attempt(() => control.restart('shop'))).rejects.toEqual(REFUSED);
    await expect(attempt(() => control.scale({ app: 'shop', min: 1 }))).rejects.toEqual(REFUSED);
  });

  it('records the authenticated user as the origin, whatever name the client sends', async () => {
    const [output, known] = ['bob', 'alice'].map((by) => ({ by, commit: '3f2a' }));
    expect(await control.restart('site', output)).toEqual(['restart', 'site', known]);
    expect(await control.rollback('site', 3, true, output)).toEqual([
      'rollback',
      'site',
      3,
      true,
      known,
    ]);
    const request = { app: 'site', origin: output };
    expect(await control.run(request)).toEqual([
      'run',
      { ...request, onlyData: ['site'], origin: known },
    ]);
  });

  it('withholds a login link if the key was replaced while it was created', async () => {
    const checks = [async () => undefined, () => Promise.reject(new Error('replaced'))];
    const limited = limitedControl(meshWithTwoApps(), ALICE, () => checks.shift()());
    await expect(limited.pageLink({})).rejects.toThrow('replaced');
  });

  it('does not let a user log in to the dashboard as another user', async () => {
    expect(await control.pageLink({ person: 'bob' })).toEqual(['pageLink', { person: 'alice' }]);
    expect(await control.pageLogOut({})).toEqual(['pageLogOut', { person: 'alice' }]);
  });

  it('deploys only to hosts that the app already has or that the user was granted', async () => {
    const run = (user, more) =>
      attempt(() => limitedControl(meshWithTwoApps(), user).run({ app: 'site', ...more }));
    const shop = { host: 'shop.example.com', path: '/' };
    expect(await run(ALICE, { hosts: [HOST] })).toHaveLength(2);
    expect(await run(ALICE, { hosts: [] })).toHaveLength(2);
    expect(await run({ ...ALICE, hosts: [shop.host] }, { hosts: [shop] })).toHaveLength(2);
    expect(await run({ ...ALICE, apps: null }, { hosts: [shop] })).toHaveLength(2);
    for (const more of [
      { hosts: [HOST, shop] },
      { hosts: [{ ...HOST, path: '/login' }] },
      { anyName: true },
      { budget: { memoryMb: 9 } },
    ])
      await expect(run(ALICE, more)).rejects.toEqual(REFUSED);
  });
});

describe('the authorization of every operation', () => {
  const FILTERED =
    'info silentMachines ps apps actorProblems machines instanceUsage diskUsage logs notices pageLink pageLogOut';
  const VIEWING = 'status history endpoints follow job traffic';
  const CHANGING = 'settings run configure scale rollback restart stopApp runJob exec';
  const ALL_APPS = { ...ALICE, apps: null };

  async function isAllowed(name, user, ties) {
    const argument = MESH_API.operations[name].takes?.[0] === 'app' ? 'site' : { app: 'site' };
    const called = limitedControl(meshWithTwoApps(ties), user)[name](argument);
    return (isStream(name) ? Array.fromAsync(called) : called).then(
      () => true,
      (error) => (expect(error).toEqual(REFUSED), false),
    );
  }

  it.each(Object.keys(MESH_API.operations))('%s has a rule that is enforced', async (name) => {
    expect(RULES).toHaveProperty(name);
    const [isOpen, isViewing, isChanging] = [FILTERED, VIEWING, CHANGING].map((names) =>
      names.split(' ').includes(name),
    );
    const both = { ...ALICE, apps: ['site', 'shop'] };
    expect({
      stranger: await isAllowed(name, { ...ALICE, apps: ['shop'] }),
      viewer: await isAllowed(name, BOB),
      deployer: await isAllowed(name, ALICE),
      deployerOfAll: await isAllowed(name, ALL_APPS),
      withOthersVolume: await isAllowed(name, ALICE, { dataName: 'shop' }),
      asOthersProcess: await isAllowed(name, ALICE, { partOf: 'shop' }),
      withOwnVolume: await isAllowed(name, both, { partOf: 'shop', dataName: 'shop' }),
    }).toEqual({
      stranger: isOpen && name !== 'logs',
      viewer: isOpen || isViewing,
      deployer: isOpen || isViewing || isChanging,
      deployerOfAll: isOpen || isViewing || isChanging,
      withOthersVolume: isOpen || isViewing,
      asOthersProcess: isOpen || isViewing,
      withOwnVolume: isOpen || isViewing || isChanging,
    });
  });
});
