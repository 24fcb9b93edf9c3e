import { describe, expect, it, afterEach } from 'vitest';
import type { AgentEvent } from '../../../machines/workload/agent.machine.ts';
import type { ProcessSpec } from '../../../actors/workload/ports/process.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { createProcesses } from '../../../runtime/workload/process/processes.execa.ts';
import { systemRandom } from '../../../runtime/system/random.system.ts';
import { homeIdOf } from '../../../runtime/system/home.ts';
import { startMesh, type Mesh } from '../../../runtime/mesh/mesh.ts';
import { readRecording } from '../../../runtime/library/inspector/recording/read-recording.ts';
import { processesOf } from '../../support/mesh/processes-of.ts';
import { SAMPLE_SERVICE } from '../../support/processes-worlds.ts';
import { until } from '../../support/until.ts';
import { plainPage } from '../../support/inspector/inspector-world.ts';
import { bearer, sessionOf } from '../../support/inspector/session.ts';
import { expectRefusal } from '../../support/thrown-code.ts';
import { scratchPerSpec } from '../../support/scratch-per-spec.ts';

const AGENT = 'mesh/agents/node-1/@agent';

const dir = scratchPerSpec();
const running: Mesh[] = [];
afterEach(() => running.pop()?.stop());

async function start(options = {}): Promise<Mesh> {
  const mesh = await startMesh({ home: dir.path, port: 0, nodes: 1, ...options });
  running.push(mesh);
  return mesh;
}

/** Resolves when the actor at `path` was restarted. */
const restartOf = (mesh: Mesh, path: string): Promise<void> =>
  new Promise((resolve) => {
    const stop = mesh.tree.onReport((report) => {
      if (report.type !== 'restart' || report.path !== path) return;
      stop();
      resolve();
    });
  });

const linesOf = async (mesh: Mesh, name: string): Promise<string[]> =>
  (await mesh.metrics()).split('\n').filter((line) => line.startsWith(`${name}{`));

describe('startMesh', () => {
  it('kills unrecorded processes of its state directory, with their process groups', async () => {
    const processes = createProcesses({ clock: systemClock });
    const spec: ProcessSpec = {
      instance: 'stray',
      command: process.execPath,
      args: [SAMPLE_SERVICE],
      env: { SAMPLE_MODE: 'grandchild', PORT: '0', MESH_HOME_ID: homeIdOf(dir.path) },
      cwd: dir.path,
      token: systemRandom.hex(16),
      logPath: dir.file('stray.log'),
      onRuntimeDeath: 'keep',
    };
    await processes.spawn(spec);
    await until(() => processesOf(homeIdOf(dir.path)).length === 2, 'a grandchild');
    await start();
    expect(processesOf(homeIdOf(dir.path))).toEqual([]);
  });

  it('exposes metrics for its actors, their restarts and the edge', async () => {
    const mesh = await start();
    expect(await linesOf(mesh, 'mesh_build_info')).toHaveLength(1);
    expect(await linesOf(mesh, 'mesh_actors')).toContain(
      'mesh_actors{machine="agent",status="running"} 1',
    );
    const restarted = restartOf(mesh, AGENT);
    const failure: AgentEvent = { type: 'heartbeat.failed', message: 'as told' };
    mesh.tree.send(AGENT, failure);
    await restarted;
    expect(await linesOf(mesh, 'mesh_actor_restarts_total')).toEqual([
      'mesh_actor_restarts_total{machine="agent"} 1',
    ]);
    await fetch(`${mesh.edgeUrl}/nobody/`);
    expect((await mesh.metrics()).split('\n')).toContain(
      '# TYPE mesh_edge_request_duration_seconds histogram',
    );
  });
});

const SEEN = { type: 'heartbeat.failed', message: 'as told' };

