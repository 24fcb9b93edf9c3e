import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { scheduleProblem, nextRunMs } from '../../../runtime/workload/schedule.ts';

const at = (text: string): number => Date.parse(text);

describe('nextRunMs', () => {
  it.each([
    ['30 3 * * *', 'UTC', '2026-01-01T04:00:00Z', '2026-01-02T03:30:00Z'],
    ['30 3 * * *', 'Europe/Berlin', '2026-07-01T04:00:00Z', '2026-07-02T01:30:00Z'],
    // The clocks go from 02:00 to 03:00 on 29 March, and back from 03:00 to 02:00 on 25 October.
    ['30 2,14 * * *', 'Europe/Berlin', '2026-03-29T00:00:00Z', '2026-03-29T01:00:00Z'],
    ['30 2,14 * * *', 'Europe/Berlin', '2026-10-25T00:30:00Z', '2026-10-25T13:30:00Z'],
    ['30 1-2 * * *', 'Europe/Berlin', '2026-10-25T00:30:00Z', '2026-10-26T00:30:00Z'],
    ['30 2,14 * * *', 'Europe/Berlin', '2026-10-25T01:10:00Z', '2026-10-25T13:30:00Z'],
    ['30 2-20/6 * * *', 'Europe/Berlin', '2026-10-25T00:30:00Z', '2026-10-25T07:30:00Z'],
    ['30 * * * *', 'Europe/Berlin', '2026-10-25T00:30:00Z', '2026-10-25T01:30:00Z'],
    ['0 0 29 2 *', 'UTC', '2026-01-01T00:00:00Z', '2028-02-29T00:00:00Z'],
    ['*/15 8-9 * * 1-5', 'UTC', '2026-01-02T09:45:00Z', '2026-01-05T08:00:00Z'],
    ['0 9 */1 * 1', 'UTC', '2026-01-01T00:00:00Z', '2026-01-05T09:00:00Z'],
    ['0 9 */2 * 1', 'UTC', '2026-01-06T00:00:00Z', '2026-01-19T09:00:00Z'],
    ['0 9 1 * */7', 'UTC', '2026-01-01T00:00:00Z', '2026-02-01T09:00:00Z'],
    ['0 9 2 * 1', 'UTC', '2026-01-01T00:00:00Z', '2026-01-02T09:00:00Z'],
    ['0 9 2 * 1', 'UTC', '2026-01-03T00:00:00Z', '2026-01-05T09:00:00Z'],
    [
      '\uFEFF0\t9 * * * # daily\r\n',
      'Europe/Berlin ',
      '2026-01-01T00:00:00Z',
      '2026-01-01T08:00:00Z',
    ],
  ])('finds the next run of %j in %j', (schedule, timeZone, after, expected) => {
    expect(nextRunMs({ schedule, timeZone }, at(after))).toBe(at(expected));
  });

  it("treats an empty time zone as UTC, whatever the server's time zone is", () => {
    vi.stubEnv('TZ', 'Asia/Tokyo');
    onTestFinished(() => void vi.unstubAllEnvs());
    expect(nextRunMs({ schedule: '0 9 * * *', timeZone: '' }, 1)).toBe(9 * 3_600_000);
  });
});

describe('scheduleProblem', () => {
  it.each([
    ['* * * *', 'UTC', 'five-field'],
    ['* * * * * *', 'UTC', 'five-field'],
    ['61 * * * *', 'UTC', 'five-field'],
    ['0 9:30 * * *', 'UTC', 'colon'],
    ['CRON_TZ=CET 0 9 * * *', 'UTC', 'separate setting'],
    ['0 0 30 2 */2', 'UTC', 'never matches'],
    ['0 0 30 2 *', 'UTC', 'never matches'],
    ['0 0 * * *', 'Mars/Base', 'time zone'],
  ])('refuses %s in %s', (schedule, timeZone, message) => {
    expect(scheduleProblem({ schedule, timeZone })).toContain(message);
  });

  it('accepts a valid schedule', () => {
    expect(scheduleProblem({ schedule: '0 0 * * *' })).toBeUndefined();
  });
});
