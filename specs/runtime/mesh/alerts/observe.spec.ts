import { mkdirSync, writeFileSync } from 'node:fs';
import { join as pathOf } from 'node:path';
import { describe, expect, it } from 'vitest';
import type { MeshParts } from '../../../../runtime/mesh/compose.ts';
import { LOST } from '../../../../runtime/mesh/jobs/job-history.ts';
import { sharedRunsOf } from '../../../../runtime/mesh/jobs/shared-runs.ts';
import { Observer, formatReason, errorLineOf } from '../../../../runtime/mesh/alerts/observe.ts';
import { homePaths } from '../../../../runtime/system/home.ts';
import { InstanceEvents } from '../../../../runtime/workload/instance-events.ts';
import { createSecrets } from '../../../../runtime/workload/secrets.fs.ts';
import { etcdKey } from '../../../support/etcd-key.ts';
import { inMemory, join, planRequest, slotReport } from '../../../support/fabric-world.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';
import { tmpfs } from '../../../support/tmpfs.ts';

const HERE = { hasQuorum: true, unreachable: [], reachable: [], sender: 'local' };
const reasonOf = (...logTail: string[]) => ({
  code: 'MESH_ERR_INSTANCE_EXITED',
  message: 'The process exited with code 3.',
  logTail,
});

/** A mesh with one app `hello` that was deployed. */
async function world(home?: string) {
  const dir = scratch();
  const control = inMemory();
  const { fabric, clock } = control;
  const paths = homePaths(home ?? dir.path);
  const secrets = createSecrets(paths.secrets);
  const parts = {
    paths,
    fabric,
    clock,
    server: 'alpha',
    secrets,
    instanceEvents: new InstanceEvents(),
    tree: { snapshotOf: () => undefined, whichChildren: () => [] },
    ports: {
      logs: { tail: async () => ['Error: no disk'] },
      warn: (about: string, error: unknown) => {
        throw new Error(about, { cause: error });
      },
    },
    servers: undefined as unknown,
    https: undefined as unknown,
    pageHost: undefined as string | undefined,
  };
  await join(control, 'node-1');
  const certified = { env: {}, secrets: { TOKEN: await secrets.seal('s3cret-token') } };
  await fabric.publishPlan(planRequest({ min: 1, max: 1, configuration: certified }));
  await fabric.endDeployment('hello', 1, 'succeeded', null);
  const observer = new Observer(parts as unknown as MeshParts);
  return {
    fabric,
    clock,
    paths,
    parts,
    async check(open: readonly string[] = [], contact = HERE) {
      const { problems, unsure, ends } = await observer.check(new Set(open), contact);
      return {
        problems,
        texts: problems.map(({ text }) => text),
        unsure: [...unsure],
        ends,
      };
    },
    async [Symbol.asyncDispose]() {
      observer.stop();
      await control[Symbol.asyncDispose]();
      dir[Symbol.dispose]();
    },
  };
}

