/** Formats names, times and numbers for display. */
import { milliseconds } from '../../charts/chart.ts';
import type { ActorRow, LogRow } from './wire.types.ts';

/**
 * Shortens XState's event types: `xstate.after.5000.door.open` becomes `after 5 s`, and
 * `xstate.done.actor.unpack` becomes `done(unpack)`.
 */
export function eventName(type: string): string {
  const [, moved, timer] = /^timer\.(\w+) (.+)$/.exec(type) ?? [];
  if (moved !== undefined && timer !== undefined) return `${eventName(timer)} ${moved}`;
  const [, delay] = /^xstate\.after\.([^.]+)\./.exec(type) ?? [];
  if (delay !== undefined)
    return `after ${/^\d+$/.test(delay) ? milliseconds(Number(delay)) : delay}`;
  const [, what, actor = ''] = /^xstate\.(done|error)\.(?:actor|state)\.(.*)$/.exec(type) ?? [];
  if (what !== undefined) return `${what}(${actor.replace(/^\d+\.[^.]+\.?/, '') || actor})`;
  return type === 'xstate.init' ? 'start' : type.replace(/^xstate\./, '');
}

/** Says which event led to a state: `after open`. A timer's name already has that form. */
export const afterEvent = (name: string): string =>
  name === '(first seen)' ? 'when first seen' : eventName(name).replace(/^(?:after )?/, 'after ');

/**
 * Returns the text of a log row. For a crash in an older recording, it extracts the error message.
 */
export function lineText({ kind, text, name }: LogRow): string {
  if (name !== undefined && !(kind === 'lost' && text.includes(': '))) return name;
  const message = kind === 'crash' ? /"message":("(?:[^"\\]|\\.)*")/.exec(text)?.[1] : undefined;
  return message === undefined ? eventName(text) : `crash: ${JSON.parse(message) as string}`;
}

/** Keeps only the leaf state of each region: `running.up.healthy` becomes `healthy`. */
export const shortState = (state: string): string =>
  state
    .split(', ')
    .map((one) => one.slice(one.lastIndexOf('.') + 1))
    .join(', ');

/** Returns an actor's display name. */
export const nameOf = ({ id, label }: ActorRow): string => label ?? id;

/** Puts the parent's id before an actor's name: `order/7`. */
export const withParent = (path: string, name: string): string =>
  [...path.split('/').slice(-2, -1), name].join('/');

/** Shortens a path to its last two segments. */
export function shortPath(path: string): string {
  const parts = path.split('/');
  const [above, last = ''] = parts.slice(-2);
  // An anonymous invoked actor is named after the state that invoked it.
  const [, state] = /^\d+\.[^.]+\.(.+)$/.exec(last) ?? [];
  if (state !== undefined) return `${above}/${state}`;
  return parts.length <= 2 ? path : `…/${above}/${last}`;
}

/** Returns the first 12 hex digits, as the CLI prints them. */
export const shortDigest = (digest: string): string => digest.replace(/^sha256:/, '').slice(0, 12);

const UNITS = [
  [86_400_000, 'd'],
  [3_600_000, 'h'],
  [60_000, 'min'],
  [1_000, 's'],
] as const;

/** Formats a duration in the largest whole unit: `3 min`, `250 ms`. */
export function duration(ms: number): string {
  const [size, unit] = UNITS.find(([least]) => ms >= least) ?? [1, 'ms'];
  return `${Math.floor(ms / size)} ${unit}`;
}

/** Formats a past time. It tolerates timestamps from a clock that runs ahead. */
export const ago = (ms: number, nowMs: number): string =>
  nowMs - ms < 1_000 ? 'just now' : `${duration(nowMs - ms)} ago`;

const DAY_MS = 86_400_000;

/** Formats a timer's deadline: `in 14 min 59 s, at 17:54:46`. */
export function due(ms: number, nowMs: number): string {
  const left = ms - nowMs;
  const at = Math.abs(left) < DAY_MS / 2 ? timeOfDay(ms) : day(ms);
  if (left <= 0) return `due since ${at}`;
  const index = UNITS.findIndex(([least]) => left >= least);
  const rest = left % (UNITS[index]?.[0] ?? 1);
  const more = rest >= (UNITS[index + 1]?.[0] ?? Infinity) ? ` ${duration(rest)}` : '';
  return `in ${duration(left)}${more}, at ${at}`;
}

/** Returns the states that have no active child. */
export const leavesOf = (active: readonly string[]): string[] =>
  active.filter((id) => !active.some((other) => other.startsWith(`${id}.`)));

/** Formats a past time as relative, or as a date if it is more than a day ago. */
export const when = (ms: number, nowMs: number): string =>
  nowMs - ms < DAY_MS ? ago(ms, nowMs) : dateOf(ms, nowMs);

/**
 * Formats `12 December` in the browser's time zone, adding the year if it is not the current one.
 */
function dateOf(ms: number, nowMs: number): string {
  const isThisYear = new Date(ms).getFullYear() === new Date(nowMs).getFullYear();
  const year = isThisYear ? {} : ({ year: 'numeric' } as const);
  return new Date(ms).toLocaleDateString('en-GB', { day: 'numeric', month: 'long', ...year });
}

/** Rounds a number for display: `0.4`, `38`, `917`. */
export function figure(value: number): string {
  if (value >= 99.5 || Number.isInteger(value)) return String(Math.round(value));
  return value >= 10 ? value.toFixed(0) : value >= 0.095 ? value.toFixed(1) : '0';
}

const two = (value: number): string => String(value).padStart(2, '0');

/** Formats `17:54:46` in the browser's time zone. */
export function timeOfDay(ms: number): string {
  const date = new Date(ms);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(two).join(':');
}

/** Formats `17:54:46.983`. */
export const clock = (ms: number): string =>
  `${timeOfDay(ms)}.${String(new Date(ms).getMilliseconds()).padStart(3, '0')}`;

/** Formats `2026-11-21 17:54` in the browser's time zone. */
export function day(ms: number): string {
  const date = new Date(ms);
  const days = [date.getFullYear(), two(date.getMonth() + 1), two(date.getDate())].join('-');
  return `${days} ${two(date.getHours())}:${two(date.getMinutes())}`;
}

/** Formats a count with its noun: `1 row`, `2 rows`. */
export const counted = (count: number, noun: string): string =>
  `${count} ${noun}${count === 1 ? '' : 's'}`;
