/** The edge's request telemetry: counters, each app's last failure, and the access log. */
import type { Clock } from '../../machines/kernel/clock.ts';
import { withoutSecretParameters } from '../../machines/kernel/secrets.ts';
import type { Client } from './client.ts';
import type { EdgeErrorCode } from './errors.ts';
import type { RequestHead } from './wire/request-head.ts';

/**
 * The upper bounds of the latency buckets in milliseconds. An extra bucket counts everything above.
 */
const LATENCY_BOUNDS_MS: readonly number[] = [
  0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 60_000,
];

export interface AppCountersSnapshot {
  /** Answered requests, including those that the edge answered itself. */
  readonly requests: number;
  /** Answered requests by status class. `1xx` counts protocol switches. */
  readonly byClass: Readonly<Record<'1xx' | '2xx' | '3xx' | '4xx' | '5xx', number>>;
  readonly inFlight: number;
  /**
   * Requests without a complete response, because the client disconnected or the body was cut off.
   */
  readonly aborted: number;
  readonly retries: number;
  /** How often one of the app's targets was taken out of rotation for failing. */
  readonly ejections: number;
  /** Request payload, in bytes. */
  readonly bytesIn: number;
  /** Response payload, in bytes. */
  readonly bytesOut: number;
  /** A histogram of the time from the end of the request head to the end of the response. */
  readonly latency: {
    readonly boundsMs: readonly number[];
    /** One count per bound, plus an overflow bucket. Not cumulative. */
    readonly counts: readonly number[];
    readonly sumMs: number;
  };
}

export interface EdgeCounters {
  readonly apps: Readonly<Record<string, AppCountersSnapshot>>;
  /** Open client connections, and the total accepted since startup. */
  readonly connections: number;
  readonly accepted: number;
  /** Requests that reached no app, by error code. */
  readonly refusals: Readonly<Partial<Record<EdgeErrorCode, number>>>;
  /** The most recent overload in which a client was refused, if any. */
  readonly lastOverload?: Overload;
}

export interface Overload {
  /** Wall-clock milliseconds. */
  readonly atMs: number;
  /** Which limit was reached, and how to raise it. */
  readonly message: string;
}

/** One app's counters, updated on the request path. */
export class AppCounters {
  inFlight = 0;
  aborted = 0;
  retries = 0;
  ejections = 0;
  bytesIn = 0;
  bytesOut = 0;
  readonly #byClass = [0, 0, 0, 0, 0, 0];
  readonly #latency = new Float64Array(LATENCY_BOUNDS_MS.length + 1);
  #latencySumMs = 0;

  recordResponse(status: number, latencyMs: number): void {
    const digit = (status / 100) | 0;
    this.#byClass[digit] = (this.#byClass[digit] ?? 0) + 1;
    this.#latencySumMs += latencyMs;
    let bucket = 0;
    while (bucket < LATENCY_BOUNDS_MS.length && latencyMs > (LATENCY_BOUNDS_MS[bucket] as number))
      bucket++;
    this.#latency[bucket] = (this.#latency[bucket] as number) + 1;
  }

  snapshot(): AppCountersSnapshot {
    const of = (digit: number): number => this.#byClass[digit] ?? 0;
    const byClass = { '1xx': of(1), '2xx': of(2), '3xx': of(3), '4xx': of(4), '5xx': of(5) };
    return {
      requests: this.#byClass.reduce((sum, count) => sum + count, 0),
      byClass,
      inFlight: this.inFlight,
      aborted: this.aborted,
      retries: this.retries,
      ejections: this.ejections,
      bytesIn: this.bytesIn,
      bytesOut: this.bytesOut,
      latency: {
        boundsMs: LATENCY_BOUNDS_MS,
        counts: [...this.#latency],
        sumMs: this.#latencySumMs,
      },
    };
  }
}

/** Adds up one app's counters from several processes. */
export function sumOf(all: readonly AppCountersSnapshot[]): AppCountersSnapshot {
  const total = (pick: (one: AppCountersSnapshot) => number): number =>
    all.reduce((sum, one) => sum + pick(one), 0);
  const ofClass = (name: keyof AppCountersSnapshot['byClass']) =>
    total(({ byClass }) => byClass[name]);
  return {
    requests: total((one) => one.requests),
    byClass: {
      '1xx': ofClass('1xx'),
      '2xx': ofClass('2xx'),
      '3xx': ofClass('3xx'),
      '4xx': ofClass('4xx'),
      '5xx': ofClass('5xx'),
    },
    inFlight: total((one) => one.inFlight),
    aborted: total((one) => one.aborted),
    retries: total((one) => one.retries),
    ejections: total((one) => one.ejections),
    bytesIn: total((one) => one.bytesIn),
    bytesOut: total((one) => one.bytesOut),
    latency: {
      boundsMs: LATENCY_BOUNDS_MS,
      counts: [...LATENCY_BOUNDS_MS, Infinity].map((_, at) =>
        total(({ latency }) => latency.counts[at] ?? 0),
      ),
      sumMs: total(({ latency }) => latency.sumMs),
    },
  };
}

/** A request that got no response, or a partial one, because of an instance. */
export interface EdgeFailure {
  readonly app: string;
  /** The instance that was tried last. */
  readonly instance: string | null;
  readonly code: EdgeErrorCode;
  /** A description of the failure for the app's operator. */
  readonly message: string;
  /** Wall-clock milliseconds. */
  readonly atMs: number;
}

/** `unreported` is the number of the app's failures that were suppressed since the last call. */
export type EdgeFailureListener = (failure: EdgeFailure, unreported: number) => void;

/** The minimum interval between reports for one app, because a broken app fails every request. */
const REPORT_PAUSE_MS = 10_000;

/** Stores an app's last failure and rate-limits the reports. */
export class FailureRecord {
  last: EdgeFailure | null = null;
  #unreported = 0;
  #suppressedUntilMs = -Infinity;

