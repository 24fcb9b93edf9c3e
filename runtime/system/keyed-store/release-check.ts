/** Checks a release against the stored actors of one keyed supervisor, within a time limit. */
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { Logger } from '../../../supervisor/index.ts';
import { PAUSED } from '../../../supervisor/keyed/admin/operations-store.ts';
import type { Kind } from '../../../supervisor/keyed/kind.ts';
import { pagesOf } from '../../../supervisor/keyed/pages.ts';
import { inputOf } from '../../../supervisor/keyed/records.ts';
import type { ClusterStore, StoredRelease } from '../../../supervisor/keyed/store.ts';
import { onMisfitOf } from '../../../supervisor/durable/resume-options.ts';
import { isMachine } from '../../../supervisor/xstate/shape.ts';
import { Check, type Finding } from '../../charts/releases/check-release.ts';

export type Candidate = Omit<Kind, 'firstSlot'>;

/** This many actors of each state are checked before all the others. */
const SAMPLES = 20;

/** Returns the findings that suspend or strand actors. */
export async function checkStored(
  store: ClusterStore,
  kind: Candidate,
  old: StoredRelease | undefined,
  { clock, logger, budgetMs }: { clock: Clock; logger: Logger | undefined; budgetMs: number },
): Promise<Finding[]> {
  const { logic, resume } = kind.template;
  const { version } = kind.tag;
  // With `fresh`, the program has asked to restart the actors that do not fit.
  if (!isMachine(logic) || onMisfitOf(resume) === 'fresh') return [];
  const endMs = clock.monotonicNow() + budgetMs;
  const check = new Check({ finishing: old?.finishing ?? [] }, logic, {
    // As at run time, a machine without a version never migrates.
    migrate: version === undefined ? undefined : resume.migrate,
    version,
    accept: ['ends', 'begins', 'shifts'],
  });
  let count = 0;
  const checkAll = async (): Promise<boolean> => {
    for await (const paths of pathsOf(store, kind.path)) {
      if (clock.monotonicNow() > endMs) return false;
      const unknown = paths.map((path) => ({ path, rev: 0 }));
      for await (const { rows } of pagesOf(unknown, (some) => store.load(some)))
        for (const { path, record, heldCode, isIntact } of rows.values()) {
          if (clock.monotonicNow() > endMs) return false;
          count++;
          // The release does no harm to an actor that is already suspended or corrupt.
          if (record && isIntact !== false && (heldCode ?? PAUSED) === PAUSED)
            check.record(path, record, () => inputOf(kind, path));
        }
    }
    return true;
  };
  if (!(await checkAll())) {
    const message = `The release check for ${kind.path} reached its time limit after ${count} actors, starting with samples of each state. To check all actors, run \`mesh machine check --journal\`.`;
    logger?.({ level: 'warn', message });
  }
  return check.result().findings.filter(({ isAccepted }) => !isAccepted);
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
