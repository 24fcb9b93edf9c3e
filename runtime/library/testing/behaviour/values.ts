/** Writes values as text that is the same in every run, and reads that text back without `eval`. */
import { createHash } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import { types } from 'node:util';
import {
  TEMPORAL_TYPES,
  isTemporal,
  temporalFrom,
  temporalJson,
  temporalTypeOf,
} from '../../../../machines/kernel/temporal.ts';
import { hasActiveNodes } from '../../../../supervisor/xstate/internals.ts';
import { entriesOf, mapLeaves } from '../in-place.ts';
import { isPlain, standIn, standInPath } from './stand-in.ts';

/** The time of every replay. Like the limits and the wording in this file, it is part of format 1. */
export const NOW_MS = Date.UTC(2026, 0, 1, 12);
const DEPTH_MAX = 8;
const OBJECTS_MAX = 2_000;
const RESULT_LENGTH_MAX = 200;

/** Ids and times that a module makes while it loads cannot be pinned, so results mask them. */
const RANDOM_ID =
  /\b(?:[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}|(?=\d*[a-f])[\da-f]{12,32}|(?<=")\d{12,32}(?<!000)(?=")|x:\d+)\b/g;
const TIME =
  /(?<=Temporal\.\w+\(")\d{4}-\d\d-\d\dT[^"]+|\b(?:\d{13}|\d{4}-\d\d-\d\dT[\d:.]{12,18}Z)\b/g;
const HAS_OFFSET = /T[\d:.]+[Z+-]/;
const MINUTE_MS = 60_000;
/** Unlike `Date`, this and the uptime are neither pinned nor faked. */
const STARTED_MS = performance.timeOrigin;
/** A module that reads a local time does so before a replay changes the time zone. */
const ZONE_OFFSET_MS = new Date(STARTED_MS).getTimezoneOffset() * MINUTE_MS;

function ageOf(time: string | number): number {
  const iso = String(time).replace(/\[.*/, '');
  const ms = HAS_OFFSET.test(iso) ? Date.parse(iso) : Date.parse(`${iso}Z`) + ZONE_OFFSET_MS;
  return (
    STARTED_MS + process.uptime() * 1_000 - (typeof time === 'number' ? time : Number(time) || ms)
  );
}

/** Writes `ms` in the form of `time`. */
function timeLike(time: string, ms: number): string {
  if (Number(time)) return String(ms);
  const iso = new Date(ms).toISOString().slice(0, HAS_OFFSET.test(time) ? undefined : -1);
  return iso + time.replace(/^[^[]*/, '');
}

/** Whether a time is within a minute of the life of this process. */
function isNow(time: string | number): boolean {
  const ageMs = ageOf(time);
  return ageMs > -MINUTE_MS && ageMs < process.uptime() * 1_000 + MINUTE_MS;
}

const SECRET_NAME = /KEY|TOKEN|SECRET|PASSW|CREDENTIAL|DATABASE_URL/i;
/** Shorter values are settings such as `true`, which appear in any text. */
const SECRET_LENGTH_MIN = 8;

export interface NamedActor {
  /** A guess or a stand-in can take the place of the string. */
  readonly id: unknown;
  readonly src?: unknown;
}

export const isActor = (value: unknown): value is NamedActor =>
  typeof value === 'object' &&
  value !== null &&
  !types.isProxy(value) &&
  'sessionId' in value &&
  'send' in value;

/** XState numbers the actors that have no id, with a counter for the whole process. */
export function actorName({ id, src }: NamedActor): string {
  const name = String(id);
  const isNumbered = /^(x:\d+$|\d+\.)/.test(name);
  if (typeof src === 'string' && !src.startsWith('xstate.'))
    return isNumbered || name === src ? src : `${src} as ${name}`;
  return name.replace(/^x:\d+$/, 'actor').replace(/^\d+\..*\./, '');
}

export class Values {
  readonly omitted: ReadonlySet<string>;
  readonly #secrets: readonly (readonly [name: string, value: string])[];
  #isExact = true;
  #objects = 0;

  /** A word that the `stored` file already has is no secret, even if it is some server's password. */
  constructor(omitted: readonly string[] = [], stored = '') {
    this.omitted = new Set(omitted);
    this.#secrets = Object.entries(process.env as Record<string, string>)
      .filter(
        ([name, value]) =>
          SECRET_NAME.test(name) && value.length >= SECRET_LENGTH_MIN && !stored.includes(value),
      )
      .sort(([a, first], [b, second]) => second.length - first.length || (a < b ? -1 : 1));
  }

  /** Replaces secrets, random ids and the real time. */
  mask(text: string): string {
    return this.#withoutSecrets(text)
      .replace(RANDOM_ID, '(id)')
      .replace(TIME, (time) => (isNow(time) ? '(now)' : time));
  }

  /** Text to compare. If it is long, it ends in a hash of the whole. */
  result(value: unknown): string {
    this.#objects = 0;
    const text = this.mask(this.#write(value, []));
    if (text.length <= RESULT_LENGTH_MAX) return text;

    const hash = createHash('sha256').update(text).digest('hex').slice(0, 6);
    return `${text.slice(0, RESULT_LENGTH_MAX - 10).toWellFormed()}… ${hash}`;
  }

  /** Text to replay, or undefined if `read` would not return an equal value. */
  exact(value: unknown): string | undefined {
    this.#isExact = true;
    this.#objects = 0;
    const text = this.#write(value, []);
    return this.#isExact ? text.replace(TIME, onFixedClock) : undefined;
  }

  #withoutSecrets(text: string): string {
    return this.#secrets.reduce(
      (rest, [name, secret]) => rest.replaceAll(secret, () => this.#lossy(`$${name}`)),
      text,
    );
  }

  #lossy(text: string): string {
    this.#isExact = false;
    return text;
  }

  #write(value: unknown, above: readonly unknown[]): string {
    if (typeof value === 'string') return JSON.stringify(this.#withoutSecrets(value));
    if (typeof value === 'bigint') return `${value}n`;
    if (typeof value === 'symbol') return this.#lossy('Symbol');
    if (Object(value) !== value) return String(value);

    const path = standInPath(value);
    if (path !== undefined) return `<${path}>`;
    if (above.includes(value) || above.length > DEPTH_MAX || ++this.#objects > OBJECTS_MAX)
      return this.#lossy('…');

    const object = value as Record<string, unknown>;
    const inner = (item: unknown): string => this.#write(item, [...above, value]);
    if (typeof value === 'function')
      return Object.hasOwn(value, 'toJSON')
        ? `Returns(${inner(value())})`
        : this.#lossy('Function');
    if (Array.isArray(value)) return `[${Array.from(value, inner).join(', ')}]`;
    if (types.isDate(value)) return `Date(${JSON.stringify(value)})`;
    if (temporalTypeOf(value))
      return isTemporal(object) ? temporalText(value) : this.#lossy(temporalText(value));
    if (types.isMap(value)) return `Map(${inner([...value])})`;
    if (types.isSet(value)) return `Set(${inner([...value])})`;
    if (isActor(value)) return this.#lossy(`Actor(${actorName(value)})`);
    if (Object.hasOwn(object, 'machine') && hasActiveNodes(object)) return this.#lossy('Snapshot');
    if (Object.hasOwn(object, 'getInitialSnapshot')) return this.#lossy('Logic');
    if (value instanceof URL || types.isRegExp(value)) return this.#lossy(inner(String(value)));

    // The name of a class is left out, because bundlers change it.
    const isError = types.isNativeError(value);
    if (isError ? value.constructor.name !== 'Error' : !isPlain(value)) {
      this.#isExact = false;
      if (above.filter((outer) => !isPlain(outer) && !Array.isArray(outer)).length > 1) return '…';
    }

    const fields = entriesOf(object)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([key, item]) => {
        const text = this.omitted.has(key) ? this.#lossy('(omitted)') : inner(item);
        return `${/^[A-Za-z_$][\w$]*$/.test(key) ? this.#withoutSecrets(key) : inner(key)}: ${text}`;
      });
    const body = fields.length > 0 ? `{ ${fields.join(', ')} }` : '{}';
    return isError ? `Error(${inner(value.message)}${fields.length > 0 ? `, ${body}` : ''})` : body;
  }
}

/** A sample that was made from the real time keeps its distance from the present, in minutes. */
function onFixedClock(time: string): string {
  const minutes = Math.round(ageOf(time) / MINUTE_MS);
  return Math.abs(minutes) <= 7 * 24 * 60 ? timeLike(time, NOW_MS - minutes * MINUTE_MS) : time;
}

const temporalText = (value: unknown): string =>
  `${temporalTypeOf(value)}(${JSON.stringify(temporalJson(value))})`;

/** The time zone of `Temporal.Now` is that of this computer. */
const fixedNowIn = (text: string): string =>
  text.replace(TIME, (time) =>
    isNow(time) ? timeLike(time, NOW_MS).replace(/\[[^=\]]*]/, '[UTC]') : time,
  );

/**
 * Replaces the times that `mask` would call `(now)` with the time of the replay. They keep no
 * distance from it, because the moment at which a module read the clock is unknown.
 */
export const withFixedNow = (data: unknown): unknown =>
  mapLeaves(data, (value) => {
    if (typeof value === 'number') return isNow(value) ? NOW_MS : value;
    if (types.isDate(value)) return isNow(value.getTime()) ? new Date(NOW_MS) : value;
    if (typeof value === 'string') return fixedNowIn(value);

    const text = isTemporal(Object(value)) ? temporalText(value) : '';
    return fixedNowIn(text) === text ? value : read(fixedNowIn(text));
  });

const WORDS: Record<string, unknown> = { true: true, false: false, null: null, undefined, NaN };
const MAKERS: Record<string, (first: never, second: never) => unknown> = {
  Date: (text: string | null) => new Date(text ?? NaN),
  ...Object.fromEntries(TEMPORAL_TYPES.map((type) => [type, (json) => temporalFrom(type, json)])),
  Map: (entries: []) => new Map(entries),
  Set: (items: []) => new Set(items),
  // A real stack has the paths of this computer.
  Error: (message: string, fields: object) =>
    Object.assign(new Error(message), { stack: message }, fields),
  Returns: (result: unknown) =>
    Object.defineProperty(() => result, 'toJSON', { value: () => [result] }),
};

/** `sample` looks up `Sample("event add 2")`, a user's sample that cannot be written. Throws on invalid text. */
export function read(text: string, sample = (_name: string): unknown => undefined): unknown {
  const tokens = text.match(/"(?:\\.|[^"\\])*"|<\w+>|[\w$.+-]+|[^\s,:]/g) ?? [];
  let at = 0;

  const itemsUntil = (end: string): unknown[] => {
    const items = [];
    while (tokens[at] !== end) items.push(end === '}' ? [key(), value()] : value());
    at++;
    return items;
  };
  const key = (): unknown => (tokens[at]?.startsWith('"') ? value() : tokens[at++]);
  const value = (): unknown => {
    const token = tokens[at++];
    if (token === undefined) throw new SyntaxError('it is incomplete');
    if (token.startsWith('"')) return JSON.parse(token);
    if (/^<\w/.test(token))
      return standIn(token.slice(1, -1), tokens[at] === 'where' && ++at ? (value() as never) : {});
    if (token === '[') return itemsUntil(']');
    if (token === '{') return Object.fromEntries(itemsUntil('}') as [string, unknown][]);
    if (Object.hasOwn(WORDS, token)) return WORDS[token];
    if (/^-?\d+n$/.test(token)) return BigInt(token.slice(0, -1));
    if (!Number.isNaN(Number(token))) return Number(token);

    const make = token === 'Sample' ? sample : Object.hasOwn(MAKERS, token) && MAKERS[token];
    if (!make || tokens[at++] !== '(') throw new SyntaxError(`${token} is unexpected`);
    return make(...(itemsUntil(')') as [never, never]));
  };

  const whole = value();
  if (at < tokens.length) throw new SyntaxError(`${tokens[at]} is unexpected`);
  return whole;
}
