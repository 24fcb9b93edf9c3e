import { describe, expect, it } from 'vitest';
import {
  FIRST_ROOTS,
  OVERLAP_MS_MIN,
  replaced,
  rootListOf,
  rootSchema,
  rootsAt,
} from '../../../machines/coordinator/roots.ts';

const MINUTE_MS = 60_000;
const HOUR = { overlapMs: 60 * MINUTE_MS };
const REVOKING = { overlapMs: OVERLAP_MS_MIN, revoked: ['shop-1'] };
const FIRST = { roots: FIRST_ROOTS };
const idsAt = ({ roots }, minute: number) => rootsAt(roots, minute * MINUTE_MS).map(({ id }) => id);

describe('replaced', () => {
  it('trusts the new root before it starts issuing, and the old root after it stops', () => {
    const after = replaced(FIRST, { id: 'a' }, HOUR, 0);
    expect([0, 29, 30, 59, 60].map((minute) => idsAt(after, minute))).toEqual([
      ['', 'a'],
      ['', 'a'],
      ['a', ''],
      ['a', ''],
      ['a'],
    ]);
  });

  it('drops a root that has not started issuing', () => {
    const after = replaced(replaced(FIRST, { id: 'a' }, HOUR, 0), { id: 'b' }, REVOKING, MINUTE_MS);
    expect([1, 3, 5].map((minute) => idsAt(after, minute))).toEqual([['', 'b'], ['b', ''], ['b']]);
  });

  it('expires every earlier root within the overlap of a revocation', () => {
    const slow = replaced(FIRST, { id: 'a' }, HOUR, 0);
    const after = replaced(slow, { id: 'b' }, REVOKING, 40 * MINUTE_MS);
    expect([40, 44].map((minute) => idsAt(after, minute))).toEqual([['a', '', 'b'], ['b']]);
  });

  it('does not let a slow replacement delay a revocation', () => {
    const after = replaced(replaced(FIRST, { id: 'a' }, REVOKING, 0), { id: 'b' }, HOUR, MINUTE_MS);
    expect(idsAt(after, 5)).toEqual(['b']);
    expect(after.revoked).toEqual(['shop-1']);
  });

  it('keeps the earlier expiry of an older root, and drops an expired root', () => {
    const first = replaced(FIRST, { id: 'a' }, HOUR, 0);
    const after = replaced(first, { id: 'b' }, HOUR, 40 * MINUTE_MS);
    expect([60, 99].map((minute) => idsAt(after, minute))).toEqual([
      ['a', 'b'],
      ['b', 'a'],
    ]);
    expect(replaced(first, { id: 'b' }, HOUR, 60 * MINUTE_MS).roots).toHaveLength(2);
  });

  it('remembers the latest 512 revocations', () => {
    const revoked = Array.from({ length: 512 }, (_, at) => `old-${at}`);
    const after = replaced({ ...FIRST, revoked }, { id: 'a' }, REVOKING, 0);
    expect(after.revoked).toEqual([...revoked.slice(1), 'shop-1']);
  });

  it('returns a root list that is valid in a manifest after any number of replacements', () => {
    let state = FIRST;
    for (let day = 0; day < 20; day++) {
      const year = { overlapMs: 1_000 * MINUTE_MS };
      state = replaced(state, { id: day.toString(16) }, year, day * 600 * MINUTE_MS);
      expect(rootListOf(rootSchema).safeParse(state.roots).error).toBeUndefined();
    }
  });
});
