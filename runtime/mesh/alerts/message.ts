/**
 * Formats alert messages: a few short lines that are readable on a phone, and the same content as
 * structured data.
 */
import { counted, formatMinute } from '../../../machines/kernel/quantities.ts';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import { rankOf, type Alert, type TroubleKind } from './incidents.ts';

/** One incident, as sent to plain JSON webhooks. */
interface AlertItem {
  /** The same ID is used when the incident starts and when it is resolved. */
  readonly id: string;
  readonly kind: TroubleKind;
  readonly state: 'failing' | 'ended';
  readonly app: string | null;
  readonly text: string;
  /** The suggested next command, or null if the incident is resolved. */
  readonly command: string | null;
  /** When the incident began (RFC 3339). */
  readonly since: string;
  readonly ended: string | null;
}

export interface Message {
  /** The server that sends the message. */
  readonly server: string;
  /** Short enough for one line on a phone. */
  readonly title: string;
  readonly lines: readonly string[];
  /** True if nothing in the message needs attention. */
  readonly isGood: boolean;
  /** True for a test message. */
  readonly isTest: boolean;
  readonly items: readonly AlertItem[];
}

/** Longer lines are truncated. The suggested command shows the details. */
const LINE_CHARS_MAX = 400;
const TITLE_CHARS_MAX = 80;
/** An alert older than this includes its start time. */
const LATE_MS = 120_000;

const truncate = (text: string, max: number): string =>
  text.length <= max ? text : `${text.slice(0, max - 1).trimEnd()}…`;

/** Reduces untrusted text to one line without control characters. */
export const oneLine = (text: string, max = LINE_CHARS_MAX): string =>
  truncate(plainText(text.replace(/\s+/g, ' ').trim()), max);

const UNITS: readonly (readonly [string, number])[] = [
  ['day', 86_400_000],
  ['hour', 3_600_000],
  ['minute', 60_000],
  ['second', 1_000],
];

/**
 * Formats a duration, such as `3 hours`, in the largest unit that fits at least twice, or else in
 * seconds.
 */
export function formatDuration(ms: number): string {
  const [unit, unitMs] = UNITS.find(([, one]) => ms >= 2 * one) ?? ['second', 1_000];
  return counted(Math.max(1, Math.round(ms / unitMs)), unit);
}

const timeOf = (ms: number): string => new Date(ms).toISOString();
const clockTime = (ms: number): string => formatMinute(timeOf(ms));

const sentence = (text: string): string => (/[.!?…]$/.test(text) ? text : `${text}.`);

/**
 * Formats one alert. Long text is truncated, but the closing punctuation and the command are always
 * kept.
 */
function lineOf({ incident, what }: Alert, nowMs: number): string {
  const { text, command, sinceMs, endedMs, end } = incident;
  if (what === 'ended')
    return sentence(
      `${oneLine(end ?? '').replace(/\.$/, '')}, after ${formatDuration((endedMs ?? nowMs) - sinceMs)}`,
    );
  const summary = sentence(oneLine(text));
  if (incident.kind === 'deployed') return summary;
  if (what === 'both')
    return `${summary} This began at ${clockTime(sinceMs)} and lasted ${formatDuration((endedMs ?? nowMs) - sinceMs)}. ${sentence(oneLine(end ?? ''))}`;
  const since = nowMs - sinceMs > LATE_MS ? ` Since ${clockTime(sinceMs)}.` : '';
  return `${summary}${since} See: ${command}`;
}

const isGood = ({ incident, what }: Alert): boolean =>
  what !== 'begun' || incident.kind === 'deployed';

const itemOf = ({ incident, what }: Alert): AlertItem => {
  const { id, kind, app, text, command, sinceMs, endedMs, end } = incident;
  const isOver = isGood({ incident, what });
  return {
    id,
    kind,
    state: isOver ? 'ended' : 'failing',
    app,
    text: oneLine(what === 'ended' ? (end ?? '') : text),
    command: isOver ? null : command,
    since: timeOf(sinceMs),
    ended: isOver && endedMs !== null ? timeOf(endedMs) : null,
  };
};

/** The title is the text before the colon that introduces the reason. */
const titleOf = ({ incident, what }: Alert): string => {
  const text = what === 'begun' ? incident.text : (incident.end ?? incident.text);
  return (text.split(': ')[0] ?? text).replace(/\.$/, '');
};

/** A delayed recovery message must not contradict the alert that the same problem is back. */
function withoutStaleRecovery(one: Alert, all: readonly Alert[]): Alert {
  const { key, endedMs } = one.incident;
  const isBack = all.some((other) => !isGood(other) && other.incident.key === key);
  if (one.what !== 'ended' || endedMs === null || !isBack) return one;
  const end = `An earlier incident (${titleOf({ ...one, what: 'begun' })}) ended at ${clockTime(endedMs)}`;
  return { ...one, incident: { ...one.incident, end } };
}

/** Combines alerts into one message, the worst open incident first. `alerts` must not be empty. */
export function messageOf(alerts: readonly Alert[], server: string, nowMs: number): Message {
  const sorted = alerts
    .map((one) => withoutStaleRecovery(one, alerts))
    .toSorted(
      (a, b) => Number(isGood(a)) - Number(isGood(b)) || rankOf(a.incident) - rankOf(b.incident),
    );
  const [first] = sorted;
  const title = first === undefined ? '' : titleOf(first);
  const rest = sorted.length - 1;
  return {
    server,
    title: oneLine(title, TITLE_CHARS_MAX) + (rest > 0 ? `, and ${rest} more` : ''),
    lines: sorted.map((one) => lineOf(one, nowMs)),
    isGood: sorted.every(isGood),
    isTest: false,
    items: sorted.map(itemOf),
  };
}

/**
 * The message sent to a new channel and by `mesh alerts test`. `where` names the monitored servers.
 */
export function testMessage(
  alerts: readonly Alert[],
  server: string,
  nowMs: number,
  where = server,
): Message {
  const here = `This channel will receive an alert when something fails on ${where}, and when it recovers.`;
  const { lines, items } = messageOf(alerts, server, nowMs);
  return {
    server,
    title: 'Test alert',
    lines: [
      alerts.length === 0 ? `${here} There are no open incidents.` : `${here} Open incidents:`,
      ...lines,
    ],
    isGood: true,
    isTest: true,
    items,
  };
}

/**
 * Joins as many lines as fit in the channel's size limit, and notes how many were omitted. `sizeOf`
 * measures text as the channel does.
 */
export function linesWithin(
  lines: readonly string[],
  max: number,
  sizeOf: (text: string) => number = (text) => text.length,
): string {
  const whole = lines.join('\n');
  if (sizeOf(whole) <= max) return whole;
  for (let kept = lines.length - 1; kept > 0; kept--) {
    const text = [
      ...lines.slice(0, kept),
      `And ${lines.length - kept} more. See: mesh alerts ls`,
    ].join('\n');
    if (sizeOf(text) <= max) return text;
  }
  return `${lines.length} alerts. See: mesh alerts ls`;
}
