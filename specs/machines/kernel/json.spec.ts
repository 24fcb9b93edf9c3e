import { describe, expect, it } from 'vitest';
import { isShallow } from '../../../machines/kernel/json.ts';

describe('isShallow', () => {
  it('accepts exactly 250 levels', () => {
    const nested = (levels: number, leaf: string) =>
      JSON.parse('['.repeat(levels) + leaf + ']'.repeat(levels));
    const values = [nested(250, 'null'), nested(250, '"a"'), nested(250, '{"a":1}')];
    expect(values.map(isShallow)).toEqual([true, true, false]);
  });
});
