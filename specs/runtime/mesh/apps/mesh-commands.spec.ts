import { describe, expect, it } from 'vitest';
import { refuseMissing } from '../../../../runtime/mesh/apps/publish.ts';
import { rangeOf } from '../../../../runtime/mesh/apps/run-app.ts';
import { errorWithDetails } from '../../../support/thrown-code.ts';

const range = (min: number, max = min) => ({ min, max });

describe('rangeOf', () => {
  it.each([
    ['defaults to one instance for a new app', {}, null, range(1)],
    ['uses min as both limits for a new app', { min: 2 }, null, range(2)],
    ['ranges from 1 to max for a new app', { max: 3 }, null, range(1, 3)],
    ['preserves the current range by default', {}, range(2, 6), range(2, 6)],
    ['returns to one instance after a scale to zero', {}, range(0), range(1)],
    ['preserves max if only min is set', { min: 3 }, range(2, 6), range(3, 6)],
    ['raises max to a larger min', { min: 9 }, range(2, 6), range(9)],
    ['lowers min to a smaller max', { max: 1 }, range(2, 6), range(1)],
    ['uses an explicit min and max', { min: 0, max: 0 }, range(2, 6), range(0)],
  ])('%s', (_, request, last, expected) => {
    expect(rangeOf(request, last)).toEqual(expected);
  });
});

describe('refuseMissing', () => {
  const manifest = { needs: ['A', 'B'], runtime: { command: 'a', args: [], env: { A: '1' } } };

  it('names the required variables that are not set', () => {
    const settings = { env: {}, secrets: { C: 'sealed' } };
    expect(() => refuseMissing('shop', manifest, settings)).toThrow(
      errorWithDetails('MESH_ERR_FABRIC_NEEDS', { app: 'shop', missing: ['B'] }),
    );
  });

  it('accepts a secret as a required variable', () => {
    expect(() => refuseMissing('shop', manifest, { env: {}, secrets: { B: 'x' } })).not.toThrow();
  });
});
