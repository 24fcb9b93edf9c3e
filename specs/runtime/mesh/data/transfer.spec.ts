/** @module-tag slow */
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { createServer, get } from 'node:http';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { fetchFolder, sendFolder } from '../../../../runtime/mesh/data/transfer.ts';
import { homePaths } from '../../../../runtime/system/home.ts';
import { put, scratch } from '../../../support/scratch.ts';
import { errorWith } from '../../../support/thrown-code.ts';
import { until } from '../../../support/until.ts';

/** Fetches from a machine `beta` that answers so. */
async function fetchFrom(respond, to: string): Promise<void> {
  await using server = createServer((_, response) => void respond(response));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${server.address().port}`;
  const call = async () => (await once(get(url, { agent: false }), 'response'))[0];
  const { signal } = new AbortController();
  await fetchFolder({ servers: { links: { call } } }, { server: 'beta', path: '/' }, to, signal);
}

describe('fetchFolder', () => {
  it('waits for a checksum that arrives after all files', async () => {
    using folder = scratch();
    put(folder.path, { 'from/orders': 'one' });
    const orders = () =>
      existsSync(folder.file('to/orders')) && readFileSync(folder.file('to/orders'), 'utf8');
    const late = (response) => {
      const end = response.end.bind(response);
      // A tar that ends with its archive has done so before another program has started and ended.
      response.end = () =>
        void until(() => orders() === 'one')
          .then(() => execa(process.execPath, ['-e', '']))
          .then(() => end());
      return sendFolder(homePaths(folder.file('home')), folder.file('from'), response);
    };
    await fetchFrom(late, folder.file('to'));
    expect(orders()).toBe('one');
  });

  it('names the server whose response is truncated', async () => {
    using folder = scratch();
    const cut = (response) => response.write('\0', () => response.socket.end());
    await expect(fetchFrom(cut, folder.file('to'))).rejects.toThrow(
      errorWith('MESH_ERR_MACHINE_SILENT', 'beta'),
    );
  });
});
