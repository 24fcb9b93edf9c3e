/**
 * The entry point of every pool thread. Each order calls one module's `run`. Errors are returned as
 * data, because structured cloning keeps an error's message but drops its code.
 */
import type { MessagePort } from 'node:worker_threads';
import { CodedError, type ErrorJson } from '../../../machines/kernel/coded-error.ts';
import { poolError } from '../../../machines/pool/errors.ts';
import { useTerminationCell } from './termination.ts';

/** Reports that `done` of `total` units are complete. Throttled to one report per 50 ms. */
export type Progress = (done: number, total: number) => void;

/** The `run` export of a worker module. It may be synchronous. */
export type Run<Payload, Result> = (
  payload: Payload,
  progress: Progress,
) => Result | Promise<Result>;

/** A task as it is sent to a worker. */
export interface WorkerRequest {
  /** URL of the worker module. */
  readonly module: string;
  readonly payload: unknown;
  /** The port for progress reports. Absent if there is no listener. */
  readonly progress?: MessagePort;
  /** The cell of the task's `TerminationGuard`. Only for `bulk`. */
  readonly terminationCell?: Int32Array;
}

export type WorkerReply =
  | { readonly ok: true; readonly value: unknown }
  | { readonly ok: false; readonly error: ErrorJson };

/** The minimum time between progress reports. */
const PROGRESS_INTERVAL_MS = 50;

const loaded = new Map<string, Run<unknown, unknown>>();

export default async function runRequest(request: WorkerRequest): Promise<unknown> {
  useTerminationCell(request.terminationCell);
  try {
    const run = loaded.get(request.module) ?? (await load(request.module));
    const outcome = await run(request.payload, progressTo(request.progress));

    return { ok: true, value: outcome } satisfies WorkerReply;
  } catch (thrown) {
    return { ok: false, error: errorOf(thrown, request.module) } satisfies WorkerReply;
  } finally {
    request.progress?.close();
  }
}

async function load(url: string): Promise<Run<unknown, unknown>> {
  const module = (await import(url)) as { run?: unknown };
  if (typeof module.run !== 'function')
    throw new TypeError('The module does not export a function named run.');
  const run = module.run as Run<unknown, unknown>;
  loaded.set(url, run);
  return run;
}

function progressTo(port: MessagePort | undefined): Progress {
  let lastMs = Number.NEGATIVE_INFINITY;
  return (done, total) => {
    const nowMs = performance.now();
    if (port === undefined || nowMs - lastMs < PROGRESS_INTERVAL_MS) return;
    lastMs = nowMs;
    port.postMessage([done, total]);
  };
}

function errorOf(thrown: unknown, module: string): ErrorJson {
  if (thrown instanceof CodedError) return thrown.toJSON();
  const name = module.slice(module.lastIndexOf('/') + 1);
  const attempt = `The worker task ${name} failed.`;
  return poolError('MESH_ERR_POOL_TASK_FAILED', attempt, { cause: thrown }).toJSON();
}
