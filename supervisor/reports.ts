/**
 * Supervisor reports for logs, metrics and the inspector. Like OTP's SASL reports, there is one
 * typed report for each thing that happens to a child. Reports are plain JSON.
 */
import type { Clock } from '../machines/kernel/clock.ts';
import { causeOf, type ErrorCause, type ErrorJson } from '../machines/kernel/coded-error.ts';
import { guarded, listenerFailed } from './callbacks.ts';
import type { ExitReasonJson } from './exit-reason.ts';

/** A structured log entry. Formatting is up to the logger. */
export interface LogLine {
  readonly level: 'debug' | 'info' | 'warn' | 'error';
  readonly message: string;
  readonly details?: unknown;
}

/** Receives log entries. */
export type Logger = (line: LogLine) => void;

interface ChildReport {
  /** Wall-clock time in milliseconds since the epoch. */
  readonly atMs: number;
  /** The child's path, or the supervisor's for a report about the supervisor itself. */
  readonly path: string;
  readonly incarnation: number;
  /** The reason for the suspension, if this is the report that a durable child was suspended. */
  readonly suspended?: ErrorJson;
}

/** A lifecycle event of a child or a supervisor. */
export type SupervisorReport =
  /** A child is ready after being started by its supervisor's start-up or by an operation. */
  | (ChildReport & { readonly type: 'start' })
  /** A restarted child is ready. `restarts` counts its restarts since it was added. */
  | (ChildReport & { readonly type: 'restart'; readonly restarts: number })
  /** A child could not be started. */
  | (ChildReport & {
      readonly type: 'start_error';
      readonly cause: ErrorJson;
      readonly stack?: string;
    })
  /** A child crashed. */
  | (ChildReport & {
      readonly type: 'crash';
      readonly reason: ExitReasonJson;
      readonly willRestart: boolean;
      /** The path of the child machine in which the error began, if any. */
      readonly childPath?: string;
      /** The stack trace, if the child threw an `Error`. */
      readonly stack?: string;
    })
  /** A stored actor has undone the step of an outside event, and keeps running. */
  | (ChildReport & {
      readonly type: 'rejection';
      /** The event's type. */
      readonly event: string;
      readonly cause: ErrorJson;
      readonly childPath?: string;
      readonly stack?: string;
    })
  /** A child exited on its own without an error. */
  | (ChildReport & {
      readonly type: 'exit';
      readonly reason: ExitReasonJson;
      readonly willRestart: boolean;
    })
  /** A restart is waiting for its backoff. */
  | (ChildReport & { readonly type: 'backoff'; readonly delayMs: number; readonly attempt: number })
  /** A child stopped as requested. */
  | (ChildReport & { readonly type: 'shutdown'; readonly reason: ExitReasonJson })
  /** A child that was asked to stop was killed at its deadline, or failed with an error. */
  | (ChildReport & { readonly type: 'shutdown_error'; readonly reason: ExitReasonJson })
  /** The supervisor exceeded `intensity` restarts within `periodMs` and is shutting down. */
  | (ChildReport & {
      readonly type: 'intensity';
      readonly intensity: number;
      readonly periodMs: number;
      readonly child: string;
    })
  /** A child of a pool without `intensity` exceeded its own restart limit, and was removed. */
  | (ChildReport & {
      readonly type: 'restart_limit';
      readonly intensity: number;
      readonly periodMs: number;
    })
  /** A durable child was suspended. Its siblings keep running. Test `suspended` instead of this type. */
  | (ChildReport & { readonly type: 'set_aside'; readonly cause: ErrorJson })
  /** The supervisor gave up and escalated to its parent. `to` is undefined for the root. */
  | (ChildReport & {
      readonly type: 'escalation';
      readonly to: string | undefined;
      readonly cause: ErrorJson;
    })
  /** A significant child exited, so the supervisor is shutting down. */
  | (ChildReport & { readonly type: 'auto_shutdown'; readonly child: string })
  /** A snapshot in the journal was quarantined instead of resumed. The cause says why. */
  | (ChildReport & { readonly type: 'quarantine'; readonly cause: ErrorJson })
  /**
   * A keyed actor problem that crashes no actor, such as an unreachable database, a lost lease or
   * an exceeded limit.
   */
  | (ChildReport & { readonly type: 'cluster_error'; readonly cause: ErrorJson })
  /** An error from an actor that had already exited, or from its cleanup. */
  | (ChildReport & { readonly type: 'stray_error'; readonly cause: ErrorJson });