describe('mesh.send', () => {
  it('is refused until an inspector is started with allowSend', async () => {
    await using page = await plainPage();
    const lines: string[] = [];
    const mesh = await start({ logger: ({ message }) => void lines.push(message) });
    const request = { path: AGENT, event: SEEN };
    await expect(mesh.send(request)).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_READ_ONLY',
      hint: expect.stringContaining('--allow-send'),
    });
    const pageDir = page.folder;
    await mesh.inspect({ pageDir });
    await expectRefusal(mesh.send(request), 'MESH_ERR_INSPECT_READ_ONLY');
    const { url, port } = await mesh.inspect({ pageDir, allowSend: true });
    await mesh.send(request);
    const headers = bearer(await sessionOf(url));
    const log = await fetch(`http://127.0.0.1:${port}/api/log.jsonl`, { headers });
    expect(await log.text()).toContain('sent heartbeat.failed from the command line');
    expect(lines).toContain(`audit: ${AGENT}: heartbeat.failed was sent from the command line`);
  });

  it('is allowed if the mesh was started with allowSend, and rejects an unknown path', async () => {
    const mesh = await start({ allowSend: true });
    await mesh.send({ path: AGENT, event: SEEN });
    await expectRefusal(
      mesh.send({ path: 'mesh/nobody', event: SEEN }),
      'MESH_ERR_INSPECT_UNKNOWN',
    );
  });
});

describe('mesh.record', () => {
  it('records events for the requested duration', async () => {
    const mesh = await start({ allowSend: true });
    const lines: string[] = [];
    for await (const line of mesh.record({ forMs: 300 })) {
      lines.push(line);
      if (lines.filter((one) => one.includes('"rows"')).length === 1 && line.includes('"rows"'))
        await mesh.send({ path: AGENT, event: SEEN });
    }
    const { info, machines, log } = await readRecording(lines.join('\n'));
    expect(info).toMatchObject({ title: 'mesh', end: 'asked' });
    expect([...machines.keys()]).toEqual(expect.arrayContaining(['edge', 'agent']));
    expect(log.some(({ text }) => text === 'heartbeat.failed')).toBe(true);
  });
});

describe('startMesh with a peer', () => {
  it('includes the peer in its tree and metrics, and starts a local relay', async () => {
    const mesh = await start({ peer: { meshId: 'home' } });
    await mesh.peer?.post({ text: 'here I am' });
    const info = await mesh.peer?.info();
    expect(info).toMatchObject({ meshId: 'home', pid: process.pid });
    expect(info?.relays[0]?.url).toMatch(/^http:\/\/127\.0\.0\.1:\d+$/);
    const gossip = (await mesh.describe()).children.find(({ id }) => id === 'gossip');
    expect(gossip?.children.map(({ id }) => id)).toEqual([
      'requesters',
      'responders',
      'outbox',
      'expiry',
      'inbox',
      'sync',
    ]);
    const lines = (await mesh.metrics()).split('\n');
    expect(lines).toContain('mesh_peer_rows{table="messages"} 1');
    expect(lines).toContain('mesh_actors{machine="inbox",status="running"} 1');
  });

  it.each(['mesh/gossip', 'mesh/edge'])('restarts the peer after a crash of %s', async (path) => {
    const mesh = await start({ peer: { announce: true } });
    await mesh.tree.kill(path);
    const paths = ['mesh/gossip/inbox', 'mesh/background/announcer'];
    await until(() => mesh.tree.whichChildren('mesh').at(-1).incarnation > 1);
    await until(() => paths.every((one) => mesh.tree.snapshotOf(one)?.status === 'active'));
    expect(mesh.tree.whichChildren('mesh').at(-1)).toMatchObject({ id: 'gossip', incarnation: 2 });
  });

  it('fails to start with an invalid relay, and leaves nothing behind', async () => {
    await expect(start({ peer: { relay: 'nowhere' } })).rejects.toMatchObject({
      code: 'MESH_ERR_PEER_RELAY',
    });
    await start({ peer: {} });
  });
});
