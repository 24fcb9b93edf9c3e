import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { createMachine, waitFor } from 'xstate';
import { startTree } from '../../../../../runtime/index.ts';
import { systemClock } from '../../../../../runtime/system/clock.system.ts';
import { databaseOf } from '../../../../../runtime/library/storage/journal/journal.sqlite.ts';
import { journalInMemory, shopOf } from '../../../../support/keyed/shop.ts';
import { scratch } from '../../../../support/scratch.ts';

const REFUSED = 'MESH_ERR_CLUSTER_RELEASE_REFUSED';
const ORDER = 'shop/order/42';
let journal;
let log;
beforeEach(() => void ([journal, log] = [journalInMemory(), []]));
afterEach(() => {
  journal.close();
  vi.unstubAllEnvs();
});

const rows = (sql) => databaseOf(journal).statement(sql).all();

/** An order waits in `state`, and then finishes unless `exit` is empty. */
function shop({ state = 'approval', exit = { approve: 'sent' }, resume, ...config } = {}) {
  const states = { open: { on: { place: state } }, [state]: { on: exit }, sent: { type: 'final' } };
  const logic = createMachine({ id: 'order', version: '1', initial: 'open', states, ...config });
  return shopOf({ logic, child: { resume: { from: 'snapshot', ...resume } } });
}

const start = (spec, options) =>
  startTree(spec, {
    journal,
    logger: (line) => log.push(line.message),
    ...options,
  });
const outcomeOf = (spec, options) =>
  start(spec, options).then(
    (tree) => tree.stop().then(() => 'started'),
    (error) => error,
  );

async function placeOrder(spec = shop()) {
  const tree = await start(spec, { checkRelease: false });
  await tree.sendDurably(ORDER, { type: 'place' }, { until: 'applied', timeoutMs: 600_000 });
  await tree.stop();
}

const broken = () => {
  throw new Error('no such field');
};

it.each([
  ['renames a state', { state: 'review' }, /state approval does not exist/],
  ['removes the only exit', { exit: {} }, /no final state is reachable from state approval/],
  ['has a migration that throws', { version: '2', resume: { migrate: broken } }, /no such field/],
  ['has another machine id', { id: 'purchase' }, /belongs to order/],
  ['has a lower version', { version: '0.9' }, /version 1 has written/],
])(
  'the release check refuses a release that %s, with an example key',
  async (_, change, reason) => {
    await placeOrder();
    const before = ['actor', 'slot', 'release', 'node'].map((of) =>
      rows(`SELECT * FROM mesh_${of}`),
    );
    const { code, message } = await outcomeOf(shop(change));
    expect(code).toBe(REFUSED);
    expect(message).toMatch(reason);
    expect(message).toContain(ORDER);
    expect(
      ['actor', 'slot', 'release', 'node'].map((of) => rows(`SELECT * FROM mesh_${of}`)),
    ).toEqual(before);
    expect(await outcomeOf(shop(change), { checkRelease: false })).toBe('started');
  },
);

it.each([
  [
    'declares its rename',
    { state: 'review', meta: { renamed: { states: { approval: 'review' } } } },
  ],
  ['restarts actors that do not fit', { state: 'review', resume: { onMisfit: 'fresh' } }],
  ['adds a timer', { version: '2', after: { 3_600_000: '.sent' } }],
])('the release check starts a release that %s', async (_, change) => {
  await placeOrder();
  expect(await outcomeOf(shop(change))).toBe('started');
});

it('the release check remembers only the accepted findings', async () => {
  await placeOrder();
  vi.stubEnv('MESH_ACCEPT', 'misfits');
  expect(await outcomeOf(shop({ state: 'review' }))).toBe('started');
  expect(log.join()).toContain('MESH_ACCEPT');
  vi.stubEnv('MESH_ACCEPT', undefined);
  expect(await outcomeOf(shop({ state: 'audit' }))).toBe('started');
  expect(await outcomeOf(shop({ id: 'purchase' }))).toMatchObject({ code: REFUSED });
  // Once a release fits again, the finding counts as new.
  expect(await outcomeOf(shop())).toBe('started');
  expect(await outcomeOf(shop({ state: 'review' }))).toMatchObject({ code: REFUSED });
});

it('the release check finds a rare state among more actors than it has time to check', async () => {
  await placeOrder();
  const tree = await start(shop());
  const keys = Array.from({ length: 300 }, (_, at) => `shop/order/1-${at}`);
  const options = { until: 'applied', timeoutMs: 600_000 };
  await Promise.all(keys.map((path) => tree.sendDurably(path, { type: 'look' }, options)));
  await tree.stop();
  // Each actor takes a tenth of a second on this clock.
  let count = 0;
  const migrate = (snapshot) => (count++, snapshot);
  const clock = { ...systemClock, monotonicNow: () => count * 100 };
  const next = shop({ state: 'review', version: '2', resume: { migrate } });
  expect((await outcomeOf(next, { clock })).message).toContain(
    `at least 1 stored, such as ${ORDER}`,
  );
  expect(count).toBeLessThan(100);
  expect(log.join()).toContain('time limit');
});

it('a report names stranded actors by a code, even if its message is cut off', async () => {
  using folder = scratch();
  const file = folder.file('trial');
  const state = 'long'.repeat(250);
  await placeOrder(shop({ state }));
  vi.stubEnv('MESH_TRIAL_FILE', file);
  writeFileSync(file, 'alone');

  await outcomeOf(shop({ state, exit: {} }));
  expect(JSON.parse(readFileSync(`${file}.report`, 'utf8'))).toEqual({
    state: 'refused',
    message: expect.not.stringContaining('MESH_ACCEPT'),
    finding: 'stranded',
  });
});

it('a release follows its trial file, and writes its report next to that file', async () => {
  using folder = scratch();
  const file = folder.file('trial');
  const report = () => JSON.parse(readFileSync(`${file}.report`, 'utf8'));
  await placeOrder();
  vi.stubEnv('MESH_TRIAL_FILE', file);
  writeFileSync(file, 'alone');
  const { message } = await outcomeOf(shop({ state: 'review' }), { checkRelease: false });
  expect(report()).toEqual({ state: 'refused', message });
  rmSync(`${file}.report`);

  const tree = await start(shop({ version: '2' }));
  expect(report()).toEqual({ state: 'passed' });
  await tree.sendDurably(ORDER, { type: 'approve' }, { timeoutMs: 600_000 });
  const versions = () => rows(`SELECT release ->> 'version' AS version FROM mesh_release`);
  expect([versions(), (await tree.read(ORDER)).value]).toEqual([[{ version: '1' }], 'approval']);
  rmSync(file);
  await waitFor(tree.actor(ORDER), ({ status }) => status === 'done');
  expect(versions()).toEqual([{ version: '2' }]);
  await tree.stop();
});
