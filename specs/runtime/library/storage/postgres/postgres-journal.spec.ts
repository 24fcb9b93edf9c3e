import { inspect } from 'node:util';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { postgresJournal, startTree } from '../../../../../runtime/index.ts';
import { shopOf } from '../../../../support/keyed/shop.ts';
import { scratch } from '../../../../support/scratch.ts';
import { errorWith } from '../../../../support/thrown-code.ts';

const url = 'postgres://shop:hunter2@db.invalid/shop';

describe('postgresJournal', () => {
  afterEach(() => void vi.unstubAllEnvs());

  it('takes its name from MESH_SLOT', () => {
    vi.stubEnv('MESH_SLOT', 'shop/node-1/0');
    expect(postgresJournal({ url })).toMatchObject({ name: 'shop/node-1/0', leaseMs: 10_000 });
  });

  it.each([
    { url: undefined },
    { url: 'postgres://' },
    { schema: 'a"b' },
    { leaseMs: 10 },
    { name: '' },
    { owns: 'no' },
    { lease: 1000 },
  ])('rejects %o, and names the option', (wrong) => {
    expect(() => postgresJournal({ url, ...wrong })).toThrow(
      errorWith('MESH_ERR_CLUSTER_SETUP', Object.keys(wrong)[0]),
    );
  });

  it.each([
    ['postgress://shop:hunter2@/shop', 'MESH_ERR_CLUSTER_SETUP'],
    ['postgres://shop:hunter2@[/shop', 'MESH_ERR_CLUSTER_UNAVAILABLE'],
    ['postgres://shop:hunter2@/shop', 'MESH_ERR_CLUSTER_UNAVAILABLE'],
  ])('keeps the password out of the error for %s', async (start, code) => {
    using empty = scratch();
    const journal = `${start}?host=${empty.path}`;
    const error = await startTree(shopOf(), { journal }).catch((thrown) => thrown);
    expect(error.code).toBe(code);
    expect(inspect(error, { depth: 9 })).not.toContain('hunter2');
  });
});
