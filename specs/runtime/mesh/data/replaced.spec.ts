import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { EXIT } from '../../../../runtime/cli/exit-code.ts';
import { AppData } from '../../../../runtime/mesh/data/app-data.ts';
import {
  listReplaced,
  recordReplaced,
  removeReplaced,
} from '../../../../runtime/workload/data/replaced.ts';
import { appWorld } from '../../../support/apps/app-world.ts';
import { put, scratch } from '../../../support/scratch.ts';

describe('replaced data', () => {
  it('can be restored until it is deleted', { tags: ['slow'] }, async () => {
    await using world = await appWorld();
    const mesh = world.mesh().control;
    await world.deploy('hello', {
      'mesh.json': '{ "data": true, "health": { "stableMs": 0 } }',
      'server.js':
        "require('http').createServer((q, r) => r.end()).listen(process.env.PORT, '127.0.0.1');",
    });
    const run = async (...args) => (await world.run('data', ...args)).exitCode;
    const volume = world.file('.mesh/data/hello');
    const replaced = async () => (await mesh.describeData('hello')).replaced;
    writeFileSync(`${volume}/orders`, 'first');
    mkdirSync(world.file('dump'));
    const pack = () => execFileSync('tar', ['-czf', 'a.tgz', 'dump'], { cwd: world.file('.') });
    pack();
    expect(await run('import', 'hello', 'a.tgz')).toBe(EXIT.failed);
    writeFileSync(world.file('dump/orders'), 'second');
    pack();
    expect(await run('import', 'hello', 'a.tgz')).toBe(0);
    expect(readFileSync(`${volume}/orders`, 'utf8')).toBe('second');
    await mesh.stopApp('hello');
    expect(await run('import', 'hello', 'a.tgz', '--force')).toBe(0);
    expect(readdirSync(volume)).toEqual(['dump']);

    const [, oldest] = await replaced();
    expect(await run('undo', 'hello', '--id', oldest.id)).toBe(0);
    expect(readFileSync(`${volume}/orders`, 'utf8')).toBe('first');
    expect(await replaced()).toHaveLength(2);
    expect(await run('prune', 'hello')).toBe(0);
    expect(readdirSync(world.file('.mesh/data'))).toEqual(['hello']);
    // The data can be deleted while an undo waits for the app to stop.
    await expect(
      mesh.importData({ app: 'hello', id: oldest.id, step: 'swap' }),
    ).rejects.toMatchObject({ code: 'MESH_ERR_DATA_COPY' });
    expect(readdirSync(world.file('.mesh/data'))).toEqual(['hello']);
  });

  const id = 'a'.repeat(16);

  it('cannot be swapped in once its removal has begun', async () => {
    using dir = scratch();
    put(dir.path, { [`.import-${id}/orders`]: 'old' });
    const removal = removeReplaced(dir.path, id);
    expect(readdirSync(dir.path)).not.toContain(`.import-${id}`);
    await removal;
    expect(readdirSync(dir.path)).toEqual([]);
  });

  it.each([
    ['first', `.import-${id}`, ['old', 'new']],
    ['second', 'shop', ['new', 'old']],
  ])('is recovered if the mesh was killed after the %s rename', async (_, place, expected) => {
    using dir = scratch();
    const data = dir.file('data');
    put(data, { [`.import-${id}-last/orders`]: 'old', [`${place}/orders`]: 'new' });
    await recordReplaced(data, id, 'shop', 0);
    const paths = { home: dir.path, data, instances: dir.file('instances') };
    await new AppData({ paths, fabric: { dataHomes: async () => [] } }).open();
    const read = (name) => readFileSync(`${data}/${name}/orders`, 'utf8');
    expect(['shop', `.import-${id}`].map(read)).toEqual(expected);
  });

  it('expires after seven days', async () => {
    using dir = scratch();
    const ids = ['a', 'b'].map((digit) => digit.repeat(16));
    for (const [atMs, id] of ids.entries()) {
      mkdirSync(dir.file(`.import-${id}`));
      await recordReplaced(dir.path, id, 'shop', atMs);
    }
    const logged = [];
    await new AppData({
      paths: { data: dir.path },
      clock: { now: () => 7 * 86_400_000 },
      logger: (entry) => logged.push(entry),
    }).expire();
    expect(listReplaced(dir.path)).toMatchObject([{ id: ids[1] }]);
    expect(readdirSync(dir.path)).toHaveLength(2);
    expect(logged).toHaveLength(1);
  });
});
