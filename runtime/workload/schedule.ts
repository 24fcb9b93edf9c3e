/** A cron job's schedule: the five fields of crontab(5) and a time zone. */
import { Cron } from 'croner';
import { trimmed } from '../system/saved-text.ts';

export interface Schedule {
  readonly schedule: string;
  /** An IANA time zone. Default, also if empty: UTC. */
  readonly timeZone?: string;
}

/** Returns a manifest's schedule, or null if the app is not a cron job. */
export const scheduleOf = ({ schedule, timeZone }: Partial<Schedule>): Schedule | null =>
  schedule === undefined ? null : { schedule, ...(timeZone && { timeZone }) };

const zoneOf = ({ timeZone = '' }: Schedule): string => trimmed(timeZone) || 'UTC';
/** Splits the schedule into fields, ignoring a trailing comment. */
const fieldsOf = ({ schedule }: Schedule): string[] =>
  trimmed(schedule.replace(/\s#.*/, '')).split(/\s+/);

/** Writes `2-14/6` as `2,8,14`. For cron these are fixed times, but croner takes any step for a wildcard. */
const withoutRangeSteps = (field: string): string =>
  field.replaceAll(/\b(\d\d?)-(\d\d?)\/([1-9]\d?)\b/g, (range, from, to, step) => {
    const length = Math.floor((to - from) / step) + 1;
    return Array.from({ length }, (_, index) => Number(from) + index * step).join() || range;
  });

function cronOf(schedule: Schedule): Cron {
  const fields = fieldsOf(schedule);
  // As in cron, either day field may match, unless one starts with a star. Then both must match.
  const domAndDow = [fields[2], fields[4]].some((field) => field?.startsWith('*'));
  const timezone = zoneOf(schedule);
  const pattern = fields.map((field, index) => (index < 2 ? withoutRangeSteps(field) : field));
  return new Cron(pattern.join(' '), {
    timezone,
    domAndDow,
    // As in cron, each of the times in `30 2,14 * * *` runs once on a day when the clocks change.
    fixedTimeRule: 'no-wildcard',
    mode: '5-part',
    paused: true,
  });
}

/** Returns the first run time after `afterMs`, or null if there is none. */
export const nextRunMs = (schedule: Schedule, afterMs: number): number | null =>
  cronOf(schedule).nextRun(new Date(afterMs))?.getTime() ?? null;

/**
 * Returns the problem as a phrase that follows "the schedule", or undefined if the schedule is
 * valid.
 */
export function scheduleProblem(schedule: Schedule): string | undefined {
  const zone = zoneOf(schedule);
  if (!isTimeZone(zone))
    return `has the unknown time zone "${zone}": use a name such as Europe/Berlin or America/New_York`;
  const fields = fieldsOf(schedule);
  const wrong = (found: string): string =>
    `is not a five-field cron expression (minute, hour, day, month, weekday): ${found}`;
  const [first = ''] = fields;
  if (/^\w*TZ=/.test(first)) return wrong('the time zone is a separate setting');
  // croner treats any pattern with a colon as a single point in time.
  const isDate = /^\d{4}-\d\d-\d\d$|^\d{4}-\d\d-\d\dT/.test(first);
  if (!isDate && fields.some((field) => field.includes(':'))) return wrong('it has a colon');
  if (!isDate && !first.startsWith('@') && fields.length !== 5)
    return wrong(`it has ${first === '' ? 'none' : fields.length}`);
  try {
    return nextRunMs(schedule, 0) === null ? 'never matches a date' : undefined;
  } catch (error) {
    return wrong((error as Error).message.replaceAll(/^Cron\w+: |\.$/g, ''));
  }
}

function isTimeZone(timeZone: string): boolean {
  try {
    return new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone !== '';
  } catch {
    return false;
  }
}
