/** Recordings at the port of the inspector. */
import { request as httpRequest } from 'node:http';
import { describe, expect, it } from 'vitest';
import { startReplay } from '../../../runtime/library/inspector/inspector.ts';
import { RECORDING_BYTES_MAX } from '../../../runtime/library/inspector/recording/bounds.ts';
import { Recordings } from '../../../runtime/library/inspector/server/recordings.ts';
import {
  inspectorWorld,
  is,
  plainPage,
  recordingOf,
  viewer,
} from '../../support/inspector/inspector-world.ts';
import { bearer, sessionOf } from '../../support/inspector/session.ts';
import '../../../runtime/dashboard/register.ts';

describe('a recording that is uploaded to the inspector', () => {
  it('is shown beside the live tree, and can be replayed', async () => {
    await using at = await inspectorWorld();
    const session = await at.join();
    const response = await at.post('/api/recordings', session, await recordingOf(at.tree));
    expect(response.status).toBe(201);
    const { id, recording } = (await response.json()) as { id: string; recording: unknown };
    expect(recording).toMatchObject({ title: 'house', firstSeq: 1, lastSeq: 1, end: 'asked' });
    using page = await viewer(at.inspector.port, session, `/live?recording=${id}`);
    page.send({ type: 'resume', cursor: 0 });
    page.send({ type: 'watch', path: 'house/door' });
    expect(await page.first(is('all'))).toMatchObject({
      canSend: false,
      recording: { lastSeq: 1 },
    });
    expect((await page.first(is('details'))).details).toMatchObject({
      active: ['open'],
      steps: [{ taken: ['closed|open|0'] }],
    });
    page.send({ type: 'at', seq: 0 });
    expect(await page.first(is('delta'))).toMatchObject({ at: 1, log: [] });
    page.send({ type: 'follow', view: 'mesh' });
    expect(await page.first(is('view'))).toMatchObject({ body: { available: false } });
    page.send({ type: 'send', path: 'house/door', event: { type: 'open' } });
    expect((await page.first(is('refused'))).code).toBe('MESH_ERR_INSPECT_READ_ONLY');
    const chart = await at.get(`/api/machines/door?recording=${id}`, session);
    expect(await chart.json()).toMatchObject({ chart: { name: 'door' } });
    expect((await at.get('/api/machines/door?recording=none', session)).status).toBe(404);
  });

  it('is refused if it is invalid, or if the client may not make changes', async () => {
    await using at = await inspectorWorld();
    const session = await at.join();
    const refusals = [
      await at.post('/api/recordings', session, 'no recording'),
      await at.post('/api/recordings', 'guessed', ''),
      await at.post('/api/recordings', session, '', { origin: 'http://evil.example' }),
    ];
    expect(refusals.map(({ status }) => status)).toEqual([400, 401, 403]);
    const unannounced = await fetch(`${at.base}/api/recordings`, {
      method: 'POST',
      headers: bearer(session),
      body: new Blob(['x']).stream(),
      duplex: 'half',
    });
    const { promise, resolve } = Promise.withResolvers<number | undefined>();
    const tooLong = httpRequest(`${at.base}/api/recordings`, {
      method: 'POST',
      headers: { ...bearer(session), 'content-length': RECORDING_BYTES_MAX + 1 },
    });
    tooLong.once('response', ({ statusCode }) => resolve(statusCode));
    tooLong.flushHeaders();
    expect(await promise).toBe(400);
    tooLong.destroy();
    for (const response of [refusals[0], unannounced])
      expect(await response?.json()).toMatchObject({
        error: { code: 'MESH_ERR_INSPECT_RECORDING' },
      });
  });
});

describe('Recordings', () => {
  it('reads one recording at a time', async () => {
    const recordings = new Recordings();
    const { promise, resolve } = Promise.withResolvers<string>();
    const first = recordings.open(() => promise);
    await expect(recordings.open(async () => '')).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_BUSY',
    });
    resolve('no recording');
    await expect(first).rejects.toMatchObject({ code: 'MESH_ERR_INSPECT_RECORDING' });
    await expect(recordings.open(async () => '')).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_RECORDING',
    });
  });
});

describe('startReplay', () => {
  it('serves only a recording, also over REST, and refuses an invalid one', async () => {
    await using at = await inspectorWorld();
    const text = await recordingOf(at.tree);
    await using page = await plainPage();
    const replay = await startReplay(text, { pageDir: page.folder });
    try {
      const session = await sessionOf(replay.invite());
      const tree = await fetch(`http://127.0.0.1:${replay.port}/api/tree`, {
        headers: bearer(session),
      });
      expect(await tree.json()).toMatchObject([
        { path: 'house' },
        { path: 'house/door', state: 'open' },
      ]);
      using live = await viewer(replay.port, session);
      live.send({ type: 'resume', cursor: 0 });
      expect(await live.first(is('all'))).toMatchObject({ title: 'house', recording: {} });
    } finally {
      await replay.close();
    }
    await expect(startReplay('no recording', { pageDir: page.folder })).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_RECORDING',
    });
  });
});
