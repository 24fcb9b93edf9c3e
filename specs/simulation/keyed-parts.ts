/**
 * Keyed actors with `resume.parts` under deaths, pauses, lost answers and former primaries, beside
 * processes without the option. One actor loses a part, or gets a corrupt one.
 */
import { isConsistentSnapshot, notebook } from '../support/keyed/notebook.ts';
import { ordersOf, shopOf } from '../support/keyed/shop.ts';
import { LEASE_MS, clusterWorld } from '../support/keyed/world.ts';

const STEPS = 25;
const HEALTHY = ordersOf(2);
const VICTIM = 'shop/order/bad';
const PATIENT = { timeoutMs: 600_000 };
const DAMAGED = 'MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED';
const DAMAGE = [
  'DELETE FROM mesh_part',
  `UPDATE mesh_part SET text = replace(text, 'intact', 'broken')`,
  'UPDATE mesh_part SET text = substr(text, 1, 99)',
  'UPDATE mesh_part SET text = NULL',
  `UPDATE mesh_part SET id = id || 'x'`,
];

/** Resolves like `runKeyedSeed`. */
export async function runPartsSeed(seed, plant) {
  await using world = clusterWorld({ seed, delayMs: seed % 2 ? 8 : 80, plant });
  const { clock, random, rows } = world;
  const below = (count) => Math.floor(random() * count);
  const pick = (...choices) => choices[below(choices.length)];
  const violations = new Set();
  const acknowledged = [];
  const keyed = { sleepAfterMs: pick(0, 300, 60_000) };
  const onMisfit = pick('suspend', 'fresh');
  let [started, edits] = [0, 1000 * seed];

  const start = (parts = random() < 0.8, options?) => {
    const child = { resume: { from: 'snapshot', parts, onMisfit } };
    return world.start(`p${started++}`, () => shopOf({ logic: notebook, keyed, child }), options);
  };
  async function done(promise) {
    let isDone = false;
    const result = promise.catch((error) => error).finally(() => (isDone = true));
    for (let lease = 0; lease < 100 && !isDone; lease++) await world.run(LEASE_MS / 2);
    return isDone ? result : new Error('no answer');
  }

  const first = await start(true);
  await done(first.tree.ask(VICTIM, { type: 'check' }, PATIENT));
  await done(first.tree.stop());
  const partsOf = (path) => rows(`SELECT rowid, id, text FROM mesh_part WHERE path = '${path}'`);
  world.sql(`${pick(...DAMAGE)} WHERE rowid = ${pick(...partsOf(VICTIM)).rowid}`);
  const damaged = JSON.stringify(partsOf(VICTIM));

  const web = await start(false, { owns: false });
  const verify = (path, snapshot) =>
    isConsistentSnapshot(snapshot) || violations.add(`a reader saw a wrong context of ${path}`);
  const processes = [await start(true), await start()];
  for (const { tree } of [web, processes[0]])
    tree.actor(HEALTHY[0]).subscribe((snapshot) => verify(HEALTHY[0], snapshot));
  void web.tree.ask(VICTIM, { type: 'check' }, PATIENT).then(
    () => onMisfit === 'suspend' && violations.add(`${VICTIM} resumed from a damaged record`),
    // A damaged actor need not answer.
    () => {},
  );

  world.faults = 0.04;
  for (let step = 0; step < STEPS; step++) {
    for (const { tree } of [web, ...processes].filter((one) => one.pausedUntil <= clock.now())) {
      const path = pick(...HEALTHY);
      const event = { type: pick('edit', 'edit', 'edit', 'edit', 'read', 'crash'), seed: ++edits };
      const sent =
        random() < 0.2
          ? tree.ask(path, { type: 'check' }, PATIENT).then(({ isConsistent }) => {
              if (!isConsistent) violations.add(`${path} resumed with a wrong context`);
            })
          : tree.sendDurably(path, event, PATIENT).then(() => {
              if (event.type === 'edit') acknowledged.push([path, event.seed]);
            });
      // Only acknowledged events count.
      sent.catch(() => {});
    }
    await world.run(below(300));

    const at = below(processes.length);
    const [fault, ms] = [below(20), below(3 * LEASE_MS)];
    if (fault === 0) processes[at].pause(ms);
    else if (fault === 1) processes[at].cut(ms);
    else if (fault === 2) await processes[at].lag(ms);
    else if (fault < 5) {
      processes[at].kill();
      processes[at] = await start();
    }
  }

  world.faults = 0;
  // Later acknowledgements may follow the last read.
  const expected = [...acknowledged];
  for (const path of HEALTHY) {
    const answer = await done(web.tree.ask(path, { type: 'check' }, PATIENT));
    const snapshot = await done(web.tree.read(path));
    if (!answer.isConsistent || !snapshot.context) violations.add(`${path} is not readable`);
    else verify(path, snapshot);
    for (const [to, edit] of expected)
      if (to === path && snapshot.context?.edits.filter((one) => one === edit).length !== 1)
        violations.add(`edit ${edit} of ${path} is lost or doubled`);
  }

  // The victim's slot may still belong to a dead process.
  const waiting = `SELECT 1 FROM mesh_mail WHERE path = '${VICTIM}' AND seq > 0`;
  for (let lease = 0; lease < 30 && rows(waiting).length > 0; lease++) await world.run(LEASE_MS);
  const isSuspended = rows(`SELECT 1 FROM mesh_hold WHERE code = '${DAMAGED}'`).length === 1;
  if (onMisfit === 'fresh') {
    const kept = rows(`SELECT record FROM mesh_quarantine WHERE path = '${VICTIM}'`);
    const texts = JSON.parse(damaged).filter(({ id, text }) => text && !id.endsWith('x'));
    const isKept = ({ text }) =>
      [text, JSON.stringify(text).slice(1, -1)].some((one) => kept[0]?.record.includes(one));
    if (!texts.every(isKept)) violations.add(`the quarantine lacks a part of ${VICTIM}`);
  } else if (!isSuspended || JSON.stringify(partsOf(VICTIM)) !== damaged)
    violations.add(`${VICTIM} is not suspended with its parts`);

  const unused = `SELECT path FROM mesh_part LEFT JOIN mesh_actor USING (path)
    WHERE instr(ifnull(record, ''), id) = 0 AND path NOT IN (SELECT path FROM mesh_hold)`;
  for (const { path } of rows(unused)) violations.add(`${path} has an unused part`);
  return { events: acknowledged.length, violations: [...violations] };
}
