import { describe, expect, it } from 'vitest';
import { wholeDigest } from '../../../runtime/deploy/digests.ts';
import { errorWith } from '../../support/thrown-code.ts';

const [first, second, other] = ['abcd1', 'abcd2', 'ef'].map((start) => start.padEnd(64, '0'));
const known = [first, second, other] as string[];

describe('wholeDigest', () => {
  it('finds the only one that begins so, and leaves a whole one as it is', async () => {
    expect(await wholeDigest('abcd2', known)).toBe(second);
    expect(await wholeDigest('0'.repeat(64), known)).toBe('0'.repeat(64));
    expect(await wholeDigest('ffff', known)).toBeUndefined();
  });

  it('lists the candidates where there are several', async () => {
    await expect(wholeDigest('abcd', known, (digest) => `(${digest.slice(4, 5)})`)).rejects.toThrow(
      errorWith('MESH_ERR_CLI_USAGE', `${first} (1), ${second} (2)`),
    );
  });
});
