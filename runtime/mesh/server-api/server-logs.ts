/**
 * Merges app logs from all servers. Each server reads its own logs and streams them to the caller.
 */
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { ACCESS_LINE_CHARS_MAX } from '../../edge/telemetry.ts';
import { createLogFiles } from '../../workload/logs/log-files.fs.ts';
import type { LogLine } from '../../workload/logs/log-follow.ts';
import { TAIL_LINES_MAX } from '../../workload/logs/log-lines.ts';
import type { MeshParts } from '../compose.ts';
import type { LogRequest, LogStep } from '../control/mesh-control.ts';
import type { Servers } from '../servers/servers.ts';

/** The heartbeat interval of an idle log stream. */
const HEARTBEAT_MS = 1_000;
/** A server that sends nothing for this long is considered unreachable. */
const IDLE_TIMEOUT_MS = 2_000;
/** How often an unreachable server is retried. */
const RETRY_MS = 1_000;
/** The maximum number of log lines per step. A step is one line on the control socket. */
const STEP_LINES_MAX = 1_000;

type Batches = AsyncIterableIterator<readonly LogLine[]>;

/** Reads this server's logs. */
function ownLogs(
  { paths, clock, logSecrets }: MeshParts,
  request: LogRequest,
  signal: AbortSignal,
): Batches {
  const { app = '', isAccess = false, lines, sinceMs, isFollowing = false } = request;
  const files = isAccess
    ? createLogFiles({ folder: paths.home, clock, charsMax: ACCESS_LINE_CHARS_MAX })
    : logSecrets.hiddenIn(createLogFiles({ folder: paths.logs, clock }));
  return files.followBatches(isAccess ? 'access' : app, {
    lines: Math.min(lines, TAIL_LINES_MAX),
    sinceMs,
    signal: isFollowing ? signal : undefined,
  });
}

/**
 * Streams logs to another server: one JSON line per log line, and an empty line after each batch.
 */
export async function sendLogs(
  parts: MeshParts,
  request: LogRequest,
  response: ServerResponse,
): Promise<undefined> {
  const end = new AbortController();
  const { signal } = end;
  response.once('close', () => end.abort());
  let sentMs = -Infinity;
  for await (const lines of ownLogs(parts, request, signal)) {
    if (lines.length === 0 && performance.now() - sentMs < HEARTBEAT_MS) continue;
    sentMs = performance.now();
    const text = lines.map((line) => `${JSON.stringify(line)}\n`).join('');
    if (!response.write(`${text}\n`)) await once(response, 'drain', { signal });
  }
  response.end();
}

/** Reads another server's logs. Rejects with MESH_ERR_MACHINE_SILENT or the connection error. */
async function* logsOf(
  { links }: Servers,
  server: string,
  body: LogRequest,
  signal: AbortSignal,
): AsyncGenerator<readonly LogLine[]> {
  const call = { method: 'POST', body, timeoutMs: IDLE_TIMEOUT_MS, signal } as const;
  const response = (await links.call(server, '/logs', call)).setEncoding('utf8');
  const startTimeout = (): NodeJS.Timeout =>
    setTimeout(() => response.destroy(new Error(`${server} is unreachable.`)), IDLE_TIMEOUT_MS);
  let timer = startTimeout();
  let rest = '';
  let found: LogLine[] = [];
  try {
    for await (const chunk of response as AsyncIterable<string>) {
      // Pause the timeout, because the consumer may take any amount of time.
      clearTimeout(timer);
      const texts = (rest + chunk).split('\n');
      rest = texts.pop() ?? '';
      for (const text of texts) {
        if (text !== '') found.push(JSON.parse(text) as LogLine);
        else {
          yield found;
          found = [];
        }
      }
      timer = startTimeout();
    }
  } finally {
    clearTimeout(timer);
  }
}

/** One reader's state for one server. */
interface Source {
  readonly name: string;
  /** Undefined while the stream is not open. */
  batches?: Batches | undefined;
  /** The request to resume with if the connection breaks. */
  rest: LogRequest;
  isUnreachable: boolean;
}

/** See `MeshControl.logs`. */
export async function* meshLogs(
  parts: MeshParts,
  request: LogRequest,
  signal?: AbortSignal,
): AsyncGenerator<LogStep> {
  const logs = new MeshLogs(parts, request);
  const close = (): void => logs.close();
  signal?.addEventListener('abort', close, { once: true });
  try {
    yield* logs.first();
    if (request.isFollowing === true) yield* logs.next();
  } finally {
    signal?.removeEventListener('abort', close);
    close();
  }
}

class MeshLogs {
  readonly #parts: MeshParts;
  readonly #request: LogRequest;
  readonly #end = new AbortController();
  readonly #sources = new Map<string, Source>();

  constructor(parts: MeshParts, request: LogRequest) {
    this.#parts = parts;
    this.#request = request;
  }

  close(): void {
    this.#end.abort();
  }

  /** Yields the existing lines in time order. */
  async *first(): AsyncGenerator<LogStep> {
    const steps = await Promise.all(this.#all().map((source) => this.#poll(source)));
    const lines = steps.flatMap((step) => step.lines).toSorted((a, b) => a.atMs - b.atMs);
    yield { lines: lines.splice(0, STEP_LINES_MAX), silent: steps.flatMap((step) => step.silent) };
    while (lines.length > 0) yield { lines: lines.splice(0, STEP_LINES_MAX), silent: [] };
  }

  /** Yields new lines until closed, including those of servers that join later. */
  async *next(): AsyncGenerator<LogStep> {
    // Each poll settles within seconds, so `Promise.race` does not accumulate listeners on it.
    const pending = new Map<Source, Promise<{ source: Source; step: LogStep }>>();
    while (!this.#end.signal.aborted) {
      for (const source of this.#all())
        if (!pending.has(source))
          pending.set(
            source,
            this.#poll(source).then((step) => ({ source, step })),
          );
      const { source, step } = await Promise.race(pending.values());
      pending.delete(source);
      if (step.lines.length + step.silent.length > 0) yield step;
    }
  }

  #all(): readonly Source[] {
    const { servers, server } = this.#parts;
    const names = servers?.view().map(({ name }) => name) ?? [server];
    return names.map((name) => {
      const known = this.#sources.get(name);
      const source = known ?? { name, rest: this.#request, isUnreachable: false };
      this.#sources.set(name, source);
      return source;
    });
  }

  /** Returns a server's next batch of lines, or reports that it has become unreachable. */
  async #poll(source: Source): Promise<LogStep> {
    const { name, rest, isUnreachable } = source;
    const { signal } = this.#end;
    try {
      if (isUnreachable) await pause(RETRY_MS, undefined, { signal });
      source.batches ??= this.#open(name, rest);
      const { done, value: lines } = await source.batches.next();
      if (done === true) throw new Error(`The log stream of ${name} ended.`);
      source.isUnreachable = false;
      const last = lines.at(-1);
      if (last) source.rest = { ...rest, lines: TAIL_LINES_MAX, sinceMs: last.atMs + 1 };
      return { lines, silent: [] };
    } catch (error) {
      source.batches = undefined;
      source.isUnreachable = true;
      if (isUnreachable || signal.aborted) return { lines: [], silent: [] };
      this.#parts.ports.warn(`logs of ${name}`, error);
      return { lines: [], silent: [name] };
    }
  }

  #open(name: string, request: LogRequest): Batches {
    const { servers, server } = this.#parts;
    const { signal } = this.#end;
    return servers === undefined || name === server
      ? ownLogs(this.#parts, request, signal)
      : logsOf(servers, name, request, signal);
  }
}
