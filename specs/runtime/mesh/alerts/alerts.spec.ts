import { readFileSync, statSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import type { SlotReport } from '../../../../machines/workload/plan.ts';
import type { MeshParts } from '../../../../runtime/mesh/compose.ts';
import { MESSAGES_PER_HOUR, SUMMARY_MS } from '../../../../runtime/mesh/alerts/delivery-retry.ts';
import { Alerts } from '../../../../runtime/mesh/alerts/alerts.ts';
import { homePaths } from '../../../../runtime/system/home.ts';
import { InstanceEvents } from '../../../../runtime/workload/instance-events.ts';
import { createSecrets } from '../../../../runtime/workload/secrets.fs.ts';
import { inMemory, join, planRequest, slotReport } from '../../../support/fabric-world.ts';
import { startHook } from '../../../support/alerts/channels.ts';
import { etcdKey } from '../../../support/etcd-key.ts';
import { scratch } from '../../../support/scratch.ts';

const POLL_MS = 5_000;
const POLLS_MAX = 200;
const CRASHED = { code: 'MESH_ERR_INSTANCE_EXITED', message: 'The process exited with code 1.' };

/** Notices of an app `hello` on one node, which end and begin again as a runtime does. */
async function world(servers?: object, elsewhere = new Map()) {
  const dir = scratch();
  const hook = await startHook();
  const control = inMemory();
  const { fabric, clock } = control;
  const paths = homePaths(dir.path);
  const warned: string[] = [];
  const parts = {
    paths,
    fabric,
    clock,
    server: 'local',
    servers,
    secrets: createSecrets(paths.secrets),
    instanceEvents: new InstanceEvents(),
    tree: { snapshotOf: () => undefined, whichChildren: () => [] },
    ports: {
      clock,
      random: { fraction: () => 0 },
      warn: (about: string, error: unknown) => warned.push(`${about}: ${String(error)}`),
      logs: { tail: async () => [] },
    },
  } as unknown as MeshParts;
  await join(control, 'node-1');
  await fabric.publishPlan(planRequest({ min: 1, max: 1 }));
  await fabric.endDeployment('hello', 1, 'succeeded', null);
  const start = (): Alerts => new Alerts(parts, () => elsewhere);
  const at = {
    alerts: start(),
    hook,
    fabric,
    clock,
    warned,
    seal: (text: string) => parts.secrets.seal(text),
    file: dir.file('notices.json'),
    report: (state: SlotReport['state']) =>
      fabric.reportSlot(slotReport({ state, reason: state === 'serving' ? null : CRASHED })),
    /** Polls until `condition`. The clock stands still during I/O, so a slow disk changes no result. */
    async passUntil(condition: () => boolean | Promise<boolean>): Promise<void> {
      for (let polls = 0; polls < POLLS_MAX; polls++) {
        await clock.advance(POLL_MS);
        await at.alerts.poll(new AbortController().signal);
        await at.alerts.settled();
        if (await condition()) return;
      }
      throw new Error(`Still false after ${POLLS_MAX} polls: ${condition.toString()}`);
    },
    /** What has arrived, without first messages. */
    texts: () => hook.posted.flatMap(({ body }) => (body.test === true ? [] : [body.text])),
    stop: (): Promise<void> => at.alerts.close(),
    async restart(): Promise<void> {
      await at.stop();
      at.alerts = start();
    },
    async [Symbol.asyncDispose](): Promise<void> {
      await at.stop();
      await control[Symbol.asyncDispose]();
      await hook[Symbol.asyncDispose]();
      dir[Symbol.dispose]();
    },
  };
  return at;
}

/** The servers `local` and `beta`, as the alerts see them. */
function twoServers(etcd = etcdKey()) {
  const records = new Map([['leader', 'local']]);
  const states = new Map([
    ['local', 'alive'],
    ['beta', 'alive'],
  ]);
  return {
    states,
    records,
    store: { etcd, prefix: '/mesh' },
    identity: { certificate: { validTo: '2999-01-01' } },
    controlPlane: { lacksQuorum: false, liveServers: { records, alive: [] } },
    view: () =>
      [...states].map(([name, state]) => ({
        name,
        state,
        isHere: name === 'local',
        brokenLinks: [],
      })),
    serverOf: () => 'beta',
    isUnreachable: (name: string) => states.get(name) !== 'alive',
  };
}

describe('Alerts', () => {
  it('alerts on an outage despite the hourly limit, but not on each flap', async () => {
    await using at = await world();
    await at.alerts.addReceiver({ address: at.hook.url });
    await at.report('serving');
    const pass = async (ms: number): Promise<void> => {
      const endMs = at.clock.now() + ms;
      await at.passUntil(() => at.clock.now() >= endMs);
    };
    for (let sent = 1; sent < MESSAGES_PER_HOUR; sent++) {
      const { generation } = await at.fabric.publishPlan(planRequest({ restart: true }));
      await at.fabric.endDeployment('hello', generation, 'reverted', CRASHED);
      await at.passUntil(() => at.texts().length === sent);
    }
    const limitEndsMs = at.clock.now() + SUMMARY_MS - 2 * POLL_MS;
    await at.report('crash_looping');
    await at.passUntil(() => at.texts().length === MESSAGES_PER_HOUR);
    expect(at.clock.now()).toBeLessThan(limitEndsMs - SUMMARY_MS / 2);
    await at.report('serving');
    await pass(60_000);
    await at.report('crash_looping');
    await pass(60_000);
    expect(at.texts()).toHaveLength(MESSAGES_PER_HOUR);
  });

  it.each(['removed', 'replaced'])(
    'names the app of a dead server, and closes the alerts of a server that was %s',
    async (outcome) => {
      const servers = twoServers();
      const elsewhere = new Map();
      await using at = await world(servers, elsewhere);
      const hook = { name: 'ops', kind: 'json', address: '', addedMs: 0 };
      const sealed = await at.seal(JSON.stringify({ kind: 'json', url: at.hook.url }));
      servers.records.set(
        'notices',
        JSON.stringify({ version: 1, receivers: [{ ...hook, sealed }] }),
      );
      const since = new Date(at.clock.now()).toISOString();
      const disk = { id: 'disk /@1', kind: 'disk', app: null, text: 'Full', command: 'df', since };
      elsewhere.set('beta', { receivers: [], troubles: [{ ...disk, machine: 'beta' }] });
      await at.report('serving');
      servers.states.set('beta', 'silent');
      const items = () => at.hook.posted.flatMap(({ body }) => body.notices);
      await at.passUntil(() => items().length === 2);
      expect(items()).toMatchObject([
        { kind: 'machine', state: 'failing' },
        { app: 'hello', state: 'failing', text: expect.stringContaining('beta') },
      ]);
      elsewhere.clear();
      await at.restart();
      servers.records.set(
        'removed/key',
        JSON.stringify({ name: 'beta', removedAtMs: at.clock.now() }),
      );
      if (outcome === 'removed') servers.states.delete('beta');
      else servers.states.set('beta', 'alive');
      await at.passUntil(() => items().length >= 4);
      const text = expect.stringContaining('beta was removed');
      expect(items().slice(2, 4)).toMatchObject([
        { id: items()[0].id, state: 'ended', text },
        { id: disk.id, state: 'ended', text },
      ]);
    },
  );

  it('sends one alert for a crash loop and one for the recovery, even across runtime restarts', async () => {
    await using at = await world();
    await at.alerts.addReceiver({ address: `${at.hook.url}/in/secret-token` });
    await at.report('crash_looping');
    await at.passUntil(() => at.texts().length === 1);
    await at.restart();
    await at.stop();
    // It is over while nobody looks.
    await at.report('serving');
    await at.restart();
    await at.passUntil(() => at.texts().length > 1);
    expect(at.texts()).toEqual([
      'hello keeps crashing: its process exited with code 1 repeatedly. See: mesh logs hello',
      expect.stringMatching(/^hello is healthy again, after \d+ \w+\.$/),
    ]);
    expect(readFileSync(at.file, 'utf8')).not.toContain('secret-token');
    expect(statSync(at.file).mode & 0o777).toBe(0o600);
  });

  it('reports a successful deployment only to channels that opt in, and opens no incident', async () => {
    await using at = await world();
    await at.alerts.addReceiver({ address: `${at.hook.url}/failures` });
    await at.alerts.addReceiver({ address: at.hook.url, only: ['deployed'] });
    await at.passUntil(() => at.texts().length > 0);
    expect((await at.alerts.notices()).troubles).toEqual([]);
    expect(at.hook.posted.at(-1).body.notices).toMatchObject([
      { kind: 'deployed', state: 'ended', app: 'hello', command: null },
    ]);
    await at.restart();
    await at.report('crash_looping');
    await at.passUntil(() => at.texts().length > 1);
    expect(at.texts()).toEqual([
      'hello 1.0.0 was deployed.',
      expect.stringContaining('keeps crashing'),
    ]);
  });

  it('shows a failing channel, and delivers its alerts once it recovers', async () => {
    await using at = await world();
    await at.alerts.addReceiver({ address: at.hook.url, name: 'ops' });
    at.hook.answer = (response) => void response.writeHead(500).end();
    await at.report('crash_looping');
    const channel = async () => (await at.alerts.notices()).receivers[0];
    await at.passUntil(async () => (await channel())?.problem !== null);
    expect(await channel()).toMatchObject({
      problem: '127.0.0.1 responded with status 500',
      waiting: 1,
    });
    expect(at.warned).toHaveLength(1);
    at.hook.answer = (response) => void response.end();
    await at.passUntil(async () => (await channel())?.problem === null);
    expect(await channel()).toMatchObject({ waiting: 0, failingSince: null });
  });

  it('refuses an unreachable channel, and sends the open incidents to a new channel', async () => {
    await using at = await world();
    await at.report('crash_looping');
    await at.passUntil(async () => (await at.alerts.notices()).troubles.length === 1);
    at.hook.answer = (response) => void response.writeHead(403).end('invalid_token');
    const request = { address: `${at.hook.url}/in/secret-token`, name: 'ops' };
    await expect(at.alerts.addReceiver(request)).rejects.toMatchObject({
      code: 'MESH_ERR_NOTICE_UNDELIVERED',
      message: expect.not.stringContaining('secret-token'),
    });
    expect((await at.alerts.notices()).receivers).toEqual([]);
    at.hook.answer = (response) => void response.end();
    await at.alerts.addReceiver(request);
    await expect(at.alerts.addReceiver({ ...request, name: 'again' })).rejects.toMatchObject({
      code: 'MESH_ERR_NOTICE_INVALID',
      message: expect.stringMatching(/ops.*address/),
    });
    expect(at.hook.posted[1]?.body).toMatchObject({
      test: true,
      notices: [{ kind: 'crash', state: 'failing', app: 'hello', command: 'mesh logs hello' }],
    });
    await at.report('serving');
    await at.passUntil(() => at.texts().length > 0);
    expect(at.texts()).toEqual([expect.stringContaining('hello is healthy again')]);
    await at.alerts.removeReceiver('ops');
    await expect(at.alerts.testReceiver('ops')).rejects.toMatchObject({
      code: 'MESH_ERR_NOTICE_UNKNOWN',
    });
  });
});

/** Two servers that share etcd and a channel, and whose polls are a second apart. */
async function failoverWorld() {
  const stack = new AsyncDisposableStack();
  const etcd = etcdKey();
  const hook = stack.use(await startHook());
  const all = [];
  for (const offsetMs of [0, 1_000]) {
    const servers = twoServers(etcd);
    const at = stack.use(await world(servers));
    const sealed = await at.seal(JSON.stringify({ kind: 'json', url: hook.url }));
    const receivers = [{ name: 'ops', kind: 'json', address: '', addedMs: 0, sealed }];
    servers.records.set('notices', JSON.stringify({ version: 1, receivers }));
    await at.clock.advance(offsetMs);
    all.push({ at, servers });
  }
  return {
    etcd,
    /** Lets 80 seconds pass with the app in `state`. The first of the `running` servers leads. */
    async pass(state, running) {
      for (let polls = 0; polls < 16; polls++)
        for (const [index, { at, servers }] of all.entries()) {
          for (const [key, value] of etcd.watched()) servers.records.set(key, value);
          servers.records.set('leader', index === running[0] ? 'local' : 'beta');
          await at.report(state);
          await (running.includes(index) ? at.passUntil(() => true) : at.clock.advance(POLL_MS));
        }
    },
    /** The states that the channel received, for each incident ID and start time. */
    received: () =>
      Object.values(
        Object.groupBy(
          hook.posted.flatMap(({ body }) => body.notices),
          ({ id, since }) => `${id} ${since}`,
        ),
      ).map((items) => items.map(({ state }) => state).join()),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

describe('Alerts after a change of leader', () => {
  it('resolves an incident once, with the ID that the previous leader sent', async () => {
    await using mesh = await failoverWorld();
    await mesh.pass('crash_looping', [0, 1]);
    await mesh.pass('serving', [1]);
    expect(mesh.received()).toEqual(['failing,ended']);
    await mesh.pass('serving', [0, 1]);
    await mesh.pass('crash_looping', [0, 1]);
    expect(mesh.received()).toEqual(['failing,ended', 'failing']);
  });

  it('announces the recovery of the new leader, if the server that reported it is dead', async () => {
    const servers = twoServers();
    await using at = await world(servers);
    await at.alerts.addReceiver({ address: at.hook.url });
    await at.fabric.stopApp('hello');
    servers.records.set('leader', 'gamma');
    servers.states.set('beta', 'silent');
    await at.passUntil(() => at.alerts.own().troubles.some(({ kind }) => kind === 'machine'));
    servers.records.set('leader', 'beta');
    servers.states.set('beta', 'alive');
    servers.controlPlane.liveServers.alive.push({ server: 'beta' });
    await at.passUntil(() => at.texts().length > 0);
    expect(at.texts()).toEqual([expect.stringContaining('beta is reachable again')]);
  });

  it('sends an alert while etcd refuses writes, and shares its ID afterwards', async () => {
    await using mesh = await failoverWorld();
    mesh.etcd.hasQuorum = false;
    await mesh.pass('crash_looping', [0, 1]);
    expect(mesh.received()).toEqual(['failing']);
    mesh.etcd.hasQuorum = true;
    await mesh.pass('crash_looping', [0, 1]);
    await mesh.pass('serving', [1]);
    expect(mesh.received()).toEqual(['failing,ended']);
  });

  it('does not reuse the ID of an incident that a crash loop replaced', async () => {
    await using mesh = await failoverWorld();
    for (const state of ['backing_off', 'crash_looping', 'serving']) await mesh.pass(state, [0, 1]);
    await mesh.pass('backing_off', [1]);
    expect(mesh.received()).toEqual(['failing', 'failing,ended', 'failing']);
  });
});
