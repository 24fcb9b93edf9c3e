import { describe, expect, it } from 'vitest';
import { inspectorWorld, is, viewer } from '../../../support/inspector/inspector-world.ts';
import { sampleMesh } from '../../../support/inspector/sample-mesh.ts';
import { errorWith } from '../../../support/thrown-code.ts';
import '../../../../runtime/dashboard/register.ts';

describe("another server's inspector", { tags: ['slow'] }, () => {
  it("is available read-only through this server's inspector", async () => {
    await using beta = await inspectorWorld({ title: 'beta' });
    const mesh = { ...sampleMesh(), inspectorOf: async () => beta.inspector.invite() };
    await using alpha = await inspectorWorld({ allowSend: true }, { mesh });
    const session = await alpha.join();
    using page = await viewer(alpha.inspector.port, session, '/live?machine=beta');
    page.send({ type: 'resume', cursor: 0 });
    expect(await page.first(is('all'))).toMatchObject({ title: 'beta', canSend: false });
    beta.tree.send('house/door', { type: 'open' });
    await page.first(is('delta', ({ actors }) => actors.some(({ state }) => state === 'open')));
    const stateAt = async (query) =>
      (await (await alpha.get(`/api/tree${query}`, session)).json()).at(-1).state;
    expect([await stateAt(''), await stateAt('?machine=beta')]).toEqual(['closed', 'open']);
    page.send({ type: 'send', path: 'house/door', event: { type: 'close' } });
    expect(await page.first(is('refused'))).toMatchObject({ code: 'MESH_ERR_INSPECT_READ_ONLY' });
  });

  it('is reported as unavailable, and is found again after it is replaced', async () => {
    await using first = await inspectorWorld();
    await using second = await inspectorWorld();
    let beta = first;
    const mesh = { ...sampleMesh(), inspectorOf: async () => beta.inspector.invite() };
    await using alpha = await inspectorWorld({}, { mesh });
    const session = await alpha.join();
    using page = await viewer(alpha.inspector.port, session, '/live?machine=beta');
    page.send({ type: 'resume', cursor: 0 });
    await page.first(is('all'));
    await first.inspector.close();
    await page.closed;
    const { error } = await (await alpha.get('/api/tree?machine=beta', session)).json();
    expect(error).toEqual(errorWith('MESH_ERR_INSPECT_FAILED', /beta.*\/api\/tree/));
    beta = second;
    expect((await alpha.get('/api/tree?machine=beta', session)).status).toBe(200);
  });
});
