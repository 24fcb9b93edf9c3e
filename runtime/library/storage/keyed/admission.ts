/** What all checks of a release share: the trial's files, `MESH_ACCEPT` and the refusal. */
import { readFileSync, writeFileSync } from 'node:fs';
import { pause } from '../../../../machines/kernel/clock.ts';
import { codeOf, errorMessage, type CodedError } from '../../../../machines/kernel/coded-error.ts';
import type { Logger, Tree, TreeOptions } from '../../../../supervisor/index.ts';
import { clusterError } from '../../../../supervisor/keyed/errors.ts';

/** The check stops after this long, so that a start with any number of actors takes under 10 s. */
export const CHECK_MS = 7000;
/** This many actors of each state are checked first. */
export const SAMPLES = 20;
/** `mesh` shows a refusal of up to this length. */
const MESSAGE_CHARS_MAX = 900;
/** How often postponed work looks whether it may run. */
const POLL_MS = 250;
const REFUSED = 'MESH_ERR_CLUSTER_RELEASE_REFUSED';

export const shortened = (text: string): string =>
  text.length > MESSAGE_CHARS_MAX ? `${text.slice(0, MESSAGE_CHARS_MAX - 1)}…` : text;

interface RefusalOptions {
  readonly hint?: string;
  readonly details: {
    readonly path: string;
    readonly problems?: readonly string[];
    /** `mesh` chooses its advice by this code. It is absent for actors that do not fit. */
    readonly finding?: 'stranded' | 'orphans' | 'temporary';
  };
}

export const refusal = (message: string, more: RefusalOptions) =>
  clusterError(REFUSED, shortened(message), more);

/** `MESH_ACCEPT` is a list with commas, in which `misfits` accepts every finding. */
export function isAccepted(finding: 'misfits' | 'stranded' | 'orphans'): boolean {
  const accepted = process.env['MESH_ACCEPT']?.split(',').map((word) => word.trim()) ?? [];
  return accepted.includes(finding) || accepted.includes('misfits');
}

export function isOnTrial(): boolean {
  const file = process.env['MESH_TRIAL_FILE'];
  return file ? contentOf(file) !== undefined : false;
}

/** A deployment with `mesh` is checked even if the program has switched the check off. */
export const isChecked = ({ checkRelease }: { readonly checkRelease?: boolean | undefined }) =>
  checkRelease !== false || isOnTrial();

/**
 * Runs work that a reverted release must not have done. If it has to wait for the trial or for
 * `mayRun`, it waits in the background until the tree ends. A failure is logged.
 */
export async function afterTrial(
  tree: Tree,
  { clock, logger }: Pick<TreeOptions, 'clock'> & { readonly logger?: Logger | undefined },
  work: () => Promise<void>,
  mayRun = async (): Promise<boolean> => true,
): Promise<void> {
  const attempt = async (): Promise<'over' | 'postponed'> => {
    try {
      if (isOnTrial() || !(await mayRun())) return 'postponed';
      await work();
    } catch (error) {
      const message = `Updating the journal for this release of ${tree.path} failed, and is tried again at the next start: ${errorMessage(error)}`;
      logger?.({ level: 'warn', message, details: error });
    }
    return 'over';
  };
  if ((await attempt()) === 'over') return;

  const ended = new AbortController();
  const poll = async (): Promise<void> => {
    do await pause(clock, POLL_MS, ended.signal);
    while (!ended.signal.aborted && (await attempt()) === 'postponed');
  };
  void tree.ended.then(() => ended.abort());
  void poll();
}

/**
 * Tells `mesh` how the admission goes, because the program may catch the error. The deployment shows
 * the warnings that `start` logs, as far as they fit.
 */
export async function reportedToMesh<Result>(
  logger: Logger | undefined,
  start: (logger: Logger | undefined) => Promise<Result>,
): Promise<Result> {
  const file = process.env['MESH_TRIAL_FILE'];
  if (!file) return start(logger);
  let warning: string | undefined;
  const report = (state: string, message?: string, finding?: unknown): void => {
    try {
      // The refusal of another tree in this process stands.
      if (contentOf(`${file}.report`)?.includes('"refused"') !== true)
        writeFileSync(`${file}.report`, JSON.stringify({ state, message, finding }));
    } catch {
      // A refusal still rejects `startTree`.
    }
  };
  report('checking');
  try {
    return await start((entry) => {
      warning = shortened(warning ? `${warning} ${entry.message}` : entry.message);
      return logger?.(entry);
    });
  } catch (error) {
    if (codeOf(error) === REFUSED)
      report('refused', errorMessage(error), (error as CodedError).details?.['finding']);
    throw error;
  } finally {
    report('passed', warning);
  }
}

/** Returns undefined only for a file that does not exist. */
export function contentOf(file: string): string | undefined {
  try {
    return readFileSync(file, 'utf8');
  } catch (error) {
    return codeOf(error) === 'ENOENT' ? undefined : '';
  }
}
