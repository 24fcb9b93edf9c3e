/** Processes that share a store in memory, on one virtual clock. Each can be killed, paused, cut off, and left reading from a former primary. */
import { isDeepStrictEqual } from 'node:util';
import {
  databaseOf,
  openJournal,
} from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { openSqliteStore } from '../../../runtime/library/storage/sqlite/store.sqlite.ts';
import { createKeyedTree } from '../../../supervisor/keyed/keyed-tree.ts';
import { seeded } from '../seeded.ts';
import { VirtualClock } from '../virtual-clock.ts';

export const LEASE_MS = 1000;

/**
 * `faults` is the share of calls that fail: before they arrive, after it, or with the call arriving much later. With
 * `seesDisconnects`, the store knows which processes have no connection, as PostgreSQL does.
 */
export function clusterWorld({
  seed = 1,
  faults = 0,
  delayMs = 0,
  seesDisconnects = false,
  plant = (store) => store,
} = {}) {
  const clock = new VirtualClock();
  const random = seeded(seed);
  const journal = openJournal({ path: ':memory:', clock });
  const store = plant(openSqliteStore(clock, journal));
  const sql = (text) => databaseOf(journal).exec(text);
  const rows = (text) => databaseOf(journal).statement(text).all();
  const close = async () => journal.close();
  const listeners = new Map();
  const processOfNode = new Map();
  const world = {
    clock,
    random,
    store,
    faults,
    start,
    run,
    sql,
    rows,
    [Symbol.asyncDispose]: close,
  };

  /** Lets time pass. */
  async function run(ms) {
    let isOver = false;
    clock.setTimeout(() => (isOver = true), ms);
    await new Promise(setImmediate);
    while (!isOver) await clock.step();
  }

  /** A process that is only cut off has no connection either, and is evicted while it still runs. */
  async function evictDisconnected() {
    const nodes = [...processOfNode]
      .filter(([, one]) => one.pausedUntil === Infinity || one.cutUntil > clock.now())
      .map(([node]) => node);
    const evict = `DELETE FROM mesh_node WHERE node IN (${nodes.join()}) RETURNING name`;
    return rows(evict).map(({ name }) => name);
  }

  /**
   * `specOf` gets the clock of the process. With `trial` ('standby' or 'alone'), the process is on trial
   * until its `isOnTrial` is cleared.
   */
  async function start(name, specOf, { owns = true, skewMs = 0, trial, idleMs } = {}) {
    const process = { name, reports: [], pausedUntil: 0, cutUntil: 0, isStarted: false };
    process.isOnTrial = trial !== undefined;
    const admit = async (_, kinds) => ({
      releases: kinds.map(({ path, release, tag, events }) => ({
        path,
        id: release,
        ...tag,
        events,
      })),
      running: trial && (await store.releases()),
      trial: trial && { isAlone: trial === 'alone', isOver: () => !process.isOnTrial },
    });
    process.pause = (ms) => (process.pausedUntil = Math.max(process.pausedUntil, clock.now() + ms));
    process.kill = () => process.pause(Infinity);
    process.cut = (ms) => (process.cutUntil = clock.now() + ms);
    /** For this time, it loads actors as they are now, and gets the last mail that it has read once more. */
    process.lag = async (ms) => {
      const all = rows(
        'SELECT path, -1 AS rev FROM mesh_actor UNION SELECT path, -1 FROM mesh_hold',
      );
      lag = { rows: await store.load(all), untilMs: clock.now() + ms };
    };
    let lag;
    let lastRead;
    const overrides = {
      async join(joining) {
        const node = await store.join(joining);
        processOfNode.set(node, process);
        return node;
      },
      ...(seesDisconnects && { evictDisconnected }),
      load: async (known) =>
        lag?.untilMs > clock.now()
          ? lag.rows.filter((row) =>
              known.some(({ path, rev }) => path === row.path && rev < row.rev),
            )
          : store.load(known),
      async messages(of, after) {
        const last = lastRead;
        lastRead = undefined;
        const hasWrites = ({ node, commits, moves }) =>
          node === after.node && commits >= after.commits && moves >= after.moves;
        if (lag?.untilMs > clock.now() && isDeepStrictEqual(last?.of, of))
          return !after || last.nodes.some(hasWrites) ? last.messages : [];
        const nodes = rows('SELECT node, commits, moves FROM mesh_node');
        const messages = await store.messages(of);
        lastRead = messages.length > 0 ? { of, messages, nodes } : last;
        return messages;
      },
    };
    const own = {
      now: () => clock.now() + skewMs,
      monotonicNow: () => clock.monotonicNow(),
      setTimeout(fn, ms) {
        const timer = {};
        const fire = () => {
          const leftMs = process.pausedUntil - clock.now();
          if (leftMs <= 0) fn();
          else if (leftMs < Infinity) timer.id = clock.setTimeout(fire, leftMs + random());
        };
        timer.id = clock.setTimeout(fire, ms);
        return timer;
      },
      clearTimeout: (timer) => clock.clearTimeout(timer?.id),
    };
    const delay = () => delayMs * random() ** 3;
    const over =
      (call) =>
      (...args) => {
        if (!process.isStarted) return call(...args);
        return new Promise((resolve, reject) => {
          // An actor may have killed the process in the middle of a turn.
          if (process.pausedUntil === Infinity) return;
          const fault =
            process.cutUntil > clock.now() ? 0 : Math.floor((3 * random()) / world.faults);
          if (fault < 3) own.setTimeout(() => reject(new Error('connection lost')), delayMs);
          const answer = (settle) => (outcome) =>
            fault >= 3 && own.setTimeout(() => settle(outcome), delay());
          const arrive = () => call(...args).then(answer(resolve), answer(reject));
          if (fault > 0)
            clock.setTimeout(() => void arrive(), fault === 2 ? 2 * LEASE_MS * random() : delay());
        });
      };
    const connection = {
      ...Object.fromEntries(
        Object.entries({ ...store, ...overrides }).map(([method, call]) => [method, over(call)]),
      ),
      createSplitter: store.createSplitter,
      listen: (inbox, onHint) =>
        listeners.set(inbox, (hint) => own.setTimeout(() => onHint(hint), delay())),
      notify(inbox, hint) {
        for (const [at, listener] of listeners)
          if ((inbox === 0 || inbox === at) && random() >= 5 * world.faults) listener(hint);
      },
      close: async () => {},
    };
    const hex = () => random().toString(16).slice(2);
    process.tree = await createKeyedTree(
      specOf(own),
      {
        clock: own,
        random: { fraction: random, hex },
        onReport: (one) => process.reports.push(one),
      },
      {
        name,
        owns,
        replaces: owns,
        leaseMs: LEASE_MS,
        idleMs,
        admit,
        open: async () => connection,
      },
    );
    process.isStarted = true;
    await process.tree.start();
    return process;
  }

  return world;
}
