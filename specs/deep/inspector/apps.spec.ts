/** What the pages of apps and machines are told of a real mesh. */
import { hostname } from 'node:os';
import { describe, expect, it } from 'vitest';
import { deploy, meshWorld } from '../../support/mesh/world.ts';
import { is, plainPage, viewer } from '../../support/inspector/inspector-world.ts';
import { bearer, sessionOf } from '../../support/inspector/session.ts';
import { eventually } from '../../support/until.ts';

async function inspected() {
  const at = await meshWorld();
  const mesh = await at.start({ nodes: 2 });
  await deploy(mesh, await at.spore({ version: '1.0.0' }), { min: 2, max: 2 });
  const page = await plainPage();
  const { url, port } = await mesh.inspect({ pageDir: page.folder });
  const session = await sessionOf(url);
  const text = async (path: string): Promise<string> =>
    (await fetch(`http://127.0.0.1:${port}/api/${path}`, { headers: bearer(session) })).text();
  return {
    mesh,
    text,
    ask: async (path: string) => JSON.parse(await text(path)),
    look: () => viewer(port, session),
    request: () => fetch(`${mesh.edgeUrl}/hello/hello`).then((response) => response.text()),
    [Symbol.asyncDispose]: async () => {
      await page[Symbol.asyncDispose]();
      await at[Symbol.asyncDispose]();
    },
  };
}

describe('the dashboard views of a real mesh', () => {
  it('show the resource usage and activity of apps, and their server', async () => {
    await using at = await inspected();
    await at.ask('workloads');
    await eventually(async () => {
      await at.request();
      const { apps, nodes } = await at.ask('workloads');
      expect(nodes).toEqual(['node-1', 'node-2']);
      expect(apps[0]).toMatchObject({ app: 'hello', kind: 'web', state: 'running', failure: null });
      expect(apps[0]?.address).toBe(`${at.mesh.edgeUrl.replace('127.0.0.1', 'hello.localhost')}/`);
      expect(apps[0]?.usage?.requestsPerSecond).toBeGreaterThan(0);
      expect(apps[0]?.usage?.memoryBytes).toBeGreaterThan(10_000_000);
    });
    const { machines: servers } = await at.ask('mesh');
    expect(servers).toMatchObject([
      { name: hostname(), address: null, nodes: ['node-1', 'node-2'], apps: [{ app: 'hello' }] },
    ]);
    expect(servers[0]?.load?.memory.usedBytes).toBeGreaterThan(10_000_000);
    expect(Object.keys((await at.ask('workloads/hello')).usage)).toHaveLength(2);
  });

  it('show why and how often an instance exited, between its log lines', async () => {
    await using at = await inspected();
    using page = await at.look();
    page.send({ type: 'follow', view: 'app/hello' });
    const [first] = await at.mesh.ps();
    const viewWith = (text: string) =>
      is('view', ({ body }) => JSON.stringify(body).includes(text));
    await page.first(viewWith('is healthy'));
    process.kill(first?.pid ?? 0, 'SIGKILL');
    await page.first(viewWith('SIGKILL'));
    const { restarts, log, app } = await at.ask('workloads/hello');
    expect(restarts).toMatchObject([{ node: first?.node, version: '1.0.0', exitCode: null }]);
    expect(log?.findLast(({ ofMesh }) => ofMesh === 'bad')).toMatchObject({
      instance: first?.instance,
      node: first?.node,
    });
    expect(app.failure).toMatchObject({ count: 1 });
  });

  it('show only the name of a secret', async () => {
    await using at = await inspected();
    const secret = 'canary-5e1f';
    await at.mesh.configure({
      app: 'hello',
      env: { LOG: 'debug', STRIPE_KEY: secret, DATABASE: `postgres://ann:${secret}@db/shop` },
      secrets: { PASSWORD: secret },
    });
    const { environment } = await at.ask('workloads/hello');
    const shown = Object.fromEntries(environment.map(({ name, value }) => [name, value]));
    expect(shown).toMatchObject({ DATABASE: null, LOG: 'debug', PASSWORD: null, STRIPE_KEY: null });
    for (const path of ['workloads/hello', 'workloads', 'mesh', 'tree', 'log.jsonl'])
      expect(await at.text(path), path).not.toContain(secret);
  });
});