  add(failure: EdgeFailure, listener: EdgeFailureListener | null): void {
    this.last = failure;
    if (failure.atMs < this.#suppressedUntilMs) {
      this.#unreported++;
      return;
    }
    listener?.(failure, this.#unreported);
    this.#unreported = 0;
    this.#suppressedUntilMs = failure.atMs + REPORT_PAUSE_MS;
  }
}

/**
 * The destination of access log lines. It is called for every request, so it must not throw or
 * block.
 */
export interface AccessLog {
  /** `app` is null if the request reached no app. `line` is latin1 and has no line terminator. */
  write(app: string | null, line: string): void;
}

/** Why a request got no response from its app, or only a partial one. */
export interface Problem {
  readonly code?: EdgeErrorCode;
  readonly message: string;
}

/** The request that a response belongs to. */
export interface RoutedRequest {
  /** Null if the head could not be parsed. */
  readonly head: RequestHead | null;
  /** Null if the request reached no app. */
  readonly app: string | null;
  /** The instance that was tried last. */
  readonly instance: string | null;
}

/** The outcome of a request. */
interface Outcome extends RoutedRequest {
  readonly status: number;
  /** The size of the response payload. */
  readonly bytesOut: number;
  readonly problem: Problem | null;
}

/** URLs and user agents are truncated to this length. */
const VALUE_CHARS_MAX = 1_000;
/** The longest possible line: three fully escaped values plus the other fields. */
export const ACCESS_LINE_CHARS_MAX = 8_000;

/** Writes one JSON line, with the field names of Caddy's access log. */
export function logAccess(
  { accessLog, clock }: { readonly accessLog: AccessLog | null; readonly clock: Clock },
  client: Client,
  outcome: Outcome,
): void {
  if (accessLog === null) return;
  const { head, app, instance, status, bytesOut, problem } = outcome;
  const { origin, startMs, requestId, body } = client;
  const durationMs = head === null ? 0 : clock.monotonicNow() - startMs;
  const target = instance === null ? '' : `,"instance":"${instance}"`;
  const request = head === null ? '' : requestText(client, head);
  accessLog.write(
    app,
    // GoAccess rejects a timestamp without a fraction.
    `{"level":"${status >= 500 ? 'error' : 'info'}","ts":${(clock.now() / 1000).toFixed(3)}` +
      `,"request_id":"${requestId}"${app === null ? '' : `,"app":"${app}"`}${target}` +
      `,"request":{"remote_ip":"${origin.address}"${request}}` +
      `,"bytes_read":${head === null ? 0 : body.payloadBytes}` +
      `,"duration":${Math.round(durationMs * 1000) / 1e6},"size":${bytesOut},"status":${status}` +
      `${problem === null ? '' : `,"error":${JSON.stringify(problem)}`}}`,
  );
}

function requestText({ origin, isHttp2 }: Client, head: RequestHead): string {
  const { fields, isHttp10, method, host, path } = head;
  fields.logged ??= headersText(fields.lines);
  return (
    `,"client_ip":"${origin.clientOf(head)}","proto":"HTTP/${isHttp2 ? '2.0' : isHttp10 ? '1.0' : '1.1'}"` +
    `,"method":"${method}","host":${JSON.stringify(host ?? '')}` +
    `,"uri":${valueText(path)}${fields.logged}`
  );
}

const valueText = (value: string): string =>
  JSON.stringify(withoutSecretParameters(value.slice(0, VALUE_CHARS_MAX)));

/** Logs only User-Agent and Referer, because other headers may contain secrets. */
function headersText(lines: string): string {
  const agent = /^user-agent: (.*)$/im.exec(lines)?.[1];
  const referer = /^referer: (.*)$/im.exec(lines)?.[1];
  const headers = [
    agent === undefined ? '' : `"User-Agent":[${valueText(agent)}]`,
    referer === undefined ? '' : `"Referer":[${valueText(referer)}]`,
  ].filter((text) => text !== '');
  return headers.length === 0 ? '' : `,"headers":{${headers.join()}}`;
}
