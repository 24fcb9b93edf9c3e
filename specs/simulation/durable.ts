/**
 * Non-keyed durable actors with default options, under faults that a seed chooses. Whatever was
 * acknowledged must be in an actor's state, waiting, or listed as lost. Every stored actor must be
 * reachable or reported.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { databaseOf, openJournal } from '../../runtime/library/storage/journal/journal.sqlite.ts';
import {
  deadLettersIn,
  journalOperations,
} from '../../runtime/library/storage/journal/operations.ts';
import { checkJournal } from '../../runtime/library/storage/orphans/journal.ts';
import { createTree } from '../../supervisor/index.ts';
import { walletOf } from '../support/durable/wallet.ts';
import { seededRandom } from '../support/supervised.ts';
import { VirtualClock, settle } from '../support/virtual-clock.ts';
import { runDurableFamilySeed } from './families.ts';

const STEPS = 12;
const STORED = 'bank/wallets';
const MOVED = ['bank/accounts', 'bank/eu/wallets', 'app/bank/wallets'];
const ACTORS = ['single', 'group/member', 'pool/x', 'pool/y'];
const DAMAGE = [
  'crc = crc + 1',
  "record = replace(record, 'mark', 'dark') || ' '",
  'record = substr(record, 1, 40)',
];

function specAt(path, formerPath, wallet, intensity) {
  const supervisor = (id, children, more) => ({
    id,
    type: 'supervisor',
    intensity,
    children,
    ...more,
  });
  const children = [
    { ...wallet, id: 'single' },
    // With a lower limit, the group would escalate, and end the program.
    supervisor('group', [{ ...wallet, id: 'member' }], { strategy: 'one_for_all', intensity: 100 }),
    supervisor('pool', [{ ...wallet, id: 'wallet' }], { strategy: 'simple_one_for_one' }),
  ];
  const ids = path.split('/');
  const wallets = supervisor(ids.pop(), children, formerPath && { formerPath });
  return ids.reduceRight((child, id) => supervisor(id, [child]), wallets);
}

/** `resume` replaces the default options, so that a spec can see the rules fail. */
export async function runDurableSeed(seed, resume = 'snapshot') {
  const random = seededRandom(seed);
  const pick = (...choices) => choices[Math.floor(random.fraction() * choices.length)];
  const bank = { isDown: false };
  const wallet = { logic: walletOf(bank), resume, ...pick({}, { backoff: { minMs: 100 } }) };
  const intensity = pick(1, 10, Infinity);

  const violations = new Set();
  const history = [];
  /** The recipient of each acknowledged mark. */
  const acknowledged = new Map();
  /** Each damaged entry as the damage left it, and a backup of its record. */
  const damaged = new Map();
  let marks = 0;
  let [home, clock] = [STORED, new VirtualClock()];
  let journal, tree, operations, orphans;

  using cleanup = new DisposableStack();
  const folder = mkdtempSync(join(tmpdir(), 'mesh-durable-'));
  cleanup.defer(() => rmSync(folder, { recursive: true }));
  cleanup.defer(() => journal?.close());

  /** Kills the program, whose clock then stands still, and starts the next one. */
  async function restart({ downMs = 0, isDeclared = true } = {}) {
    journal?.close();
    clock = new VirtualClock(clock.now() + downMs);
    journal = openJournal({ path: join(folder, 'journal'), clock });
    databaseOf(journal).exec('PRAGMA synchronous = OFF');

    const spec = specAt(home, isDeclared && home !== STORED && STORED, wallet, intensity);
    orphans = [];
    const logger = ({ details: error }) => {
      if (error?.code === 'MESH_ERR_CLUSTER_ACTORS_ORPHANED') orphans.push(error.details.path);
    };
    // The check would refuse an undeclared move, which must lose nothing either.
    const started = await checkJournal(spec, journal, { clock, logger, checkRelease: false });
    tree = createTree(spec, { clock, random, journal });
    await tree.start();
    await started(tree);
    operations = journalOperations(journal, clock, new Map([[tree, spec]]));
  }

  function send() {
    const [from, to] = [pick(...ACTORS), pick(...ACTORS)];
    const mark = `mark-${++marks}-`;
    const event = { type: random.fraction() < 0.1 ? pick('throw', 'crash') : 'deposit', mark };
    const sent = from === to ? event : { type: 'forward', to: `${home}/${to}`, event };
    tree.sendDurably(`${home}/${from}`, sent, { id: mark }).then(
      // An action that throws leaves no mark.
      () => event.type === 'crash' || acknowledged.set(mark, to),
      // A refused event was not acknowledged.
      () => {},
    );
  }

  function infoOf(actor) {
    const path = `${home}/${actor}`;
    return tree.whichChildren(path.replace(/\/\w+$/, '')).find((child) => child.path === path);
  }

  /** A damaged record counts with its earlier content, as long as it is kept for the operator. */
  function contentOf(path, record = journal.load(path)?.record) {
    const damage = damaged.get(path);
    return (damage && damage.record === record ? damage.backup : record) ?? '';
  }

  function audit({ isInTree = true, mayWait = true } = {}) {
    const isMessage = (path) => path.includes('//mail/');
    const waiting = mayWait
      ? journal
          .paths()
          .filter(isMessage)
          .map((path) => contentOf(path))
      : [];
    const listed = journal
      .quarantined()
      .flatMap(({ path, record }) => (isMessage(path) ? contentOf(path, record) : []));
    // Only an event that crashes its recipient has a reason to become a dead letter.
    const dead = deadLettersIn(journal)
      .map(({ note }) => contentOf(note))
      .filter((record) => record.includes('"throw"'));
    const elsewhere = [...waiting, ...listed, ...dead].join();
    for (const [mark, to] of acknowledged) {
      const copies = (contentOf(`${STORED}/${to}`) + elsewhere).split(mark).length - 1;
      if (copies > 1) violations.add(`${mark} for ${to} was duplicated`);
      if (copies === 0) violations.add(`${mark} for ${to} has vanished`);
    }

    for (const actor of ACTORS) {
      const { status = 'stopped', suspended } = (isInTree && infoOf(actor)) || {};
      const isOrphan = orphans.some((path) => `${STORED}/${actor}/`.startsWith(`${path}/`));
      if (status === 'stopped' && !suspended && !isOrphan)
        violations.add(`${actor} is neither reachable nor reported`);
      if (suspended?.message.includes('saved state') && !damaged.has(`${STORED}/${actor}`))
        violations.add(`the intact snapshot of ${actor} was blamed`);
    }
  }

  async function recover() {
    for (const actor of ACTORS) {
      if (!infoOf(actor)?.suspended) continue;
      const [path, name] = [`${home}/${actor}`, `${STORED}/${actor}`];
      if (damaged.has(name)) {
        const { machine, snapshot } = JSON.parse(damaged.get(name).backup);
        await operations.repair(path, { ...(await operations.show(path)), machine, snapshot });
        damaged.delete(name);
      } else await operations.retry(path);
    }
  }

  const FAULTS = {
    'a kill': () => restart({ downMs: pick(0, 30 * 86_400_000) }),
    async 'a long outage of the provider'() {
      bank.isDown = true;
      for (const actor of ACTORS) tree.send(`${home}/${actor}`, { type: pick('payOut', 'lock') });
      await clock.advance(pick(2000, 60_000, 900_000));
      bank.isDown = pick(true, false);
    },
    async 'a long outage of the disk'() {
      databaseOf(journal).exec('PRAGMA query_only = ON');
      for (let left = 5; left > 0; left--) {
        send();
        await clock.advance(4000);
      }
      databaseOf(journal).exec('PRAGMA query_only = OFF');
    },
    async 'a damaged record'() {
      const path = pick(...journal.paths().filter((stored) => !damaged.has(stored)));
      if (path === undefined) return;
      const { record: backup } = journal.load(path);
      const sql = `UPDATE journal SET ${pick(...DAMAGE)}
        WHERE seq = (SELECT max(seq) FROM journal WHERE path = ?) RETURNING record`;
      const [{ record }] = databaseOf(journal).statement(sql).all(path);
      damaged.set(path, { record, backup });
      await restart();
    },
    async 'a declared move or a rollback'() {
      home = pick(STORED, ...MOVED);
      await restart();
    },
    async 'an undeclared move'() {
      home = pick(...MOVED);
      await restart({ isDeclared: false });
      await clock.advance(1000);
      audit({ isInTree: false });
      await restart();
    },
    'an operator': recover,
  };

  await restart();
  for (const id of ['x', 'y']) await tree.startChild(`${home}/pool`, { id });
  for (let step = 0; step < STEPS && violations.size === 0; step++) {
    for (let left = 6; left > 0; left--) send();
    // Some faults strike between a commit and its effects.
    for (let ticks = pick(0, 1, 2, 3, 50); ticks > 0; ticks--) await Promise.resolve();
    history.push(pick(...Object.keys(FAULTS)));
    await FAULTS[history.at(-1)]();
    await settle();
    audit();
  }

  // Each waiting event that throws can suspend its actor once more.
  bank.isDown = false;
  for (let left = marks; left > 0 && violations.size === 0; left--) {
    await recover();
    await clock.advance(120_000);
    if (ACTORS.every((actor) => infoOf(actor)?.status === 'running')) break;
  }
  await clock.advance(60_000);
  if (violations.size === 0) {
    audit({ mayWait: false });
    for (const actor of ACTORS)
      if (tree.snapshotOf(`${home}/${actor}`)?.value !== 'open')
        violations.add(`${actor} did not recover`);
  }

  if (violations.size > 0) violations.add(`The faults were: ${history.join('; ')}`);
  return { events: acknowledged.size, violations: [...violations] };
}

/** `npm run sim -- --durable`. Resolves with the exit code. */
export async function runDurableSeeds({ firstSeed, seeds, seconds }) {
  const endMs = performance.now() + seconds * 1000;
  let runs = 0;
  for (; runs < seeds && performance.now() < endMs; runs++) {
    const { violations } = await runDurableSeed(firstSeed + runs);
    violations.push(...(await runDurableFamilySeed(firstSeed + runs)).violations);
    if (violations.length === 0) continue;
    const again = `npm run sim -- --durable --first-seed ${firstSeed + runs} --seeds 1`;
    process.stdout.write(`${violations.join('\n')}\nRun it again: ${again}\n`);
    return 1;
  }
  process.stdout.write(`No rule was broken in ${runs} seeds.\n`);
  return 0;
}
