/**
 * Admits a release of the program to its journal. It checks the release against the stored actors,
 * and connects the trial in `supervisor/keyed/trial.ts` to the files with which `mesh` controls it.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { crc32 } from 'node:zlib';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { clusterError } from '../../../supervisor/keyed/errors.ts';
import { slotOf } from '../../../supervisor/keyed/kind.ts';
import { SLOTS, type ClusterStore, type StoredRelease } from '../../../supervisor/keyed/store.ts';
import type { Admission } from '../../../supervisor/keyed/trial.ts';
import { isNewer } from '../../../supervisor/durable/record.ts';
import type { Logger } from '../../../supervisor/index.ts';
import { isMachine } from '../../../supervisor/xstate/shape.ts';
import { chartOf } from '../../charts/chart.ts';
import { finishingStates } from '../../charts/releases/finishing.ts';
import type { Candidate } from './release-check.ts';

/** The check stops after this long, so that a start with any number of actors takes under 10 s. */
const CHECK_MS = 7000;
/** `mesh` shows a refusal of up to this length. */
const MESSAGE_CHARS_MAX = 900;
const REFUSED = 'MESH_ERR_CLUSTER_RELEASE_REFUSED';

interface AdmitOptions {
  readonly clock: Clock;
  readonly logger: Logger | undefined;
  readonly owns: boolean;
  readonly checkRelease: boolean;
}

/** Rejects with MESH_ERR_CLUSTER_RELEASE_REFUSED. It only reads the store. */
export async function admit(
  store: ClusterStore,
  kinds: readonly Candidate[],
  options: AdmitOptions,
): Promise<Admission> {
  const file = process.env['MESH_TRIAL_FILE'];
  const running = await store.releases();
  const isChecked = Boolean(file) || options.checkRelease;
  const outdated = store.outdated?.('This release was not checked, because the check');
  if (outdated && isChecked && options.owns)
    options.logger?.({ level: 'warn', message: `${outdated.message} ${outdated.hint}` });
  const releases =
    options.owns && !outdated
      ? await changedReleases(store, kinds, running, isChecked, options)
      : [];
  const mode = file ? contentOf(file) : undefined;
  if (!file || mode === undefined) return { releases };
  let isOver = false;
  const trial = {
    running,
    isAlone: mode.trim() === 'alone',
    isOver: () => (isOver ||= contentOf(file) === undefined),
  };
  return { releases, trial };
}

/**
 * Tells `mesh` how the admission goes, because the program may catch the error. The deployment shows
 * the first warning that `start` logs.
 */
export async function reportedToMesh<Result>(
  logger: AdmitOptions['logger'],
  start: (logger: AdmitOptions['logger']) => Promise<Result>,
): Promise<Result> {
  const file = process.env['MESH_TRIAL_FILE'];
  if (!file) return start(logger);
  let warning: string | undefined;
  const report = (state: string, message?: string): void => {
    try {
      // The refusal of another tree in this process stands.
      if (contentOf(`${file}.report`)?.includes('"refused"') !== true)
        writeFileSync(`${file}.report`, JSON.stringify({ state, message }));
    } catch {
      // A refusal still rejects `startTree`.
    }
  };
  report('checking');
  try {
    return await start((entry) => {
      warning ??= entry.message;
      return logger?.(entry);
    });
  } catch (error) {
    if (codeOf(error) === REFUSED) report('refused', errorMessage(error));
    throw error;
  } finally {
    report('passed', warning);
  }
}

/** Returns undefined only for a file that does not exist. */
function contentOf(file: string): string | undefined {
  try {
    return readFileSync(file, 'utf8');
  } catch (error) {
    return codeOf(error) === 'ENOENT' ? undefined : '';
  }
}

function describe({ path, release: id, tag, events, template }: Candidate): StoredRelease {
  const { logic, resume } = template;
  const migrate = resume.migrate && crc32(String(resume.migrate));
  const outline = isMachine(logic) && { chart: chartOf(logic), finishing: finishingStates(logic) };
  return { path, id, version: tag.version, events, migrate, ...outline };
}

/** The parts of a release on which the result of the check depends. */
const checkedIn = (release: StoredRelease | undefined): string =>
  JSON.stringify([release?.id, release?.finishing, release?.migrate]);

/** Returns the releases to store, after checking those that differ from the running ones. */
async function changedReleases(
  store: ClusterStore,
  kinds: readonly Candidate[],
  running: readonly StoredRelease[],
  isChecked: boolean,
  { clock, logger }: AdmitOptions,
): Promise<StoredRelease[]> {
  const endMs = clock.monotonicNow() + CHECK_MS;
  const releases: StoredRelease[] = [];
  for (const [at, kind] of kinds.entries()) {
    const old = running.find(({ path }) => path === kind.path);
    const release = describe(kind);
    let accepted = old?.accepted ?? [];
    const isChanged = checkedIn(old) !== checkedIn(release);
    if (!isChanged && JSON.stringify(old?.chart) === JSON.stringify(release.chart)) continue;
    const newer = await newerVersion(store, kind);
    const problems = newer ? [newer] : [];
    if (isChecked && isChanged && !newer) {
      const { checkStored } = await import('./release-check.ts');
      const budgetMs = (endMs - clock.monotonicNow()) / (kinds.length - at);
      const found = await checkStored(store, kind, old, { clock, logger, budgetMs });
      for (const { what, stored, sample } of found)
        if (!accepted.includes(what))
          problems.push(`${what} (${stored} stored, such as ${sample})`);
      // A finding that no longer occurs is forgotten, so that it is refused if it comes back.
      accepted = found.map(({ what }) => what);
    }
    if (isChecked && problems.length > 0) {
      const all = `This release cannot run the actors of ${kind.path}: ${problems.join('; ')}.`;
      const message =
        all.length > MESSAGE_CHARS_MAX ? `${all.slice(0, MESSAGE_CHARS_MAX - 1)}…` : all;
      if (process.env['MESH_ACCEPT'] !== 'misfits')
        throw clusterError(REFUSED, message, { details: { path: kind.path, problems } });
      logger?.({ level: 'warn', message: `${message} It starts because MESH_ACCEPT is set.` });
    }
    // The newer release still has the actors.
    if (!newer) releases.push({ ...release, accepted });
  }
  return releases;
}

/** Describes a higher version that has written to the kind's slots, or that may still do so. */
async function newerVersion(store: ClusterStore, kind: Candidate): Promise<string | undefined> {
  const own = kind.tag.version;
  const isHigher = (version: unknown): version is string =>
    typeof version === 'string' && isNewer(version || undefined, own);
  const pool = (await store.supervisors()).find(({ path }) => path === kind.path);
  if (!pool) return undefined;
  const { slots, processes } = await store.layout();
  const written = slots.filter(
    ({ slot, version }) =>
      slot >= pool.firstSlot && slot < pool.firstSlot + SLOTS && isHigher(version),
  );
  const version = written[0]?.version;
  const hint = `and this release has ${own ? `version ${own}` : 'no version'}. Give its machine a higher version`;
  if (version === undefined) {
    const live = processes.map(({ versions }) => versions?.[kind.path]).find(isHigher);
    return live && `version ${live} runs them, ${hint}`;
  }
  const blocked = new Set(written.map(({ slot }) => slot));
  const isBlocked = (path: string): boolean => blocked.has(slotOf(pool, path));
  const paths = await store.paths(kind.path, '');
  const sample = paths.find(isBlocked);
  return `version ${version} has written to them${sample ? ` (such as ${sample})` : ''}, ${hint}`;
}
