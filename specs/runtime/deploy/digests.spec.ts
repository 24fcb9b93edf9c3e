import { describe, expect, it } from 'vitest';
import { expandDigest } from '../../../runtime/deploy/digests.ts';
import { errorWith } from '../../support/thrown-code.ts';

const [first, second, other] = ['abcd1', 'abcd2', 'ef'].map((start) => start.padEnd(64, '0'));
const known = [first, second, other] as string[];

describe('expandDigest', () => {
  it('expands a unique prefix, and returns a full digest unchanged', async () => {
    expect(await expandDigest('abcd2', known)).toBe(second);
    expect(await expandDigest('0'.repeat(64), known)).toBe('0'.repeat(64));
    expect(await expandDigest('ffff', known)).toBeUndefined();
  });

  it('lists the candidates for an ambiguous prefix', async () => {
    await expect(
      expandDigest('abcd', known, (digest) => `(${digest.slice(4, 5)})`),
    ).rejects.toThrow(errorWith('MESH_ERR_CLI_USAGE', `${first} (1), ${second} (2)`));
  });
});