/** The `type` of a report. */
export type SupervisorReportType = SupervisorReport['type'];

type BodyOf<Report> = Report extends SupervisorReport
  ? Omit<Report, 'atMs' | 'path' | 'incarnation' | 'type'>
  : never;

/**
 * A child's most recent error, with its code, hint and details if it had them. `stack` is not
 * enumerable, so it stays out of JSON.
 */
export type LastError = ErrorCause & { readonly atMs: number; readonly stack?: string };

/** The last error is kept for at least this many children, and at most twice as many. */
const LAST_ERRORS = 1000;

/** Senders choose event types, and must not be able to inflate the log. */
const TYPE_CHARS_MAX = 100;

/** The maximum length of a stack trace in a report. */
const STACK_CHARS_MAX = 4096;

/** Returns the truncated stack trace of a thrown value. */
export const stackOf = (cause: unknown): { readonly stack?: string } =>
  cause instanceof Error && cause.stack !== undefined
    ? { stack: cause.stack.slice(0, STACK_CHARS_MAX) }
    : {};

/**
 * Passes events to listeners. A listener that throws or rejects affects neither the others nor the supervisor.
 */
export class Listeners<Event> {
  readonly #listeners = new Set<(event: Event) => void>();
  readonly #logger: Logger | undefined;

  constructor(logger: Logger | undefined) {
    this.#logger = logger;
  }

  /** Whether there are no listeners, so that the event need not be built. */
  get isEmpty(): boolean {
    return this.#listeners.size === 0;
  }

