import { describe, expect, it } from 'vitest';
import { ticksOf } from '../../../../runtime/dashboard/ui/time-axis.ts';

describe('ticksOf', () => {
  it.each([
    [0.5, ['12:40', '12:50', '13:00']],
    [24, ['18:00', '00:00', '06:00']],
    [168, ['10 Feb', '12 Feb', '14 Feb']],
    [840, ['21 Jan', '31 Jan', '10 Feb']],
  ])('labels round times for the last %d hours', (hours, texts) => {
    const toMs = new Date(2026, 1, 15, 13, 5).getTime();
    expect(ticksOf(toMs - hours * 3_600_000, toMs).map(({ text }) => text)).toEqual(texts);
  });
});
