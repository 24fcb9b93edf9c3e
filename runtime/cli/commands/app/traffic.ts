import type { Period, Traffic } from '../../../dashboard/ui/views.types.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import { RETENTION_MS } from '../../../mesh/usage/usage-control.ts';
import type { Run } from '../../command.ts';
import { milliseconds } from '../../../library/commands/option-values.ts';
import { noteUnreachable } from '../../output/all-servers.ts';
import { byteCount, counted } from '../../../library/commands/output/format.ts';
import { table } from '../../../library/commands/output/table.ts';

const DAY_MS = 86_400_000;
const HOUR_MS = 3_600_000;

/** Sums an app's traffic across all servers: hourly for periods of up to a day, otherwise daily. */
export const run: Run = async (invocation) => {
  const { args, home, out } = invocation;
  const sinceMs = milliseconds(invocation, 'since', RETENTION_MS) ?? DAY_MS;
  const startsMs = periodStarts(Date.now(), Math.round(sinceMs));
  const traffic = await connectControl(home).traffic({ app: args['app'] ?? '', startsMs });
  out.data(traffic, () => formatTraffic(traffic, sinceMs > DAY_MS));
  noteUnreachable(out, traffic.silent);
  if (!traffic.countsVisits)
    out.note('The access log is disabled, so visitors and page views are not counted.');
};

/**
 * Returns the start of each period in the local time zone. The first period is a partial hour or
 * day.
 */
function periodStarts(nowMs: number, sinceMs: number): number[] {
  const startsMs = [];
  for (let atMs = nowMs - sinceMs; atMs <= nowMs;) {
    startsMs.push(atMs);
    const at = new Date(atMs);
    const intoHourMs = (at.getMinutes() * 60 + at.getSeconds()) * 1_000 + at.getMilliseconds();
    atMs = sinceMs > DAY_MS ? at.setHours(24, 0, 0, 0) : atMs - intoHourMs + HOUR_MS;
  }
  return startsMs;
}

/** Formats as `2026-03-01 14:00` in local time. */
const formatTime = (atMs: number): string =>
  new Date(atMs - new Date(atMs).getTimezoneOffset() * 60_000)
    .toISOString()
    .slice(0, 16)
    .replace('T', ' ');

const figuresOf = (period: Period): (string | number)[] => [
  period.visitors,
  period.pages,
  period.requests,
  period.clientErrors,
  period.errors,
  period.p95Ms === null ? '-' : `${Number(period.p95Ms.toPrecision(2))}ms`,
  period.cpuPercent === null ? '-' : `${period.cpuPercent.toFixed(1)}%`,
  period.memoryBytes === null ? '-' : byteCount(period.memoryBytes),
  period.restarts,
];

function formatTraffic({ app, total, periods }: Traffic, isDaily: boolean): string {
  const { fromMs, visitors, pages, errors, requests, bytesOut } = total;
  const head =
    `${app} since ${formatTime(fromMs)}: ${counted(visitors, 'visitor')}, ${counted(pages, 'page')}, ` +
    `${counted(errors, 'error')} in ${counted(requests, 'request')}, ${byteCount(bytesOut)} sent`;
  // Skip the periods before the first measurement: they are unknown, not idle.
  const first = periods.findIndex((one) => one.measuredMs + one.requests > 0);
  const rows = periods
    .slice(first)
    .map((one) => [formatTime(one.fromMs).slice(0, isDaily ? 10 : 16), ...figuresOf(one)]);
  const columns = [
    'visitors',
    'pages',
    'requests',
    '4xx',
    '5xx',
    'p95',
    'cpu',
    'memory',
    'restarts',
  ];
  return `${head}\n\n${table([isDaily ? 'day' : 'hour', ...columns], rows)}`;
}
