/** Checks a release against the stored actors of one supervisor or child, within a time limit. */
import { crc32 } from 'node:zlib';
import type { AnyStateMachine } from 'xstate';
import type { Clock } from '../../../../machines/kernel/clock.ts';
import type { Logger } from '../../../../supervisor/index.ts';
import { PAUSED } from '../../../../supervisor/keyed/admin/operations-store.ts';
import type { Kind } from '../../../../supervisor/keyed/kind.ts';
import { pagesOf } from '../../../../supervisor/keyed/pages.ts';
import { inputOf, parsed } from '../../../../supervisor/keyed/records.ts';
import type { ClusterStore, StoredRelease } from '../../../../supervisor/keyed/store.ts';
import { fromPlainJson } from '../../../../supervisor/durable/plain-json.ts';
import { isNewer, type DurableRecord } from '../../../../supervisor/durable/record.ts';
import { leavesOf } from '../../../../supervisor/durable/releases/chart.ts';
import type { SavedMachine } from '../../../../supervisor/durable/releases/fit.ts';
import {
  matchesEarlierFormat,
  releaseOf,
} from '../../../../supervisor/durable/releases/release.ts';
import { catchingRejection } from '../../../../supervisor/callbacks.ts';
import { onMisfitOf } from '../../../../supervisor/durable/resume-options.ts';
import { isMachine } from '../../../../supervisor/xstate/shape.ts';
import { Check, type Finding, type OldChart } from '../../testing/releases/check-release.ts';
import { SAMPLES, isAccepted, refusal, shortened } from './admission.ts';

export type Candidate = Pick<Kind, 'path' | 'template' | 'tag' | 'events' | 'release' | 'fields'>;

export interface StoredActor {
  readonly path: string;
  /** Null for an actor that needs no check. */
  readonly record: string | null;
}

interface Terms {
  readonly clock: Clock;
  readonly logger: Logger | undefined;
  /** The monotonic time at which the check stops. */
  readonly endMs: number;
}

/**
 * Rejects with MESH_ERR_CLUSTER_RELEASE_REFUSED if this release breaks actors, and warns of those that
 * were already broken. Returns the findings that later releases need not accept again.
 */
export async function checkActors(
  actors: AsyncIterable<StoredActor> | Iterable<StoredActor>,
  kind: Candidate,
  old: StoredRelease | undefined,
  { clock, logger, endMs }: Terms,
): Promise<string[]> {
  const { logic, resume } = kind.template;
  const { version } = kind.tag;
  // With `fresh`, the program has asked to restart the actors that do not fit.
  if (!isMachine(logic) || onMisfitOf(resume) === 'fresh') return [];

  const warn = (message: string): void => logger?.({ level: 'warn', message: shortened(message) });
  const { chart, finishing = [], shapes, traits, childHandlers } = old ?? {};
  const root = (chart as OldChart | undefined)?.root;
  const migratesTo = old?.migrate === undefined ? undefined : old.version;
  const known = {
    finishing,
    shapes,
    traits: traits as OldChart['traits'],
    childHandlers,
    migratesTo,
  };
  const check = new Check({ ...(root && { root }), ...known }, logic, {
    // As at run time, a machine without a version never migrates.
    migrate: version === undefined ? undefined : resume.migrate,
    version,
    accept: ['ends', 'begins', 'shifts'],
  });

  const caused = new Set<string>();
  let count = 0;
  let isPartial = false;
  for await (const { path, record } of actors) {
    if (clock.monotonicNow() > endMs) {
      isPartial = true;
      warn(
        `The release check for ${kind.path} reached its time limit after ${count} actors. To check all actors, run \`mesh machine check --journal\`.`,
      );
      break;
    }
    count++;
    if (!record) continue;
    // A library before 0.6.0 described releases in other ways, so only a record shows an unchanged machine.
    if (!old?.renamed && isWrittenBy(logic, version, record)) return [];
    for (const what of check.record(path, record, () => inputOf(kind, path)))
      if (!caused.has(what) && !wasBroken(record, kind, old)) caused.add(what);
  }

  const describe = ({ what, stored, sample }: Pick<Finding, 'what' | 'stored' | 'sample'>) =>
    `${what} (${isPartial ? 'at least ' : ''}${stored} stored, such as ${sample})`;
  const { findings } = check.result();
  const problems = findings.filter((finding) => !finding.isAccepted);
  const added = problems.filter(({ what }) => caused.has(what) && !old?.accepted?.includes(what));
  const earlier = problems.filter((finding) => !added.includes(finding));
  const isOnlyStranded = added.every(({ type }) => type === 'stranded');
  if (added.length > 0)
    refuse(kind, added.map(describe), isOnlyStranded ? 'stranded' : 'misfits', logger);
  if (earlier.length > 0)
    warn(
      `Some actors of ${kind.path} do not fit, as may have been the case before this release: ${earlier.map(describe).join('; ')}.`,
    );

  // A finding that no longer occurs is forgotten, so that it is refused if it comes back.
  return problems.map(({ what }) => what);
}

