/**
 * The recent runs of a job on this server, stored as `jobs/APP.json`, and helpers that interpret
 * them.
 */
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { JOBS } from '../../../actors/workload/paths.ts';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { LastError } from '../../../supervisor/index.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import type { JobRun } from '../control/mesh-control.ts';

export const RUNS_KEPT = 100;
/** Recorded for a run that was active when the runtime crashed or the server lost power. */
export const LOST = {
  failure: 'The mesh could not record how this run ended.',
  isInterrupted: true,
};

const startOf = ({ startedAt, due }: JobRun): string => startedAt ?? due ?? '';

export const newestFirst = (runs: readonly JobRun[]): JobRun[] =>
  runs.toSorted((a, b) => startOf(b).localeCompare(startOf(a)));

export const historyPath = (folder: string, app: string): string => join(folder, `${app}.json`);

/** Newest first. Throws MESH_ERR_FABRIC_JOB_HISTORY if the file is damaged. */
export function readHistory(folder: string, app: string): readonly JobRun[] {
  const path = historyPath(folder, app);
  try {
    const runs: unknown = JSON.parse(readFileSync(path, 'utf8'));
    if (Array.isArray(runs) && runs.every((run) => typeof run?.instance === 'string'))
      return runs as readonly JobRun[];
    throw new Error('it is not a list of runs');
  } catch (cause) {
    if (codeOf(cause) === 'ENOENT') return [];
    throw fabricError(
      'MESH_ERR_FABRIC_JOB_HISTORY',
      `The run history ${path} cannot be read: ${errorMessage(cause)}.`,
      { cause, details: { app } },
    );
  }
}

export async function writeHistory(
  folder: string,
  app: string,
  runs: readonly JobRun[],
): Promise<void> {
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const text = JSON.stringify(runs.slice(0, RUNS_KEPT));
  await writeFileAtomic(historyPath(folder, app), text, { mode: 0o600 });
}

/** Whether a user or a shutdown stopped the run. Such a run says nothing about the job's health. */
export const wasInterrupted = ({ isInterrupted, failure, exitCode, signal }: JobRun): boolean =>
  isInterrupted === true ||
  (failure === null &&
    (signal === 'SIGINT' || signal === 'SIGTERM' || exitCode === 130 || exitCode === 143));

/** Why a finished run failed, as a sentence. Null if it succeeded. */
export function failureOf({ failure, exitCode, signal }: JobRun): string | null {
  if (failure !== null || exitCode === 0) return failure;
  return `The process ${signal === null ? `exited with code ${exitCode}` : `was terminated by ${signal}`}.`;
}

/**
 * The latest scheduled time that an active run has blocked, unless a run that started later has
 * succeeded. The end of the blocking run does not count: a job that always takes longer than its
 * interval would fail and recover for ever.
 */
export function blockedTimeOf(runs: readonly JobRun[]): string | undefined {
  const last = newestFirst(runs).find(
    (run) => run.isBlocked === true || (run.endedAt !== null && failureOf(run) === null),
  );
  return last?.isBlocked === true ? startOf(last) : undefined;
}

export const formatBlocked = (time: string): string =>
  `run at ${time} was skipped, because an earlier run was still active`;

/** The last failed run on this server, if `path` is the actor of a job. */
export function lastFailedRun(folder: string, path: string): LastError | undefined {
  if (!path.startsWith(`${JOBS}/`)) return undefined;
  try {
    for (const run of readHistory(folder, path.slice(JOBS.length + 1))) {
      const message = failureOf(run);
      if (run.endedAt !== null && message !== null && !wasInterrupted(run))
        return { message, atMs: Date.parse(run.endedAt) };
    }
  } catch {
    // A damaged history crashes the job's actor, so the tree already shows that error.
  }
  return undefined;
}
