/**
 * Lets a tree with `formerPath` use its own paths, while the store keeps the former ones. No row
 * changes its name, so the previous release can run the same actors at the same time.
 */
import { rootOf, type FormerPaths } from '../former-paths.ts';
import { releaseKey } from './admin/operations-store.ts';
import type { Changes, ClusterStore } from './store.ts';

type Translate = (path: string) => string;

/** The path of a corrupt row can have any type. */
const withPath = <Row extends { readonly path: string }>(row: Row, translate: Translate): Row =>
  typeof row.path === 'string' ? { ...row, path: translate(row.path) } : row;

/** Translates the supervisors that a process announces, and leaves out those that `keeps` rejects. */
function withVersions<Row extends { readonly versions: object }>(
  row: Row,
  translate: Translate,
  keeps: (path: string) => boolean = () => true,
): Row {
  const entries = Object.entries({ ...row.versions }).flatMap(([key, version]) => {
    const prefix = key.startsWith(releaseKey('')) ? releaseKey('') : '';
    const path = key.slice(prefix.length);
    return keeps(path) ? [[prefix + translate(path), version] as const] : [];
  });
  return { ...row, versions: Object.fromEntries(entries) };
}

function storedChanges(changes: Changes, toStored: Translate): Changes {
  const list = <Row extends { readonly path: string }>(rows: readonly Row[]): Row[] =>
    rows.map((row) => withPath(row, toStored));
  const map = <Row extends { readonly path: string }>(rows: Map<string, Row>): Map<string, Row> =>
    new Map(Array.from(rows, ([key, row]) => [toStored(key), withPath(row, toStored)]));

  return {
    ...changes,
    ...(changes.condition && { condition: withPath(changes.condition, toStored) }),
    actors: map(changes.actors),
    calls: map(changes.calls),
    fields: map(changes.fields),
    crashes: map(changes.crashes),
    ignored: map(changes.ignored),
    failures: map(changes.failures),
    log: list(changes.log),
    states: map(changes.states),
    attempts: map(changes.attempts),
    messages: list(changes.messages),
    dead: list(changes.dead),
    receipts: list(changes.receipts),
    quarantined: list(changes.quarantined),
    suspensions: list(changes.suspensions),
    expired: list(changes.expired),
    ended: list(changes.ended),
    woken: changes.woken.map(toStored),
    lifted: changes.lifted.map(toStored),
    deleted: changes.deleted.map(toStored),
  };
}

/** The methods that neither take nor return a path. The compiler demands all others. */
type Pathless =
  | 'addTables'
  | 'createSplitter'
  | 'presence'
  | 'callQueue'
  | 'join'
  | 'evict'
  | 'leave'
  | 'move'
  | 'ages'
  | 'remove'
  | 'releaseScans'
  | 'unindexed'
  | 'states'
  | 'results'
  | 'clearAttempts'
  | 'close';

