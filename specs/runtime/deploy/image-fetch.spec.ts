import { once } from 'node:events';
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { expect, it, onTestFinished, vi } from 'vitest';
import { inspectImage } from '../../../runtime/deploy/image-fetch.ts';
import { architectureOf } from '../../../runtime/workload/image/support.ts';
import { buildImage } from '../../support/images.ts';
import { needs } from '../../support/needs.ts';
import { scratch } from '../../support/scratch.ts';

/** A download that never ends. */
const SKOPEO = `#!/bin/sh
case "$*" in *" copy "*) exec /bin/cat ;; esac
echo '{ "os": "linux", "architecture": "amd64" }'`;

it('an image download stops with the error that `onProgress` throws', async () => {
  using folder = scratch();
  writeFileSync(folder.file('skopeo'), SKOPEO, { mode: 0o755 });
  vi.stubEnv('PATH', folder.path);
  onTestFinished(() => void vi.unstubAllEnvs());
  const error = new Error('The progress bar is broken.');
  const onProgress = () => {
    throw error;
  };
  const request = { source: 'docker://localhost/a', architecture: 'amd64', folder: folder.path };
  const { copy } = await inspectImage({ onProgress }, request);
  await expect(copy()).rejects.toBe(error);
});

it('an image download suggests `skopeo login` after a rate limit', async () => {
  using folder = scratch();
  const message = 'toomanyrequests: You have reached your unauthenticated pull rate limit.';
  writeFileSync(folder.file('skopeo'), `#!/bin/sh\necho '${message}' >&2; exit 1`, { mode: 0o755 });
  vi.stubEnv('PATH', folder.path);
  onTestFinished(() => void vi.unstubAllEnvs());
  const request = { source: 'docker://localhost/a', architecture: 'amd64', folder: folder.path };
  await expect(inspectImage({}, request)).rejects.toMatchObject({
    code: 'MESH_ERR_IMAGE_FETCH',
    hint: expect.stringContaining('skopeo login'),
  });
});

it(
  'an image download retries a 503 and a 429 for its token, and fetches only the missing layers',
  needs('skopeo'),
  async () => {
    using dir = scratch();
    vi.stubEnv('XDG_CACHE_HOME', dir.file('cache'));
    onTestFinished(() => void vi.unstubAllEnvs());
    for (const tag of ['1', '2']) await buildImage(dir.file(tag), { layers: [{ version: tag }] });
    const blob = (tag, digest) =>
      readFileSync(dir.file(`${tag}/blobs/${digest.replace(':', '/')}`));
    const indexOf = (tag) => JSON.parse(readFileSync(dir.file(`${tag}/index.json`))).manifests[0];
    let [current, failures, sent] = ['1', 1, []];
    let tokens = 0;
    await using registry = createServer(({ url, headers }, response) => {
      if (url.startsWith('/auth'))
        return response.writeHead(tokens++ === 0 ? 429 : 200).end('{"token":"a"}');
      if (headers.authorization === undefined)
        return response
          .writeHead(401, { 'www-authenticate': `Bearer realm="http://${headers.host}/auth"` })
          .end();
      const { digest, mediaType } = indexOf(current);
      const id = url.split('/').at(-1);
      if (url.includes('/manifests/'))
        return response.setHeader('content-type', mediaType).end(blob(current, digest));
      if (id === '') return response.end('{}');
      const layer = JSON.parse(blob(current, digest)).layers.findIndex((one) => one.digest === id);
      if (layer === 1 && failures-- > 0) return response.writeHead(503).end();
      if (layer >= 0) sent.push(layer);
      return response.end(blob(current, id));
    }).listen(0, '127.0.0.1');
    await once(registry, 'listening');
    let count = 0;
    const fetched = async (tag) => {
      [current, sent] = [tag, []];
      const folder = dir.file(`to-${count++}`);
      mkdirSync(folder);
      const source = `docker://127.0.0.1:${registry.address().port}/a`;
      await (await inspectImage({}, { source, architecture: architectureOf(), folder })).copy();
      return {
        layers: [...new Set(sent)].toSorted(),
        index: readFileSync(`${folder}/oci/index.json`, 'utf8'),
      };
    };
    const first = await fetched('1');
    expect([first.layers, failures]).toEqual([[0, 1], -1]);
    expect((await fetched('2')).layers).toEqual([1]);
    expect(await fetched('1')).toEqual({ ...first, layers: [] });
    const cache = dir.file('cache/mycelium-mesh/layers');
    for (const name of readdirSync(cache)) writeFileSync(`${cache}/${name}`, 'damaged');
    expect(await fetched('1')).toEqual(first);
  },
);