  add(listener: (event: Event) => void): () => void {
    // Each call has its own wrapper, so a function added twice must also be removed twice.
    const own = guarded(listener, listenerFailed(this.#logger));
    this.#listeners.add(own);
    return () => {
      this.#listeners.delete(own);
    };
  }

  emit(event: Event): void {
    for (const listener of this.#listeners) listener(event);
  }
}

/** The maximum number of crashes that a tree logs per second. Further crashes are only counted. */
export const CRASHES_LOGGED_MAX = 20;

/** A tree's reports. Those that need attention are also logged. */
export class Reports extends Listeners<SupervisorReport> {
  /**
   * Keyed by path, in two generations. The older one is dropped whole, because finding a Map's
   * oldest entry scans all deleted ones.
   */
  #newerErrors = new Map<string, LastError>();
  #olderErrors = new Map<string, LastError>();
  readonly #logger: Logger | undefined;
  readonly #clock: Clock;
  #sinceMs = -Infinity;
  #logged = 0;
  #omitted = 0;

  constructor(logger: Logger | undefined, clock: Clock) {
    super(logger);
    this.#logger = logger;
    this.#clock = clock;
  }

  recordError(path: string, thrown: unknown): void {
    const error = { atMs: this.#clock.now(), ...causeOf(thrown) };
    // Formatting a stack costs as much as a restart, so it is done only for crashes that are logged.
    if (this.#logger && this.#hasRoom())
      Object.defineProperty(error, 'stack', { value: stackOf(thrown).stack });
    this.#newerErrors.set(path, error);
    if (this.#newerErrors.size < LAST_ERRORS) return;
    this.#olderErrors = this.#newerErrors;
    this.#newerErrors = new Map();
  }

  lastErrorOf(path: string): LastError | undefined {
    return this.#newerErrors.get(path) ?? this.#olderErrors.get(path);
  }

  /** Emits a report, but builds it only if a listener or the logger needs it. */
  report<Subject extends Omit<ChildReport, 'atMs'>, Type extends SupervisorReportType>(
    subject: Subject,
    type: Type,
    build: (subject: Subject) => BodyOf<Extract<SupervisorReport, { readonly type: Type }>>,
  ): void {
    if (!this.#hasConsumer(type)) return;
    const { path, incarnation } = subject;
    const head = { type, atMs: this.#clock.now(), path, incarnation };
    this.emit({ ...head, ...build(subject) } as unknown as SupervisorReport);
  }

  #hasConsumer(type: SupervisorReportType): boolean {
    if (!this.isEmpty) return true;
    const level = this.#logger && levelOf(type);
    if (level === undefined || level === 'debug') return false;
    return level === 'error' || this.#hasRoom() || this.#omit();
  }

  override emit(report: SupervisorReport): void {
    super.emit(report);
    const line = this.#logger && lineOf(report);
    if (!line || line.level === 'debug') return;
    if (line.level === 'error') this.#logger?.(line);
    else if (this.#hasRoom()) this.#logCrash(line);
    else this.#omit();
  }

  #logCrash(line: LogLine): void {
    this.#logged++;
    if (this.#omitted > 0)
      this.#logger?.({
        level: 'warn',
        message: `${this.#omitted} further crashes or rejections were not logged.`,
      });
    this.#omitted = 0;
    this.#logger?.(line);
  }

  #hasRoom(): boolean {
    const nowMs = this.#clock.monotonicNow();
    if (nowMs - this.#sinceMs >= 1000) {
      this.#sinceMs = nowMs;
      this.#logged = 0;
    }
    return this.#logged < CRASHES_LOGGED_MAX;
  }

  #omit(): false {
    this.#omitted++;
    return false;
  }
}

/** The log levels of reports that need attention. All others are `debug`. */
const LEVELS: Readonly<Partial<Record<SupervisorReportType, 'warn' | 'error'>>> = {
  crash: 'warn',
  rejection: 'warn',
  start_error: 'error',
  shutdown_error: 'warn',
  restart_limit: 'warn',
  escalation: 'error',
  set_aside: 'error',
  quarantine: 'error',
  cluster_error: 'error',
  stray_error: 'error',
};

const levelOf = (type: SupervisorReportType): LogLine['level'] => LEVELS[type] ?? 'debug';

/** Converts a report to a log entry, with the report itself in `details`. */
export const lineOf = (report: SupervisorReport): LogLine => ({
  level: levelOf(report.type),
  message: formatReport(report),
  details: report,
});

function formatReport(report: SupervisorReport): string {
  const { path } = report;
  switch (report.type) {
    case 'crash':
      return `${path} crashed and will ${report.willRestart ? '' : 'not '}be restarted: ${report.childPath ? `${report.childPath} failed: ` : ''}${formatExit(path, report.reason)}`;
    case 'rejection':
      return `${path} rejected the event ${JSON.stringify(report.event.slice(0, TYPE_CHARS_MAX))}: ${report.childPath ? `${report.childPath} failed: ` : ''}${formatCause(path, report.cause)}`;
    case 'start_error':
      return `${path} did not start: ${formatCause(path, report.cause)}`;
    case 'shutdown_error':
      return `${path} did not stop cleanly: ${formatExit(path, report.reason)}`;
    case 'restart_limit':
      return `${path} was removed from its pool, because it exited again within ${report.periodMs} ms of a restart. To allow more restarts, set the pool's \`intensity\`.`;
    case 'escalation':
      return `${path} has exited: ${formatCause(path, report.cause)}`;
    case 'set_aside':
      return formatCause(path, report.cause);
    case 'quarantine':
      return `${path} is starting from scratch: ${formatCause(path, report.cause)}`;
    case 'cluster_error':
      return formatCause(path, report.cause);
    case 'stray_error':
      return `${path} caused an error that did not crash any actor: ${formatCause(path, report.cause)}`;
    default:
      return `${path}: ${report.type}`;
  }
}

const formatExit = (path: string, { type, cause }: ExitReasonJson): string =>
  cause ? formatCause(path, cause) : `${type}.`;

/** Formats an error: its message, its root cause if that adds anything, the hint and the code. */
function formatCause(path: string, { code, message, hint, cause }: ErrorJson): string {
  let first = cause;
  while (first && 'cause' in first && first.cause) first = first.cause;
  const more = first && !message.includes(first.message) ? `Cause: ${first.message}` : '';
  const sentences = [
    message.replace(`${path} crashed with `, '').replace(`${path} rejected the event with `, ''),
    more,
    hint,
  ];
  return `${sentences.filter(Boolean).map(punctuated).join(' ')} (${code})`;
}

const punctuated = (sentence: string): string =>
  /[.!?]$/.test(sentence) ? sentence : `${sentence}.`;