export function movedStore(store: ClusterStore, formerPaths: FormerPaths): ClusterStore {
  const { moves, roots, toStored, toCurrent, isInUse } = formerPaths;
  if (moves.length === 0) return store;

  const stored = <Row extends { readonly path: string }>(rows: readonly Row[]): Row[] =>
    rows.map((row) => withPath(row, toStored));
  const current = <Row extends { readonly path: string }>(rows: readonly Row[]): Row[] =>
    rows
      .filter(({ path }) => typeof path !== 'string' || isInUse(path))
      .map((row) => withPath(row, toCurrent));
  const processes = <Row extends { readonly versions: object }>(rows: readonly Row[]): Row[] =>
    rows.map((row) => withVersions(row, toCurrent, isInUse));
  const selected = ({ except, also, ...rest }: Parameters<ClusterStore['due']>[0]) => ({
    ...rest,
    except: except.map(toStored),
    also: also.map(toStored),
  });
  const postWith = store.postWith?.bind(store);
  const countWith = store.countWith?.bind(store);

  const translated: Omit<ClusterStore, Pathless> = {
    register: (supervisors) => store.register(supervisors.map(toStored)),
    supervisors: () => store.supervisors().then(current),
    releases: () => store.releases().then(current),
    saveRelease: (release) => store.saveRelease(withPath(release, toStored)),
    heartbeat: (heartbeat) => store.heartbeat(withVersions(heartbeat, toStored)).then(processes),
    hosts: () => store.hosts().then(processes),
    async layout() {
      const layout = await store.layout();
      return { ...layout, processes: processes(layout.processes) };
    },

    post: (sender, batch, messages) => store.post(sender, batch, stored(messages)),
    ...(postWith && {
      postWith: (client, message) => postWith(client, withPath(message, toStored)),
    }),
    ...(countWith && {
      countWith: (client, mailbox, scannedMax) =>
        countWith(client, withPath(mailbox, toStored), scannedMax),
    }),
    reusedIds: (messages) => store.reusedIds(stored(messages)),
    renewIds: (ids) => store.renewIds(stored(ids)),
    addDeadLetter: (letter, seq) => store.addDeadLetter(withPath(letter, toStored), seq),
    outcomes: (ids, options) => store.outcomes(stored(ids), options),
    // The caller adds up all rows, to see whether the count is complete.
    backlog: async (...range) =>
      (await store.backlog(...range)).map((row) => withPath(row, toCurrent)),
    messages: (selection, after) => store.messages(selected(selection), after).then(current),
    requested: (selection) => store.requested(selected(selection)).then(current),
    async replies(prefix) {
      const local = prefix.slice(rootOf(prefix).length);
      const prefixes = new Set([prefix, ...roots.map((root) => root + local)]);
      return (await Promise.all(prefixes.values().map((start) => store.replies(start)))).flat();
    },

    async due(selection, nowMs) {
      const due = await store.due(selected(selection), nowMs);
      return { ...due, paths: due.paths.map(toCurrent) };
    },
    waitingCalls: (selection, name, limit) =>
      store.waitingCalls(selected(selection), name, limit).then(current),
    load: (actors) => store.load(stored(actors)).then(current),
    paths: async (supervisor, after) =>
      (await store.paths(toStored(supervisor), toStored(after))).map(toCurrent),
    commit: (node, number, changes) => store.commit(node, number, storedChanges(changes, toStored)),
    cleanUp: (nowMs, rules, retention = []) =>
      store.cleanUp(
        nowMs,
        rules?.map((rule) => ({ ...rule, supervisor: toStored(rule.supervisor) })),
        stored(retention),
      ),

    async overview() {
      const overview = await store.overview();
      return {
        ...overview,
        processes: processes(overview.processes),
        supervisors: current(overview.supervisors),
        oldest: current(overview.oldest),
        held: current(overview.held),
        failing: current(overview.failing),
        dead: current(overview.dead),
        quarantined: current(overview.quarantined),
      };
    },
    find: (prefix, limit, after = '') =>
      store.find(toStored(prefix), limit, toStored(after)).then(current),
    counts: (supervisor, ...age) => store.counts(toStored(supervisor), ...age),
    suspendedCounts: (supervisor, ...age) => store.suspendedCounts(toStored(supervisor), ...age),
    total: (supervisor) => store.total(toStored(supervisor)),
    list: (supervisor, page) =>
      store.list(toStored(supervisor), { ...page, after: toStored(page.after) }).then(current),
    async fieldIndex(...field) {
      const index = await store.fieldIndex(...field);
      return { ...index, path: index.path ? toCurrent(index.path) : null };
    },
    entryTimes: (paths) => store.entryTimes(paths.map(toStored)).then(current),
    log: (path, page) => store.log(toStored(path), page),
    health: (paths) => store.health(paths.map(toStored)).then(current),
    failingCounts: () => store.failingCounts().then(current),
    queued: (path) => store.queued(toStored(path)).then(current),
    async gauges(max) {
      const gauges = await store.gauges(max);
      return { ...gauges, supervisors: current(gauges.supervisors) };
    },
    exists: (path) => store.exists(toStored(path)),

    restore: (path) => store.restore(toStored(path)),
    submit: (targets, command) => store.submit(stored(targets), command),
    commands: (slots) => store.commands(slots).then(current),
    attempts: () => store.attempts().then(current),
    deadLetters: ({ paths: [first, last], ...page }) =>
      store.deadLetters({ ...page, paths: [toStored(first), toStored(last)] }).then(current),
    replay: (deadLetters) => store.replay(stored(deadLetters)),
  };
  return { ...store, ...translated };
}