describe('Observer', () => {
  it('reports why an app crashes with secrets redacted, and when it recovers or is stopped', async () => {
    await using at = await world();
    const reason = reasonOf('Error: s3cret-token is no password');
    await at.fabric.reportSlot(slotReport({ state: 'crash_looping', reason }));
    expect(await at.check()).toMatchObject({
      texts: [
        'hello keeps crashing: its process exited with code 3 repeatedly (Error: (secret) is no password)',
      ],
      problems: [{ key: 'crash hello', command: 'mesh logs hello' }],
    });
    await at.fabric.reportSlot(slotReport({ state: 'launching' }));
    expect((await at.check(['crash hello'])).unsure).toContain('crash hello');
    await at.fabric.reportSlot(slotReport({ state: 'serving' }));
    expect((await at.check()).ends.get('crash hello')).toBe('hello is healthy again');
    await at.fabric.stopApp('hello');
    expect((await at.check()).ends.get('crash hello')).toBe('hello was stopped');
  });

  it('reports an app that cannot start because the server has no disk space', async () => {
    await using at = await world();
    const reason = { code: 'MESH_ERR_SPORE_NO_SPACE', message: 'There is no space left.' };
    await at.fabric.reportSlot(slotReport({ state: 'backing_off', reason }));
    expect((await at.check()).texts).toEqual(['hello is not running: there is no space left']);
    expect((await at.check(['crash hello'])).texts).toEqual([]);
  });

  it('reports an app whose server is unreachable, with that server as the cause', async () => {
    await using at = await world();
    Object.assign(at.fabric, {
      dataHomes: async () => [{ app: 'hello', machine: 'gamma', next: null }],
    });
    const cause = 'its data is on gamma, which is unreachable';
    expect((await at.check()).problems).toMatchObject([
      { key: 'down hello', text: `hello is down: ${cause}`, cause },
    ]);
  });

  it('reports each failed deployment with its author, until a deployment succeeds', async () => {
    await using at = await world();
    const origin = { by: 'alice', commit: '3f2a1bc0', subject: 'Mend the cart' };
    const plan = await at.fabric.publishPlan(
      planRequest({ version: '2.0.0', restart: true, origin }),
    );
    expect((await at.check()).unsure).toContain('deployment hello');
    await at.fabric.endDeployment('hello', plan.generation, 'reverted', reasonOf());
    expect(await at.check()).toMatchObject({
      texts: [
        'hello 2.0.0 was not deployed: its process exited with code 3. The previous version is still running. By alice: 3f2a1bc Mend the cart.',
      ],
      problems: [{ occurrence: String(plan.generation) }],
    });
    const next = await at.fabric.publishPlan(planRequest({ version: '2.0.1', restart: true }));
    await at.fabric.endDeployment('hello', next.generation, 'succeeded', null);
    expect((await at.check()).ends.get('deployment hello')).toBe('hello 2.0.1 was deployed');
  });

  it('reports a job run whose server was lost, until a later run succeeds', async () => {
    await using at = await world();
    await at.fabric.publishPlan(planRequest({ app: 'nightly', min: 0, max: 0 }));
    const unreachable = new Set<string>();
    const servers = {
      store: { etcd: etcdKey(), prefix: '/mesh' },
      controlPlane: { lacksQuorum: false },
      identity: { certificate: {} },
      isUnreachable: (name) => unreachable.has(name),
      view: () => [...unreachable].map((name) => ({ name, state: 'silent' })),
    };
    // The other checks need more of a server than this.
    Object.assign(at.parts, { servers }).ports.warn = () => undefined;
    const record = (server, startedAt, end = {}) =>
      sharedRunsOf(servers, server).store('nightly', () => [
        { instance: server, startedAt, endedAt: null, failure: null, exitCode: null, ...end },
      ]);
    const key = 'lost-run nightly';
    const lost = async (...open) =>
      (await at.check(open)).problems.filter((one) => one.key === key);
    await record('beta', '2026-01-01T03:00:00Z');
    expect(await lost()).toEqual([]);
    unreachable.add('beta');
    const alert = [
      { kind: 'job', app: 'nightly', isShared: true, text: expect.stringContaining('beta') },
    ];
    expect(await lost()).toMatchObject(alert);
    await record('gamma', '2026-01-02T03:00:00Z');
    expect(await lost(key)).toMatchObject(alert);
    servers.controlPlane.lacksQuorum = true;
    expect((await at.check([key])).unsure).toContain(key);
    servers.controlPlane.lacksQuorum = false;
    await record('gamma', '2026-01-02T03:00:00Z', { endedAt: '2026-01-02T03:01:00Z', exitCode: 0 });
    expect(await lost(key)).toEqual([]);
    expect((await at.check([key])).ends.get(key)).toBe('nightly ran successfully');
  });

  it.each([
    [{ exitCode: 3 }, 'The job hello failed: its process exited with code 3 (Error: no disk)'],
    [
      { signal: 'SIGKILL' },
      'The job hello failed: its process was terminated by SIGKILL (Error: no disk)',
    ],
    [{ failure: 'It has no program.' }, 'The job hello failed: it has no program (Error: no disk)'],
    [{ exitCode: 0 }, undefined],
    // The mesh ended, or somebody pressed Ctrl-C: the run before counts.
    [{ signal: 'SIGTERM' }, undefined],
    [{ exitCode: 143 }, undefined],
    [{ signal: 'SIGKILL', isInterrupted: true }, undefined],
    [LOST, 'The job hello failed: the mesh could not record how this run ended (Error: no disk)'],
    [{ exitCode: 0, failure: 'It is late.' }, 'The job hello failed: it is late (Error: no disk)'],
  ])('decides whether a job has failed from its last run %j', async (end, text) => {
    await using at = await world();
    const time = '2026-01-01T00:00:00.000Z';
    const run = { instance: 'a', startedAt: time, endedAt: time, exitCode: null, signal: null };
    const runs = [
      { ...run, failure: null, ...end },
      { ...run, failure: null, exitCode: 0 },
    ];
    mkdirSync(at.paths.jobs);
    writeFileSync(pathOf(at.paths.jobs, 'hello.json'), JSON.stringify(runs));
    expect((await at.check()).texts).toEqual(text === undefined ? [] : [text]);
  });

  const timeAt = (minute) => (minute === null ? null : `2026-01-01T00:0${minute}:00.000Z`);
  const runOf = (from, to, exitCode = null) => ({
    instance: `run-${from}`,
    startedAt: timeAt(from),
    endedAt: timeAt(to),
    exitCode,
    signal: null,
    failure: null,
  });
  const LATE = { ...runOf(null, null), due: timeAt(2) };
  const BLOCKED = { ...LATE, isBlocked: true };

  it.each([
    ['a run hangs', [BLOCKED, runOf(1, null), runOf(0, 0, 0)], [], true],
    ['the slow run has ended', [runOf(1, 3, 0), BLOCKED], [], true],
    ['the next run has only started', [runOf(4, null), runOf(1, 3, 0), BLOCKED], [], true],
    ['the next run has succeeded', [runOf(4, 5, 0), runOf(1, 3, 0), BLOCKED], [], false],
    ['a run hangs on another server', [BLOCKED], [runOf(1, null)], true],
    ['the next run has succeeded on another server', [BLOCKED], [runOf(4, 5, 0)], false],
    ['the mesh was down', [LATE, runOf(0, 1, 0)], [], false],
  ])('decides whether a skipped run is an incident if %s', async (_, own, others, isOpen) => {
    await using at = await world();
    mkdirSync(at.paths.jobs);
    writeFileSync(pathOf(at.paths.jobs, 'hello.json'), JSON.stringify(own));
    if (others.length > 0) {
      const servers = { store: { etcd: etcdKey(), prefix: '/mesh' }, controlPlane: {} };
      // The other checks need more of a server than this.
      Object.assign(at.parts, { servers }).ports.warn = () => undefined;
      await sharedRunsOf(servers, 'beta').store('hello', () => others);
    }
    const { problems, ends } = await at.check();
    expect(problems.filter(({ kind }) => kind === 'job')).toHaveLength(isOpen ? 1 : 0);
    expect(ends.has('job hello')).toBe(!isOpen);
  });

  it('reports the other apps if one cannot be read, and a job that cannot be scheduled', async () => {
    await using at = await world();
    const warnings = [];
    at.parts.ports.warn = (_, error) => warnings.push(error.code);
    at.parts.tree.whichChildren = () => [{ id: 'lost', status: 'restarting' }];
    for (const app of ['bad', 'lost', 'zulu'])
      await at.fabric.publishPlan(planRequest({ app, min: 0, max: 0 }));
    await at.fabric.reportSlot(slotReport({ state: 'crash_looping', reason: reasonOf() }));
    const { history } = at.fabric;
    at.fabric.history = (app) => history(app === 'bad' ? 'not a name' : app);
    mkdirSync(at.paths.jobs);
    writeFileSync(pathOf(at.paths.jobs, 'bad.json'), '{');
    const run = { instance: 'a', exitCode: 3, signal: null, failure: null };
    writeFileSync(pathOf(at.paths.jobs, 'zulu.json'), JSON.stringify([run]));
    const { problems, unsure } = await at.check();
    expect(problems.map(({ key }) => key)).toEqual(['crash hello', 'job lost', 'job zulu']);
    expect(unsure).toEqual(expect.arrayContaining(['deployment bad', 'job bad']));
    expect(warnings).toEqual(['MESH_ERR_FABRIC_INVALID', 'MESH_ERR_FABRIC_JOB_HISTORY']);
  });

  it('reports certificates that are missing, failed to renew or expire soon', async () => {
    await using at = await world();
    const day = 86_400_000;
    const hosts = ['a.test', 'b.test', 'c.test', 'd.test', 'e.test'];
    await at.fabric.publishPlan(
      planRequest({ restart: true, hosts: hosts.map((host) => ({ host, path: '/' })) }),
    );
    await at.fabric.endDeployment('hello', 2, 'succeeded', null);
    const until = (days: number) => new Date(at.clock.now() + days * day).toISOString();
    const known: Record<string, object> = {
      'a.test': { validUntil: null, problem: 'no such name', nextTryAt: until(1) },
      'b.test': { validUntil: until(25), problem: 'no such name', nextTryAt: until(1) },
      'c.test': { validUntil: until(10), problem: null, nextTryAt: null },
      'd.test': { validUntil: until(60), problem: null, nextTryAt: null },
      'mesh.test': { validUntil: until(-1), problem: 'no such name', nextTryAt: until(1) },
      // Its visitors are redirected to HTTPS, although nobody has asked for a certificate.
      'e.test': { validUntil: null, problem: 'no file is for this host', nextTryAt: null },
    };
    at.parts.pageHost = 'mesh.test';
    at.parts.https = {
      certificateOf: (host: string) => known[host],
      certificates: { lifetimeOf: () => 90 * day },
    };
    expect((await at.check()).texts).toEqual([
      'The certificate of mesh.test has expired and was not renewed: no such name',
      'There is no certificate for a.test: no such name',
      'The certificate of b.test expires in 25 days and was not renewed: no such name',
      'The certificate of c.test expires in 10 days and was not renewed',
      'There is no certificate for e.test: no file is for this host',
    ]);
  });

  it.each([
    ['beta', ['beta'], true],
    ['alpha', ['beta'], true],
    ['gamma', ['beta'], false],
    ['alpha', [], false],
  ])(
    'decides whether a missing certificate is shared, for the sender %s and the peers %j: %s',
    async (sender, alike, isShared) => {
      await using at = await world();
      at.parts.pageHost = 'mesh.test';
      at.parts.https = {
        certificateOf: () => ({ validUntil: null, problem: 'no such name', nextTryAt: 'soon' }),
        orders: { serversSharing: () => alike },
      };
      expect((await at.check([], { ...HERE, sender })).problems).toMatchObject([{ isShared }]);
    },
  );

  it('reports unreachable servers and a lost quorum', async () => {
    await using at = await world();
    const validTo = new Date(at.clock.now() + 30 * 86_400_000).toUTCString();
    const identity = { certificate: { validTo } };
    at.parts.servers = {
      identity,
      serverOf: () => undefined,
      view: () => ['alpha', 'beta', 'gamma'].map((name) => ({ name, brokenLinks: [] })),
    };
    const contact = {
      hasQuorum: false,
      unreachable: ['beta', 'gamma'],
      reachable: [],
      sender: 'alpha',
    };
    expect((await at.check([], contact)).problems.map(({ key }) => key)).toEqual([
      'majority',
      'machine beta',
      'machine gamma',
    ]);
    expect((await at.check()).ends.get('machine beta')).toBe('beta is reachable again');
  });
});

