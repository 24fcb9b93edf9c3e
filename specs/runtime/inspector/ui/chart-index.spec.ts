import { pathOf } from '../../../../runtime/charts/geometry.ts';
import { describe, expect, it } from 'vitest';
import { labelParts } from '../../../../runtime/inspector/ui/chart-index.ts';

describe('labelParts', () => {
  it.each([
    ['heat', 'heat', ''],
    ['heat [hasWater]', 'heat', ' [hasWater]'],
    ['always [and(a, not(b))]', 'always', ' [and(a, not(b))]'],
  ])('parts %j', (text, event, guard) => {
    expect(labelParts(text)).toEqual({ event, guard });
  });
});

describe('pathOf', () => {
  it('rounds its corners, and a short leg by half of it', () => {
    const points = [
      { x: 0, y: 0 },
      { x: 100, y: 0 },
      { x: 100, y: 4 },
    ];
    expect(pathOf(points)).toBe('M0 0L95 0Q100 0 100 2L100 4');
    expect(pathOf([])).toBe('');
  });
});
