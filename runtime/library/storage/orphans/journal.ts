/** Compares a tree with everything that its journal file stores. All paths are stored names. */
import { isSupervisorSpec, resumeOf } from '../../../../supervisor/child-spec.ts';
import { tagOf } from '../../../../supervisor/durable/xstate-durable.ts';
import { isWithin, rootOf } from '../../../../supervisor/former-paths.ts';
import type { Journal, SupervisorSpec, Tree } from '../../../../supervisor/index.ts';
import { parsed } from '../../../../supervisor/keyed/records.ts';
import { databaseOf, eraseDeleted } from '../journal/journal.sqlite.ts';
import { afterTrial } from '../keyed/admission.ts';
import { dropInJournal, dropInSqlite, logDropped } from './drop.ts';
import { checkMachines } from './machines.ts';
import { hasTable, readOutlines, saveOutline, type Outline } from './outline.ts';
import { Places } from './places.ts';
import {
  displacedIn,
  dropFilter,
  reportOrphans,
  type CheckOptions,
  type Orphans,
} from './report.ts';
import { storedKind, type StoredGroup } from './store.ts';

interface Group extends StoredGroup {
  readonly isKeyed?: boolean;
  /** Set if the group's supervisor is in the tree, so that `startChild` could add the group. */
  readonly vacancy?: string | undefined;
}

interface Contents {
  /** The actors of each spec that has stored any. Keyed actors are not listed. */
  readonly placed: Map<string, string[]>;
  readonly missing: Group[];
}

/** The trees of this process that are running on each journal. */
const running = new WeakMap<Journal, Set<Places>>();

/**
 * Reports the journal's orphans, and checks the actors that are not keyed against their machines. Call
 * the result once the tree has started. Rejects with MESH_ERR_CLUSTER_RELEASE_REFUSED.
 */
export async function checkJournal(
  spec: SupervisorSpec,
  journal: Journal,
  options: CheckOptions,
): Promise<(tree: Tree) => Promise<void>> {
  const { drop = [], logger } = options;
  const isDropped = dropFilter(spec, drop);
  const db = databaseOf(journal);
  const places = new Places(spec, journal);
  const trees = running.get(journal) ?? new Set();
  running.set(journal, trees);

  const outlines = db ? readOutlines(db) : [];
  const own = outlines.filter(
    ({ root, names }) => root === spec.id || names.some((name) => places.isFixed(name)),
  );
  const previous = own.length > 0 ? own : outlines;
  const undone = outlines.filter((old) => old.displaced?.some((name) => places.isFixed(name)));

  const contents = readRecords(journal, places, [
    ...drop,
    ...previous.flatMap((old) => old.orphans),
  ]);
  await addKeyed(contents, journal, places, options);
  const isRunElsewhere = (name: string) =>
    rootOf(name) !== spec.id && trees.values().some((other) => other.isFixed(name));
  const missing = contents.missing.filter(({ path }) => !isRunElsewhere(path));
  const kept = missing.filter(({ path, actors }) => actors > 0 && !isDropped(path));
  const orphans = classify(kept, places, contents.placed, previous);
  reportOrphans(orphans, places.formerPaths, options);

  const outline: Outline = {
    root: spec.id,
    names: [...places.specs.keys()],
    moves: places.formerPaths.moves,
    orphans: orphans
      .filter(({ isNew, isUncertain }) => isNew || !isUncertain)
      .map(({ path }) => path),
    displaced: displacedIn(
      orphans,
      own.flatMap(({ displaced = [] }) => displaced),
    ),
    releases: await checkMachines(journal, places, contents.placed, own, options),
  };

  const finish = async (): Promise<void> => {
    if (db) saveOutline(db, outline, [...own, ...undone]);
    for (const { path, isKeyed } of missing.filter((group) => isDropped(group.path))) {
      dropInJournal(
        journal,
        (actor) => isWithin(actor, path) && places.find(actor).type === 'missing',
      );
      if (db && isKeyed) await dropInSqlite(db, path);
      eraseDeleted(journal);
      logDropped(logger, path);
    }
  };
  return (tree) => {
    trees.add(places);
    void tree.ended.then(() => trees.delete(places));
    return afterTrial(tree, options, finish);
  };
}

/** The actors below one of the `separate` names form a group of their own. */
function readRecords(journal: Journal, places: Places, separate: readonly string[]): Contents {
  const placed = new Map<string, string[]>();
  const groups = new Map<string, Group>();

  for (const actor of journal.paths?.() ?? []) {
    if (actor.includes('//')) continue;
    const placement = places.find(actor);
    if (placement.type === 'placed') {
      const { place = '' } = placement;
      const actors = placed.get(place);
      if (actors) actors.push(actor);
      else placed.set(place, [actor]);
      continue;
    }

    // An actor that finished without a result has only event IDs.
    const record = journal.load(actor)?.record;
    if (!record) continue;
    const { name, vacancy } = placement;
    const path = separate.find((inner) => isWithin(actor, inner) && isWithin(inner, name)) ?? name;
    const group = groups.get(path) ?? {
      path,
      actors: 0,
      sample: actor,
      machine: parsed(record).machine,
    };
    groups.set(path, { ...group, vacancy, actors: group.actors + 1 });
  }
  return { placed, missing: [...groups.values()] };
}

async function addKeyed(
  { placed, missing }: Contents,
  journal: Journal,
  { specs }: Places,
  { clock }: CheckOptions,
): Promise<void> {
  const db = databaseOf(journal);
  if (!db || !hasTable(db, 'mesh_supervisor')) return;

  const store = (await import('../sqlite/store.sqlite.ts')).openSqliteStore(clock, journal);
  for (const { path } of await store.supervisors()) {
    const spec = specs.get(path);
    if (spec?.type === 'supervisor' && spec.keyed)
      placed.set(`${path}/${spec.children?.[0]?.id}`, []);
    else missing.push({ ...(await storedKind(store, path)), isKeyed: true });
  }
}

/** Without an outline, a group counts as newly orphaned if it seems to have moved or been replaced. */
function classify(
  groups: readonly Group[],
  places: Places,
  placed: Contents['placed'],
  previous: readonly Outline[],
): Orphans[] {
  if (groups.length === 0) return [];
  const wasInTree = new Set(previous.flatMap(({ names }) => names));
  const wasOrphaned = new Set(previous.flatMap(({ orphans }) => orphans));
  const roots = new Set(places.specs.keys().map(rootOf));
  const durable = [...places.specs].flatMap(([place, spec]) =>
    isSupervisorSpec(spec) || !resumeOf(spec) ? [] : { place, ...tagOf(spec.logic, undefined) },
  );

  return groups.flatMap((group): Orphans | [] => {
    const { path, sample, vacancy } = group;
    const hasParent = vacancy !== undefined;
    const similar = durable.filter(({ machine }) => machine === group.machine);
    const isForeign = similar.length === 0 && !roots.has(rootOf(path));
    if (wasOrphaned.has(path)) return { ...group, isNew: false, isUncertain: false };

    if (previous.length > 0) {
      const isNew = wasInTree.has(vacancy ?? path);
      // Nothing else tells a removed child from one that was added with `remember: false`.
      return hasParent && !isNew ? [] : { ...group, isNew, isUncertain: isForeign };
    }

    const hasMoved = similar.some(({ place }) => !placed.has(place));
    const isNew = hasMoved || (placed.size === 0 && !hasParent);
    return { ...group, isNew, isUncertain: isForeign || (hasParent && sample === path) };
  });
}