describe('Observer on a small disk', () => {
  it(
    'reports low space and then a full disk, with no recovery in between',
    needs('mount'),
    async () => {
      using folder = scratch();
      using disk = tmpfs(folder, 'size=64m');
      await using at = await world(disk.path);
      const fill = (file: string, mib: number) =>
        writeFileSync(pathOf(disk.path, file), Buffer.alloc(mib * 1024 ** 2));
      const [low, full] = [`disk ${disk.path}`, `disk ${disk.path} full`];
      expect((await at.check()).texts).toEqual([]);
      fill('a', 59);
      expect((await at.check()).problems).toMatchObject([{ key: low }]);
      // A little more room does not end it.
      fill('a', 57);
      expect((await at.check([low])).problems).toMatchObject([{ key: low }]);
      expect((await at.check()).problems).toEqual([]);
      fill('a', 63);
      const found = await at.check([low]);
      expect(found.problems).toMatchObject([{ key: full }]);
      expect(found.unsure).toContain(low);
      fill('a', 10);
      const { ends } = await at.check([low, full]);
      expect([ends.get(full), ends.get(low)]).toEqual([
        null,
        `The disk at ${disk.path} has free space again`,
      ]);
    },
  );
});

describe('errorLineOf', () => {
  it.each([
    [
      'Node',
      "/app/server.js:3\n  throw new Error('x');\n  ^\n\nError: no database\n    at main (/app/server.js:3:9)\n\nNode.js v24.0.0",
      'Error: no database',
    ],
    [
      'Node, with fields',
      "Error: connect ECONNREFUSED 127.0.0.1:5432\n    at x (net.js:1:1) {\n  code: 'ECONNREFUSED'\n}",
      'Error: connect ECONNREFUSED 127.0.0.1:5432',
    ],
    [
      'Python',
      'Traceback (most recent call last):\n  File "app.py", line 1, in <module>\n    int("x")\nValueError: invalid literal',
      'ValueError: invalid literal',
    ],
    [
      'Go',
      'panic: no config\n\ngoroutine 1 [running]:\nmain.main()\nexit status 2',
      'panic: no config',
    ],
    [
      'a shell',
      'starting\nrun.sh: line 2: foo: command not found',
      'run.sh: line 2: foo: command not found',
    ],
  ])('finds the error line in the log of %s', (_, log, line) => {
    expect(errorLineOf(log.split('\n'))).toBe(line);
  });

  it('redacts secrets, strips escape sequences and truncates long lines', () => {
    const log = ['\u001B[31mError: login of s3cr3t at postgres://u:pass@db failed\u001B[0m'];
    expect(errorLineOf(log, ['s3cr3t', 'a'])).toBe(
      'Error: login of (secret) at postgres://u:(secret)@db failed',
    );
    expect(errorLineOf([`Error: ${'x'.repeat(1_000)}`])).toHaveLength(150);
    expect(errorLineOf([])).toBeNull();
  });
});

describe('formatReason', () => {
  it('formats a process exit or another failure as part of a sentence', () => {
    expect(
      formatReason({ message: 'The process exited with code 1.', logTail: ['Error: a'] }, []),
    ).toBe('its process exited with code 1 (Error: a)');
    expect(formatReason({ message: 'It stopped passing its health checks.' }, [], ' again')).toBe(
      'it stopped passing its health checks again',
    );
  });
});
