/**
 * The base of all errors. Errors cross threads, sockets and journals, so match them by `code` at
 * such boundaries, never with `instanceof`.
 */
import { withoutPasswords } from './secrets.ts';
import { thrownText } from './thrown-text.ts';

/** JSON data attached to an error. Must not contain secrets or key material. */
export type ErrorDetails = { readonly [key: string]: unknown };

/** The serialised form of a `CodedError`. */
export interface ErrorJson {
  readonly code: string;
  readonly message: string;
  readonly hint: string;
  readonly retryable?: boolean;
  readonly retryAfterMs?: number;
  readonly details?: ErrorDetails;
  readonly cause?: ErrorCause;
}

/** Any error as JSON. An error without a code keeps only its message. */
export type ErrorCause = ErrorJson | { readonly message: string };

/** One row of a domain's error table. */
export interface ErrorRow {
  /** Retrying the same call may succeed later. */
  readonly retryable?: true;
  /** One imperative sentence for the operator. */
  readonly hint: string;
  /** The text that `mesh explain CODE` prints: when the error happens and what to check. */
  readonly explain: string;
}

export type ErrorTable = { readonly [code: string]: ErrorRow };

/** Optional fields of a `CodedError`. */
export interface CodedErrorOptions {
  readonly hint?: string;
  readonly cause?: unknown;
  readonly details?: ErrorDetails;
  readonly retryAfterMs?: number;
}

/** Deeper causes are dropped, to bound the size of a serialised error. */
const CAUSE_DEPTH_MAX = 8;

/**
 * An error with a stable `code` (`MESH_ERR_…`), a `hint` that suggests a fix, and a `retryable`
 * flag. Passwords in URLs are redacted from the message and from serialised causes.
 */
export abstract class CodedError extends Error {
  abstract readonly retryable: boolean;
  readonly code: string;
  readonly hint: string;
  readonly details: ErrorDetails | undefined;
  readonly retryAfterMs: number | undefined;

  constructor(code: string, message: string, options: CodedErrorOptions = {}) {
    super(
      withoutPasswords(message),
      options.cause === undefined ? undefined : { cause: options.cause },
    );
    this.name = new.target.name;
    this.code = code;
    this.hint = options.hint ?? '';
    this.details = options.details;
    this.retryAfterMs = options.retryAfterMs;
  }

  toJSON(): ErrorJson {
    return errorToJson(this, 0);
  }

  /**
   * Rebuilds an error from `toJSON` output. Input without a code becomes MESH_ERR_KERNEL_UNKNOWN.
   */
  static fromJSON(json: unknown): CodedError {
    const row = (typeof json === 'object' && json !== null ? json : {}) as Partial<ErrorJson>;
    const options: CodedErrorOptions = {
      hint: typeof row.hint === 'string' ? row.hint : '',
      ...(row.cause === undefined ? {} : { cause: errorOf(row.cause) }),
      ...(row.details === undefined ? {} : { details: row.details }),
      ...(row.retryAfterMs === undefined ? {} : { retryAfterMs: row.retryAfterMs }),
    };
    const code = typeof row.code === 'string' ? row.code : 'MESH_ERR_KERNEL_UNKNOWN';
    const message = typeof row.message === 'string' ? row.message : 'An error without a message.';
    return row.retryable === true
      ? new RetryableError(code, message, options)
      : new TerminalError(code, message, options);
  }
}

/** Retrying the same call cannot help: the input, the state or the program must change first. */
export class TerminalError extends CodedError {
  readonly retryable = false;
}

/** The same call may succeed later, after `retryAfterMs` if that is set. */
export class RetryableError extends CodedError {
  readonly retryable = true;
}

/** Serialises a thrown value for an event or context, keeping its code, hint and details. */
export const causeOf = (thrown: unknown): ErrorCause => causeToJson(thrown, 0);

/** The inverse of `causeOf`. */
export const errorOf = (cause: ErrorCause): Error =>
  'code' in cause ? CodedError.fromJSON(cause) : new Error(cause.message);

function errorToJson(error: CodedError, depth: number): ErrorJson {
  const { cause } = error;
  return {
    code: error.code,
    message: error.message,
    hint: error.hint,
    ...(error.retryable ? { retryable: true } : {}),
    ...(error.retryAfterMs === undefined ? {} : { retryAfterMs: error.retryAfterMs }),
    ...(error.details === undefined ? {} : { details: error.details }),
    ...(cause === undefined || depth >= CAUSE_DEPTH_MAX
      ? {}
      : { cause: causeToJson(cause, depth) }),
  };
}

function causeToJson(cause: unknown, depth: number): ErrorCause {
  if (cause instanceof CodedError) return errorToJson(cause, depth + 1);
  return { message: withoutPasswords(errorMessage(cause)) };
}

/**
 * Returns an error factory for a table. Each error takes its hint and retryability from the table,
 * and an unknown code is a compile error.
 */
export function errorsOf<Table extends ErrorTable>(table: Table) {
  return (
    code: keyof Table & string,
    message: string,
    options: CodedErrorOptions = {},
  ): CodedError => {
    const row = table[code] as ErrorRow;
    const filled = { ...options, hint: options.hint ?? row.hint };
    return row.retryable
      ? new RetryableError(code, message, filled)
      : new TerminalError(code, message, filled);
  };
}

/** Returns the string `code` of any thrown value, or `undefined` if it has none. */
export function codeOf(thrown: unknown): string | undefined {
  if (typeof thrown !== 'object' || thrown === null || !('code' in thrown)) return undefined;
  return typeof thrown.code === 'string' ? thrown.code : undefined;
}

/** The fallback for deserialised errors that have no code. */
export const KERNEL_ERRORS = {
  MESH_ERR_KERNEL_UNKNOWN: {
    hint: "Check the cause and the mesh's log, and report this error.",
    explain:
      'An error from another process, a worker thread or a journal arrived without an error ' +
      'code. The other side runs another version of this program, or the data was damaged.',
  },
} as const satisfies ErrorTable;

/** The message of an error, or the text of any other thrown value. */
export const errorMessage = (thrown: unknown): string =>
  thrown instanceof Error && typeof thrown.message === 'string'
    ? thrown.message
    : thrownText(thrown);
