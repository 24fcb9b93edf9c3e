import { describe, expect, it } from 'vitest';
import { rangeOf, refuseMissing } from '../../../../runtime/mesh/apps/mesh-commands.ts';
import { errorWithDetails } from '../../../support/thrown-code.ts';

const range = (min: number, max = min) => ({ min, max });

describe('rangeOf', () => {
  it.each([
    ['is one for a new app', {}, null, range(1)],
    ['is what a new app is given', { min: 2 }, null, range(2)],
    ['may be up to what a new app is given', { max: 3 }, null, range(1, 3)],
    ['stays as it was scaled', {}, range(2, 6), range(2, 6)],
    ['begins again with one after it was scaled to nothing', {}, range(0), range(1)],
    ['keeps the most where the least is given', { min: 3 }, range(2, 6), range(3, 6)],
    ['raises the most to the least', { min: 9 }, range(2, 6), range(9)],
    ['lowers the least to the most', { max: 1 }, range(2, 6), range(1)],
    ['is what is given', { min: 0, max: 0 }, range(2, 6), range(0)],
  ])('%s', (_, request, last, expected) => {
    expect(rangeOf(request, last)).toEqual(expected);
  });
});

describe('refuseMissing', () => {
  const manifest = { needs: ['A', 'B'], runtime: { command: 'a', args: [], env: { A: '1' } } };

  it('names the variables that are set nowhere', () => {
    const settings = { env: {}, secrets: { C: 'sealed' } };
    expect(() => refuseMissing('shop', manifest, settings)).toThrow(
      errorWithDetails('MESH_ERR_FABRIC_NEEDS', { app: 'shop', missing: ['B'] }),
    );
  });

  it('takes a secret for a variable', () => {
    expect(() => refuseMissing('shop', manifest, { env: {}, secrets: { B: 'x' } })).not.toThrow();
  });
});
