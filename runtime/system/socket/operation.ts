/**
 * Describes an API on a Unix socket as an interface plus a table with one row per method. The
 * client and the server are both generated from the table. The protocol is HTTP/1.1 with JSON in
 * both directions:
 *
 *     request    METHOD PATH with `:name` filled in; other arguments are fields of one JSON object
 *     response   200 and the value as JSON, or 4xx/5xx and {"error":{code,message,hint,…}}
 *     stream     200 and one JSON value per line; on failure, the last line is {"error":…}
 */
import type * as zod from 'zod';

/** Describes how one method is called. */
export interface Operation {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE';
  /** `:name` is a placeholder for an argument. */
  readonly path: string;
  /** The argument names, in order. Default: the only argument is an object with named fields. */
  readonly takes?: readonly string[];
  /**
   * The argument that forms the whole body. Default: all arguments that are not in the path become
   * fields of the body.
   */
  readonly body?: string;
  /**
   * The timeout, or null for a stream. A stream's method takes an AbortSignal as its last argument.
   */
  readonly timeoutMs: number | null;
  /** The served method also gets a signal, which aborts when its caller disconnects. Default: false. */
  readonly takesSignal?: boolean;
  /**
   * Returns the schema for the named arguments. It is a function so that clients do not load zod.
   * Default: no arguments.
   */
  readonly input?: (z: typeof zod) => zod.ZodType;
}

/** One row per method. */
export type OperationsOf<Api> = { readonly [Name in keyof Api]-?: Operation };

/** An API, and the name that messages use for the program that serves it. */
export interface SocketApi<Api> {
  readonly program: 'mesh' | 'peer' | 'service';
  readonly operations: OperationsOf<Api>;
  /** The maximum size of a request body. */
  readonly requestBytesMax: number;
}

/** The maximum size of a response or stream line. A tree of 10,000 actors takes about 2 MiB. */
export const RESPONSE_BYTES_MAX = 64 * 1024 * 1024;

export type Arguments = Readonly<Record<string, unknown>>;

/** Builds the path and body of a request. */
export function requestOf(
  { path, takes, body }: Operation,
  given: readonly unknown[],
): { readonly path: string; readonly body: unknown } {
  const named: Arguments =
    takes === undefined
      ? ((given[0] ?? {}) as Arguments)
      : Object.fromEntries(takes.map((name, index) => [name, given[index]]));
  const inPath = new Set<string>();
  const filled = path.replace(/:(\w+)/g, (_, name: string) => {
    inPath.add(name);
    return encodeURIComponent((named[name] ?? '') as string | number);
  });
  if (body !== undefined) return { path: filled, body: named[body] };
  const rest = Object.entries(named).filter(
    ([name, value]) => !inPath.has(name) && value !== undefined,
  );
  return { path: filled, body: rest.length === 0 ? undefined : Object.fromEntries(rest) };
}

/** Extracts the arguments from a path, or returns undefined if it does not match the pattern. */
export function argumentsIn(pattern: string, path: string): Record<string, string> | undefined {
  const [expected, parts] = [pattern.split('/'), path.split('/')];
  if (expected.length !== parts.length) return undefined;
  const found: Record<string, string> = {};
  for (const [index, name] of expected.entries()) {
    const part = parts[index] ?? '';
    if (!name.startsWith(':')) {
      if (name !== part) return undefined;
      continue;
    }
    const value = decode(part);
    if (value === undefined || value === '') return undefined;
    found[name.slice(1)] = value;
  }
  return found;
}

function decode(part: string): string | undefined {
  try {
    return decodeURIComponent(part);
  } catch {
    // A malformed escape matches no route, which the caller then reports.
    return undefined;
  }
}
