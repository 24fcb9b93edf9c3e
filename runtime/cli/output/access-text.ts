/** Formats the access log lines that `runtime/edge/telemetry.ts` writes. */
import { byteCount } from '../../library/commands/output/format.ts';

export interface AccessEntry {
  readonly level: string;
  /** Unix time in seconds. */
  readonly ts: number;
  readonly msg?: string;
  readonly app?: string;
  readonly status?: number;
  readonly duration?: number;
  readonly size?: number;
  readonly request?: {
    readonly remote_ip: string;
    readonly client_ip?: string;
    readonly method?: string;
    readonly host?: string;
    readonly uri?: string;
  };
  readonly error?: { readonly code?: string; readonly message: string };
}

/** Returns null for a truncated line, which a power failure can leave behind. */
export function parseAccessLine(line: string): AccessEntry | null {
  try {
    return JSON.parse(line) as AccessEntry;
  } catch {
    return null;
  }
}

/** `2026-01-02T03:04:05.678Z 200 GET shop.localhost:8080/cart 1.2 ms 340 B 127.0.0.1`. */
export function formatAccessEntry(entry: AccessEntry): string {
  const { ts, status, request, duration = 0, size = 0, error } = entry;
  const time = new Date(ts * 1_000).toISOString();
  if (request === undefined) return `${time} ${entry.msg ?? ''}`;
  const { method, host = '', uri = '', client_ip: client = request.remote_ip } = request;
  const requestLine = method === undefined ? 'unreadable request' : `${method} ${host}${uri}`;
  const why = error === undefined ? '' : ` ${error.message}`;
  return `${time} ${String(status)} ${requestLine} ${(duration * 1_000).toFixed(1)} ms ${byteCount(size)} ${client}${why}`;
}
