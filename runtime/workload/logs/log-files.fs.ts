import assert from 'node:assert/strict';
import { constants, statSync } from 'node:fs';
import { appendFile, mkdir, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { LogFiles } from '../../../actors/workload/ports/process.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { processError } from '../../../machines/workload/process-errors.ts';
import { followLogs, type LogLine } from './log-follow.ts';
import type { LogPipes } from './log-pipes.ts';
import { LOG_BYTES_MAX } from './log-rotation.ts';
import { tailLog } from './log-tail.ts';
import { limitUnpipedLog } from './unpiped-log.ts';

/** The number of logs of exited instances that `prune` keeps per app. */
export const LOGS_RETAINED = 20;

const INSTANCE = /^[A-Za-z0-9][A-Za-z0-9._-]{0,199}$/;
const LOG_PART = /^(.+)\.log(?:\.\d|(?:\.times)?(?:\.tmp)?)$/;

/** Logs as files `FOLDER/APP/INSTANCE.log`, rotated to `.1`, `.2` and `.3`. */
export interface LogFilesOnDisk extends LogFiles {
  /**
   * Yields the last `lines` lines (default 0) of each instance written since `sinceMs`, in time
   * order. If `signal` is given, it then yields new lines, including those of later instances,
   * until the signal aborts. Rotation loses no lines.
   */
  follow(app: string, options: LogSelection): AsyncIterable<LogLine>;
  /** Like `follow`, but yields one batch per poll, which may be empty. */
  followBatches(app: string, options: LogSelection): AsyncIterableIterator<readonly LogLine[]>;
}

interface LogSelection {
  readonly signal?: AbortSignal | undefined;
  readonly lines?: number;
  readonly sinceMs?: number | undefined;
}

interface LogFilesOptions {
  readonly folder: string;
  readonly clock: Clock;
  /** `limit` leaves the logs of these pipes to the log writer. */
  readonly pipes?: Pick<LogPipes, 'leadsTo'>;
  /** The size for `limit`. Default LOG_BYTES_MAX. */
  readonly bytesMax?: number;
  /** The length at which lines are truncated when read. Default LINE_CHARS_MAX. */
  readonly charsMax?: number;
}

/**
 * Keeps one log per recorded instance, plus at most LOGS_RETAINED logs of exited instances per app.
 * File system errors reject with MESH_ERR_LOGS_FAILED.
 */
export function createLogFiles(options: LogFilesOptions): LogFilesOnDisk {
  const { folder, clock, pipes, bytesMax = LOG_BYTES_MAX, charsMax } = options;
  const folderOf = (app: string): string => {
    assert(isName(app), `"${app}" is not a valid app name.`);
    return join(folder, app);
  };
  const pathOf = (app: string, instance: string): string => {
    assert(INSTANCE.test(instance), `"${instance}" is not a valid instance name.`);
    return join(folderOf(app), `${instance}.log`);
  };
  async function* followBatches(
    app: string,
    { signal, lines = 0, sinceMs = 0 }: LogSelection,
  ): AsyncGenerator<readonly LogLine[]> {
    try {
      const of = { folder: folderOf(app), clock, charsMax };
      yield* followLogs({ ...of, lines, sinceMs, signal });
    } catch (error) {
      throw logsFailed(`Following the logs of ${app}`, error);
    }
  }
  return {
    followBatches,
    prepare: (app, instance) =>
      attempt(`Creating the log folder of ${app}`, async () => {
        const path = pathOf(app, instance);
        await mkdir(folderOf(app), { recursive: true, mode: 0o700 });
        return path;
      }),
    tail: (app, instance, lines) =>
      attempt(`Reading the log of ${instance}`, () =>
        tailLog(pathOf(app, instance), lines, charsMax),
      ),
    note: (app, instance, message) =>
      attempt(`Writing to the log of ${instance}`, async () => {
        const path = pathOf(app, instance);
        const flag = constants.O_WRONLY | constants.O_APPEND | constants.O_NOFOLLOW;
        await appendFile(path, `[mesh] ${message}\n`, { flag });
      }),
    limit(app, instance, onError) {
      const path = pathOf(app, instance);
      if (pipes?.leadsTo(path) === true) return () => undefined;
      return limitUnpipedLog(path, { bytesMax, clock }, (error) =>
        onError(logsFailed(`Rotating the log of ${instance}`, error)),
      );
    },
    async *follow(app, selection) {
      for await (const lines of followBatches(app, selection))
        for (const line of lines) {
          if (selection.signal?.aborted === true) return;
          yield line;
        }
    },
    prune: (app, keep) =>
      attempt(`Removing old logs of ${app}`, () => pruneLogs(folderOf(app), keep)),
    discard: (app) =>
      attempt(`Removing the logs of ${app}`, () =>
        rm(folderOf(app), { recursive: true, force: true }),
      ),
  };
}

async function attempt<T>(what: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw logsFailed(what, error);
  }
}

/** Assertion errors and coded errors pass through unchanged. */
function logsFailed(what: string, cause: unknown): unknown {
  if (cause instanceof assert.AssertionError || cause instanceof CodedError) return cause;
  const errno = codeOf(cause) ?? null;
  return processError('MESH_ERR_LOGS_FAILED', `${what} failed: ${errno ?? 'see the cause'}.`, {
    cause,
    details: { errno },
  });
}

async function pruneLogs(folder: string, keep: ReadonlySet<string>): Promise<void> {
  const files = new Map<string, string[]>();
  for (const name of await readdir(folder).catch(noneIfMissing)) {
    const instance = LOG_PART.exec(name)?.[1];
    if (instance !== undefined && !keep.has(instance))
      files.set(instance, [...(files.get(instance) ?? []), name]);
  }
  const dated = Array.from(files, ([instance, [first = '']]) => ({
    instance,
    // The file may have been removed in the meantime.
    atMs: statSync(join(folder, first), { throwIfNoEntry: false })?.mtimeMs ?? 0,
  }));
  for (const { instance } of dated.toSorted((a, b) => b.atMs - a.atMs).slice(LOGS_RETAINED))
    for (const name of files.get(instance) ?? []) await rm(join(folder, name), { force: true });
}

function noneIfMissing(error: unknown): string[] {
  if (codeOf(error) === 'ENOENT') return [];
  throw error;
}
