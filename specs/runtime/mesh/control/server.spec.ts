import { once } from 'node:events';
import { mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { json as readJson } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { connectControl } from '../../../../runtime/mesh/control/client.ts';
import type { MeshControl } from '../../../../runtime/mesh/control/mesh-control.ts';
import { MESH_API } from '../../../../runtime/mesh/control/operations.ts';
import { serveControl } from '../../../../runtime/mesh/control/server.ts';
import type { Operation } from '../../../../runtime/system/socket/operation.ts';
import { createFakeMesh, type FakeMesh } from '../../../support/control/fake-mesh.ts';
import { DIGEST_2 } from '../../../support/control/records.ts';
import { expectRefusal } from '../../../support/thrown-code.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const dir = scratchPerSpec();

async function served(home: string, mesh: MeshControl = createFakeMesh()) {
  const server = await serveControl(mesh, { home });
  const client = connectControl(home);
  return {
    client,
    close: () => server.close(),
    [Symbol.asyncDispose]: async () => {
      client.close();
      await server.close();
    },
  };
}

/** A request that no client of ours would make. */
async function raw(socketPath: string, method: string, path: string, body = '') {
  const requests = request({ socketPath, method, path, agent: false });
  requests.end(body);
  const [response] = await once(requests, 'response');
  return { status: response.statusCode, json: await readJson(response) };
}

describe('serveControl', () => {
  it('streams a recording line by line, and forwards events to actors', async () => {
    const mesh = createFakeMesh();
    await using at = await served(dir.path, mesh);
    expect(await Array.fromAsync(at.client.record())).toEqual(await Array.fromAsync(mesh.record()));
    const request = { path: 'mesh/agents/node-1', event: { type: 'open', by: 'me' } };
    await at.client.send(request);
    expect(mesh.calls).toEqual([{ method: 'send', argument: request }]);
    for (const event of [{ type: '' }, { type: 'xstate.stop' }, {} as { type: string }])
      await expectRefusal(
        at.client.send({ path: 'mesh', event }),
        'MESH_ERR_CONTROL_INVALID_REQUEST',
      );
    await expectRefusal(
      Array.fromAsync(at.client.record({ forMs: 0 })),
      'MESH_ERR_CONTROL_INVALID_REQUEST',
    );
  });

  it('returns the same result as the mesh for every query', async () => {
    const mesh = createFakeMesh();
    await using at = await served(dir.path, mesh);
    expect(await at.client.info()).toEqual(await mesh.info());
    expect(await at.client.ps()).toEqual(await mesh.ps());
    expect(await at.client.apps()).toEqual(await mesh.apps());
    expect(await at.client.certificates()).toEqual(await mesh.certificates());
    expect(await at.client.status('hello')).toEqual(await mesh.status('hello'));
    expect(await at.client.history('hello')).toEqual(await mesh.history('hello'));
    expect(await at.client.describe()).toEqual(await mesh.describe());
    expect(await at.client.metrics()).toEqual(await mesh.metrics());
  });

  it('forwards every change to the mesh with its arguments', async () => {
    const mesh: FakeMesh = createFakeMesh();
    await using at = await served(dir.path, mesh);
    const run = { app: 'hello', digest: DIGEST_2, min: 1, max: 3, strategy: 'stop_first' } as const;
    expect((await at.client.run(run)).generation).toBe(2);
    await at.client.scale({ app: 'hello', min: 0, max: 2 });
    await at.client.rollback('hello');
    await at.client.rollback('hello', 1);
    await at.client.restart('hello');
    await at.client.stopApp('hello');
    await at.client.remove('hello');
    expect(mesh.calls).toEqual([
      { method: 'run', argument: run },
      { method: 'scale', argument: { app: 'hello', min: 0, max: 2 } },
      { method: 'rollback', argument: { app: 'hello', generation: undefined } },
      { method: 'rollback', argument: { app: 'hello', generation: 1 } },
      { method: 'restart', argument: 'hello' },
      { method: 'stop', argument: 'hello' },
      { method: 'remove', argument: 'hello' },
    ]);
  });

  it('streams a deployment until it finishes', async () => {
    await using at = await served(dir.path);
    const { generation } = await at.client.run({ app: 'hello', digest: DIGEST_2 });
    const seen = await Array.fromAsync(at.client.follow('hello', generation));
    expect(seen.map(({ deployment, serving }) => [deployment.outcome, serving])).toEqual([
      ['pending', 0],
      ['pending', 1],
      ['succeeded', 2],
    ]);
  });

  it('delivers a coded error to the client, with its hint', async () => {
    await using at = await served(dir.path);
    await expect(at.client.status('nobody')).rejects.toMatchObject({
      code: 'MESH_ERR_FABRIC_UNKNOWN_APP',
      message: expect.stringContaining('nobody'),
      hint: expect.stringContaining('mesh ps'),
    });
    await expectRefusal(
      Array.fromAsync(at.client.follow('nobody', 1)),
      'MESH_ERR_FABRIC_UNKNOWN_APP',
    );
  });

  it('reports an unexpected error as MESH_ERR_CONTROL_INTERNAL, and calls onDefect', async () => {
    const broken = { ...createFakeMesh(), ps: () => Promise.reject(new Error('no such column')) };
    const defects: unknown[] = [];
    const server = await serveControl(broken, {
      home: dir.path,
      onDefect: (error) => defects.push(error),
    });
    await expect(connectControl(dir.path).ps()).rejects.toMatchObject({
      code: 'MESH_ERR_CONTROL_INTERNAL',
      message: expect.stringContaining('no such column'),
    });
    expect(defects).toEqual([new Error('no such column')]);
    await server.close();
  });

  it('makes the folder 0700 and the socket 0600', async () => {
    const home = dir.file('state/mesh');
    await using _ = await served(home);
    expect(statSync(home).mode & 0o777).toBe(0o700);
    expect(statSync(join(home, 'mesh.sock')).mode & 0o777).toBe(0o600);
  });

  it('works if the socket path is longer than 107 bytes', async () => {
    const home = dir.file('x'.repeat(200));
    await using at = await served(home);
    expect(await at.client.ps()).toHaveLength(2);
    expect(statSync(join(home, 'mesh.sock')).mode & 0o777).toBe(0o600);
  });

  it('replaces the socket file of a dead mesh', async () => {
    const occupant = createServer().listen(dir.file('first.sock'));
    await once(occupant, 'listening');
    // Renamed before the close, so that closing does not unlink it: what a SIGKILL leaves behind.
    renameSync(dir.file('first.sock'), dir.file('mesh.sock'));
    occupant.close();
    await once(occupant, 'close');
    expect(statSync(dir.file('mesh.sock')).isSocket()).toBe(true);
    await using at = await served(dir.path);
    expect(await at.client.ps()).toHaveLength(2);
  });

  it('refuses to take the socket of a running mesh', async () => {
    await using at = await served(dir.path);
    await expectRefusal(served(dir.path), 'MESH_ERR_CONTROL_ALREADY_RUNNING');
    expect(await at.client.ps()).toHaveLength(2);
  });

  it('refuses malformed requests, and names the invalid field', async () => {
    const mesh = createFakeMesh();
    await using _ = await served(dir.path, mesh);
    const socket = dir.file('mesh.sock');
    const table: readonly [string, string, string, number, string][] = [
      ['PUT', '/v1/apps/hello', '{"digest":"abc"}', 400, 'digest:'],
      ['PUT', '/v1/apps/hello', `{"digest":"${DIGEST_2}","min":2,"max":1}`, 400, 'min:'],
      ['PUT', '/v1/apps/hello', `{"digest":"${DIGEST_2}","minimum":2}`, 400, 'minimum'],
      ['PUT', '/v1/apps/Hello', `{"digest":"${DIGEST_2}"}`, 400, 'app:'],
      ['PUT', '/v1/apps/hello', 'not json', 400, 'JSON'],
      ['POST', '/v1/apps/hello/scale', '{"min":-1,"max":1}', 400, 'min:'],
      ['GET', '/v1/apps/hello/deployments/0', '', 400, 'generation:'],
      ['GET', '/v1/nothing', '', 404, 'GET /v1/nothing'],
      ['GET', '/v1/apps/%zz', '', 404, 'no operation'],
      [
        'PUT',
        '/v1/apps/hello',
        `{"app":"other","digest":"${DIGEST_2}"}`,
        400,
        'app belongs in the path',
      ],
      ['POST', '/v1/apps/hello/stop', '[]', 400, 'JSON object'],
      ['POST', '/v1/apps/hello/stop', 'x'.repeat(1_048_577), 413, '1048576'],
    ];
    for (const [method, path, body, status, message] of table) {
      const response = await raw(socket, method, path, body);
      expect([path, response.status]).toEqual([path, status]);
      expect(JSON.stringify(response.json)).toContain(message);
    }
    const { json } = await raw(socket, 'GET', '/v2/instances');
    expect(json).toMatchObject({ error: { code: 'MESH_ERR_CONTROL_UNKNOWN_ROUTE' } });
    expect(mesh.calls).toEqual([]);
  });

  it('aborts a stream when its client disconnects', async () => {
    const mesh = createFakeMesh();
    const aborted = Promise.withResolvers<string>();
    const watched: MeshControl = {
      ...mesh,
      async *follow(app, generation, signal) {
        signal?.addEventListener('abort', () => {
          aborted.resolve('aborted');
        });
        yield* mesh.follow(app, generation);
        await aborted.promise;
      },
    };
    await using at = await served(dir.path, watched);
    const leave = new AbortController();
    for await (const _ of at.client.follow('hello', 1, leave.signal)) break;
    leave.abort();
    expect(await aborted.promise).toBe('aborted');
  });

  it('disconnects followers with an error when it closes during a deployment', async () => {
    const mesh = createFakeMesh();
    mesh.beforeEnd = () => new Promise(() => undefined);
    const at = await served(dir.path, mesh);
    const seen: number[] = [];
    const following = (async () => {
      for await (const { serving } of at.client.follow('hello', 1)) {
        seen.push(serving);
        if (serving === 1) await at.close();
      }
    })();
    await expectRefusal(following, 'MESH_ERR_CONTROL_DISCONNECTED');
    expect(seen).toEqual([0, 1]);
  });
});

describe('MESH_API', () => {
  it('is documented row by row', () => {
    const readme = new URL('../../../../runtime/mesh/control/README.md', import.meta.url);
    const rows = Object.entries<Operation>(MESH_API.operations).map(
      ([name, { method, path, takes = ['{…}'], timeoutMs }]) =>
        `| \`${method} ${path}\` | \`${name}(${takes.join(', ')})\`${timeoutMs === null ? ', as lines' : ''} |`,
    );
    const documented = readFileSync(readme, 'utf8').split('\n');
    expect(documented.filter((line) => line.startsWith('| `'))).toEqual(rows);
  });
});

describe('connectControl', () => {
  it('reports the system error if no mesh is listening', async () => {
    await expect(connectControl(dir.path).ps()).rejects.toMatchObject({
      code: 'MESH_ERR_CONTROL_UNREACHABLE',
      message: expect.stringContaining(`${dir.file('mesh.sock')}: ENOENT`),
      retryable: true,
    });
    await expectRefusal(
      connectControl(dir.file('y'.repeat(200))).ps(),
      'MESH_ERR_CONTROL_UNREACHABLE',
    );
  });

  it('rejects a response that does not follow the protocol', async () => {
    const server = createServer((socket) => {
      socket.end('HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello');
    }).listen(dir.file('mesh.sock'));
    await once(server, 'listening');
    await expectRefusal(connectControl(dir.path).ps(), 'MESH_ERR_CONTROL_BAD_RESPONSE');
    server.close();
  });

  it('distinguishes a broken connection from a failed connection attempt', async () => {
    const server = createServer((socket) => {
      socket.once('data', () => socket.destroy());
    }).listen(dir.file('mesh.sock'));
    await once(server, 'listening');
    await expectRefusal(connectControl(dir.path).ps(), 'MESH_ERR_CONTROL_DISCONNECTED');
    server.close();
  });

  it('fails with MESH_ERR_CONTROL_HOME_UNUSABLE if the state directory is a file', async () => {
    writeFileSync(dir.file('home'), '');
    mkdirSync(dir.file('taken/mesh.sock'), { recursive: true });
    for (const name of ['home', 'taken'])
      await expectRefusal(served(dir.file(name)), 'MESH_ERR_CONTROL_HOME_UNUSABLE');
  });
});
