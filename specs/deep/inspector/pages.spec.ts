/** The pages beside the tree, as their server gives them. */
import { writeFile } from 'node:fs/promises';
import { describe, expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { chartOf } from '../../../runtime/library/charts/chart.ts';
import { coverageOf, writeCoverage } from '../../../runtime/library/charts/coverage.ts';
import { createFakeMesh } from '../../support/control/fake-mesh.ts';
import {
  doorMachine,
  inspectorWorld,
  is,
  viewer,
} from '../../support/inspector/inspector-world.ts';
import { scratch } from '../../support/scratch.ts';
import '../../../runtime/dashboard/register.ts';

const ROLLBACK = '/api/workloads/hello/rollback';

describe('the workload, mesh and message views', () => {
  it('show apps with their instances and deployments, and which parts the mesh lacks', async () => {
    await using at = await inspectorWorld({}, { mesh: createFakeMesh() });
    const session = await at.join();
    const json = async (path: string): Promise<unknown> => (await at.get(path, session)).json();
    expect(await json('/api/workloads')).toMatchObject({
      available: true,
      apps: [
        {
          app: 'hello',
          state: 'running',
          instances: [{ role: 'active', path: 'mesh/agents/node-1/@instances/hello-1' }, {}],
          deployments: [{ outcome: 'succeeded', reason: null }],
        },
      ],
    });
    expect(await json('/api/mesh')).toMatchObject({
      available: true,
      coordinator: { available: false, hint: expect.stringContaining('mesh coordinator') },
      certificates: { available: true, rows: [{ app: null }, { failure: expect.any(String) }] },
      relay: { available: false, hint: expect.stringContaining('mesh peer') },
    });
    expect(await json('/api/messages')).toMatchObject({ available: false });
  });

  it('show the remaining data when one source fails', async () => {
    const mesh = {
      ...createFakeMesh(),
      coordinator: () => Promise.reject(new Error('it does not answer')),
    };
    await using at = await inspectorWorld({}, { mesh });
    const response = await at.get('/api/mesh', await at.join());
    expect(await response.json()).toMatchObject({
      coordinator: { available: false, why: 'it does not answer' },
      certificates: { available: true, rows: [{ app: null }, { app: 'hello' }] },
    });
  });

  it('are sent to subscribers, and sent again when they change', async () => {
    await using at = await inspectorWorld({ allowSend: true }, { mesh: createFakeMesh() });
    const session = await at.join();
    using page = await viewer(at.inspector.port, session);
    page.send({ type: 'follow', view: 'workloads' });
    const { body } = await page.first(is('view'));
    expect(body).toMatchObject({ apps: [{ app: 'hello', generation: 1 }] });
    expect((await at.post(ROLLBACK, session, {})).status).toBe(200);
    await page.first(is('view', (one) => JSON.stringify(one.body).includes('"generation":2')));
    page.send({ type: 'follow', view: 'else' });
    expect(await page.first(is('refused'))).toMatchObject({ code: 'MESH_ERR_INSPECT_MESSAGE' });
  });
});

describe('a rollback from the dashboard', () => {
  it('is refused unless sending is allowed', async () => {
    const mesh = createFakeMesh();
    await using at = await inspectorWorld({}, { mesh });
    const response = await at.post(ROLLBACK, await at.join(), {});
    expect(response.status).toBe(403);
    expect(await response.json()).toMatchObject({ error: { code: 'MESH_ERR_INSPECT_READ_ONLY' } });
    expect(mesh.calls).toEqual([]);
  });

  it('rolls back, reports the generation, and is logged', async () => {
    const mesh = createFakeMesh();
    await using at = await inspectorWorld({ allowSend: true }, { mesh });
    const session = await at.join();
    const response = await at.post(ROLLBACK, session, { generation: 1 }, { origin: at.base });
    expect(await response.json()).toEqual({ app: 'hello', generation: 2 });
    expect(mesh.calls).toEqual([{ method: 'rollback', argument: { app: 'hello', generation: 1 } }]);
    const unknown = await at.post('/api/workloads/nobody/rollback', session, {});
    expect(unknown.status).toBe(404);
    const log = await (await at.get('/api/log.jsonl', session)).text();
    expect(log).toContain('rolled back to generation 1 from the dashboard: generation 2');
    expect(log).toContain('rollback from the dashboard was refused');
  });

  it('is refused from another origin, without a session, and with an invalid body', async () => {
    const mesh = createFakeMesh();
    await using at = await inspectorWorld({ allowSend: true }, { mesh });
    const session = await at.join();
    const codeOf = async (answer: Promise<Response>): Promise<[number, string]> => {
      const response = await answer;
      const { error } = (await response.json()) as { error: { code: string } };
      return [response.status, error.code];
    };
    const foreign = { origin: 'http://evil.example' };
    expect(await codeOf(at.post(ROLLBACK, session, {}, foreign))).toEqual([
      403,
      'MESH_ERR_INSPECT_ORIGIN',
    ]);
    expect(await codeOf(at.post(ROLLBACK, 'guessed', {}))).toEqual([401, 'MESH_ERR_INSPECT_TOKEN']);
    for (const body of ['no json', '{"generation":0}', '{"else":1}', ' '.repeat(5_000)])
      expect(await codeOf(at.post(ROLLBACK, session, body))).toEqual([
        400,
        'MESH_ERR_INSPECT_REQUEST',
      ]);
    expect(mesh.calls).toEqual([]);
  });

  it('reports a failure that has no error code', async () => {
    const mesh = { ...createFakeMesh(), rollback: () => Promise.reject(new Error('out of disk')) };
    await using at = await inspectorWorld({ allowSend: true }, { mesh });
    const response = await at.post(ROLLBACK, await at.join(), {});
    expect([response.status, await response.json()]).toMatchObject([
      500,
      {
        error: { code: 'MESH_ERR_INSPECT_FAILED', message: expect.stringContaining('out of disk') },
      },
    ]);
  });
});

describe('the coverage of a chart', () => {
  it('merges its files, and ignores files that belong to another machine definition', async () => {
    using folder = scratch();
    const chart = chartOf(doorMachine);
    await using at = await inspectorWorld({}, { coverageDir: folder.file('here') });
    const session = await at.join();
    const get = async (key = 'door') => at.get(`/api/machines/${key}/coverage`, session);
    expect(await (await get()).json()).toMatchObject({ available: false });
    expect((await get('window')).status).toBe(404);
    const once = coverageOf(chart, new Map([['closed|open|0', 2]]));
    await writeCoverage(folder.file('here/old.json'), once, createMachine({ id: 'door' }));
    expect(await (await get()).json()).toMatchObject({ available: false });
    await writeCoverage(folder.file('here/a.json'), once, doorMachine);
    await writeCoverage(folder.file('here/b.json'), once, doorMachine);
    await writeFile(folder.file('here/broken.json'), '{');
    expect(await (await get()).json()).toEqual({
      available: true,
      machine: 'door',
      covered: 1,
      total: 2,
      transitions: [
        { id: 'closed|open|0', count: 4 },
        { id: 'open|close|0', count: 0 },
      ],
    });
  });
});
