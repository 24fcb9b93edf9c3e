/** One process of the torture test: it owns actors, and sends to those of all. Arguments: URL NAME LOG ACTORS RELEASE. */
import { openSync, writeSync } from 'node:fs';
import pg from 'pg';
import { pause } from '../../../machines/kernel/clock.ts';
import { postgresJournal, startTree } from '../../../runtime/actors.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { seeded } from '../seeded.ts';
import { auditedOf, numbering } from './audit.ts';
import { shopOf } from './shop.ts';

const [url, name, file, actors, release] = process.argv.slice(2);
const log = openSync(file, 'a');
const note = (line) => writeSync(log, `${line}\n`);
const FENCE = /UPDATE \S+mesh_node SET commits .*? RETURNING node/;
/** The part for unchanged actors has its own check, and its own column of paths. */
const UNCHANGED = /a\.record IS NOT NULL/;

const unfenced = (sql) =>
  sql
    .replace(FENCE, () => 'SELECT $1::int AS a, $2::int')
    .replace(/CASE WHEN CASE WHEN a.rev .*? THEN excluded.rev END/, 'excluded.rev')
    .replace(/1 \/ \(.*::int FROM part0$/, 'FROM part0');

let order;
process.on('message', (message) => (order = message));
process.on('disconnect', () => process.exit(1));

/** Whether a commit has a note for an actor that it does not write, which would notice a second one. */
function sendsNote(values) {
  const [written, receivers = []] = values
    .filter((column) => String(column).startsWith('shop/order/'))
    .map((column) => column.split('\u0001'));
  return receivers.some((path) => !written.includes(path));
}

// On order, the process stops at the worst moment: with a commit in its hand that sends mail.
const { query } = pg.Client.prototype;
pg.Client.prototype.query = async function (sql, values) {
  if (!order?.startsWith('pause') || !FENCE.test(sql) || UNCHANGED.test(sql) || !sendsNote(values))
    return query.call(this, sql, values);
  const text = order === 'pause' ? sql : unfenced(sql);
  order = undefined;
  note('paused');
  process.kill(process.pid, 'SIGSTOP');
  const commit = () =>
    // Without the fences it may deadlock with the new owner.
    query
      .call(this, text, values)
      .catch((error) => (error.code === '40P01' ? commit() : Promise.reject(error)));
  return commit().finally(() => note('continued'));
};

const effect = (line) => note(`effect ${line}`);
const logic = auditedOf({
  actors: Number(actors),
  effect,
  work: () => pause(systemClock, 200),
  isRenamed: release === 'renamed',
});
const tree = await startTree(shopOf({ logic, keyed: { sleepAfterMs: 1000 } }), {
  journal: postgresJournal({ url, name, leaseMs: 2000 }),
  logger: () => {},
  onReport: ({ type, path }) => type === 'set_aside' && note(`held ${path}`),
});

const random = seeded(name.charCodeAt(0));
const sender = name + release;
const next = numbering(sender);
const timeoutMs = 3_600_000;
while (order !== 'hush') {
  const sent = Array.from({ length: 25 }, async () => {
    const key = Math.floor(random() * Number(actors));
    const [path, event] = [`shop/order/${key}`, next(key)];
    const line = `${key} ${sender} ${event.n}`;
    if (random() < 0.05) tree.send(path, { type: random() < 0.8 ? 'remind' : 'crash' });
    const id = random() < 0.5 ? line : undefined;
    const { isDuplicate } = await tree.sendDurably(path, event, { id, timeoutMs });
    note(`${isDuplicate ? 'duplicate' : 'acknowledged'} ${line}`);
  });
  await Promise.all([...sent, pause(systemClock, 100)]);
}
note('hushed');
