import { expect, it } from 'vitest';
import { Ring } from '../../../../../runtime/library/inspector/recorder/ring.ts';

it('Ring returns the newest items at every fill level', () => {
  const ring = new Ring(4);
  const kept = [];
  for (let item = 0; item < 10; item++) {
    for (let count = 0; count < 7; count++)
      expect(ring.newest(count)).toEqual(kept.slice(Math.max(0, kept.length - count)));
    ring.push(item);
    if (kept.push(item) > 4) kept.shift();
  }
});
