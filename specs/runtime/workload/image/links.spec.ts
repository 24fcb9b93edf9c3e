import { writeFileSync } from 'node:fs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { outwardOf, resolveLinks } from '../../../../runtime/workload/image/links.ts';
import { scratch } from '../../../support/scratch.ts';

it('resolveLinks uses 127.0.0.1 if iptables does not work, and refuses only port conflicts', async () => {
  using folder = scratch();
  writeFileSync(folder.file('iptables-restore'), '#!/bin/sh\nexit 1', { mode: 0o755 });
  vi.stubEnv('PATH', `${folder.path}:${process.env.PATH}`);
  onTestFinished(() => void vi.unstubAllEnvs());
  const resolved = (links) => resolveLinks('web', { port: 80, image: { links } }, async () => 7001);
  const image = await resolved({ 'db:5432': 'db', 'alias:5432': 'db' });
  expect(image.hosts).toEqual({ db: '127.0.0.1', alias: '127.0.0.1' });
  expect(outwardOf({ env: {} }, image)).toEqual({ outward: ['5432:7001'] });
  for (const links of [{ 'a:80': 'a' }, { 'a:81': 'a', 'b:81': 'b' }])
    await expect(resolved(links)).rejects.toMatchObject({ code: 'MESH_ERR_IMAGE_UNSUPPORTED' });
});