/** Throws MESH_ERR_CLUSTER_RELEASE_REFUSED, unless `MESH_ACCEPT` accepts this type of problem. */
export function refuse(
  { path }: Candidate,
  problems: readonly string[],
  type: 'misfits' | 'stranded',
  logger: Logger | undefined,
): void {
  const message = `This release cannot run the actors of ${path}: ${problems.join('; ')}.`;
  const cure =
    type === 'stranded' ? ' If they no longer need to finish, set MESH_ACCEPT=stranded.' : '';
  const details = { path, problems, ...(type === 'stranded' && { finding: type }) };
  if (!isAccepted(type)) throw refusal(message + cure, { details });
  logger?.({
    level: 'warn',
    message: `${shortened(message)} It starts because MESH_ACCEPT is set.`,
  });
}

function isWrittenBy(machine: AnyStateMachine, version: string | undefined, text: string): boolean {
  const { release, ...head } = parsed(text);
  const hasFingerprint = release === releaseOf(machine) || matchesEarlierFormat(machine, release);
  return head.machine === machine.id && head.version === version && hasFingerprint;
}

/** Whether the previous release could not read the record either, as far as its description shows. */
function wasBroken(
  text: string,
  { template, tag }: Candidate,
  old: StoredRelease | undefined,
): boolean {
  const { machine, version, snapshot } = parsed(text);
  const isFinished = snapshot?.status === 'done';
  const chart = old?.chart as OldChart | undefined;
  // Where an earlier library stored too little, only the actors that it checked too are refused.
  if (!old || !chart?.root) return isFinished;
  if (!old.renamed && !isFinished) return false;
  if (machine !== chart.name || (!isFinished && isNewer(version, old.version))) return true;
  if (machine !== tag.machine) return false;

  const { migrate } = template.resume;
  const wasMigrated = old.migrate !== undefined && version !== old.version;
  if (wasMigrated && old.migrate !== crc32(String(migrate))) return !old.renamed;
  try {
    const saved = (fromPlainJson(text) as DurableRecord).snapshot;
    const seen = wasMigrated
      ? catchingRejection(migrate?.(saved as never, version), () => {})
      : saved;
    return leavesOf((seen as SavedMachine).value).some(
      (leaf) =>
        !hasState(chart.root, leaf) &&
        !old.renamed?.some((name) => `${leaf}.`.startsWith(`${name}.`)),
    );
  } catch {
    // The previous release had the same `migrate`, and failed in the same way.
    return true;
  }
}

const hasState = ({ states }: OldChart['root'], path: string): boolean =>
  states.some(
    (state) =>
      path === state.key ||
      (path.startsWith(`${state.key}.`) && hasState(state, path.slice(state.key.length + 1))),
  );

export async function* keyedActors(
  store: ClusterStore,
  supervisor: string,
): AsyncGenerator<StoredActor> {
  for await (const paths of pathsOf(store, supervisor)) {
    const unknown = paths.map((path) => ({ path, rev: 0 }));
    for await (const { rows } of pagesOf(unknown, (some) => store.load(some)))
      for (const { path, record, heldCode, isIntact } of rows.values()) {
        // The release does no harm to an actor that is already suspended or corrupt.
        const isAffected = isIntact !== false && (heldCode ?? PAUSED) === PAUSED;
        yield { path, record: isAffected ? record : null };
      }
  }
}

/** Yields each actor once: first samples of each state, and then the rest. */
async function* pathsOf(store: ClusterStore, supervisor: string): AsyncGenerator<string[]> {
  const sampled = new Set<string>();
  const page = { untilMs: Number.MAX_SAFE_INTEGER, isHeld: undefined, after: '', limit: SAMPLES };
  for (const state of await store.states()) {
    const actors = await store.list(supervisor, { ...page, states: [state] });
    for (const { path } of actors) sampled.add(path);
    yield actors.map(({ path }) => path);
  }

  for (let after: string | undefined = ''; after !== undefined;) {
    const paths: readonly string[] = await store.paths(supervisor, after);
    yield paths.filter((path) => !sampled.has(path));
    after = paths.at(-1);
  }
}
