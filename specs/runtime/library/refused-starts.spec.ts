import { mkdirSync, symlinkSync } from 'node:fs';
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { createMachine, fromPromise, setup } from 'xstate';
import { keyed, reply, startTree } from '../../../runtime/actors.ts';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { needs } from '../../support/needs.ts';
import { startPostgres } from '../../support/postgres.ts';
import { scratch } from '../../support/scratch.ts';

const logic = createMachine({ id: 'order', on: { pay: { actions: reply({ type: 'paid' }) } } });
const paying = setup({ actors: { charge: fromPromise(async () => {}) } }).createMachine({});
const plain = { id: 'order', logic };
const durable = { ...plain, resume: 'snapshot' };
const shop = (...children) => ({ id: 'shop', children });
const inner = (fields) => ({ id: 'inner', type: 'supervisor', ...fields });
const pool = (child) => inner({ strategy: 'simple_one_for_one', children: [child] });
const PAY = { type: 'pay' };
const INVALID = 'MESH_ERR_SUPERVISOR_SPEC_INVALID';

async function start(spec, options) {
  const tree = await startTree(spec, { logger: () => {}, ...options });
  onTestFinished(() => tree.stop());
  return tree;
}
afterEach(() => void vi.unstubAllEnvs());

describe('a tree without a journal', () => {
  describe.each([
    ['keyed actors', keyed(plain), 'shop/order'],
    ['a durable child', inner({ children: [durable] }), 'shop/inner/order'],
    ['a durable pool', pool(durable), 'shop/inner/order'],
    ['a durable template', inner({ templates: [durable] }), 'shop/inner/order'],
  ])('and with %s', (_, child, path) => {
    it.each([{}, { journal: undefined }, { journal: '' }, { journal: null }])(
      'refuses to start with %o',
      async (options) => {
        await expect(start(shop(child), options)).rejects.toMatchObject({
          code: 'MESH_ERR_CLUSTER_SETUP',
          details: { path },
        });
      },
    );

    it('starts in memory on request', async () => {
      const tree = await start(shop(child), { journal: ':memory:' });
      expect(tree.countChildren('shop').active).toBe(1);
    });
  });

  it.each([durable, pool(durable)])('refuses to add the durable child $id', async (child) => {
    const tree = await start(shop());
    await expect(tree.startChild('shop', child)).rejects.toMatchObject({
      code: INVALID,
      details: { field: 'resume' },
    });
    expect(tree.whichChildren('shop')).toEqual([]);
    expect(await tree.startChild('shop', { ...plain, resume: 'fresh' })).toMatchObject({
      ok: true,
    });
  });
});

describe('a durable child that is added beside keyed actors', () => {
  it('is stored in a test tree', async () => {
    await using tree = await startTestTree(shop(keyed(plain)));
    await tree.startChild('shop', { ...durable, id: 'till' });
    expect(await tree.sendDurably('shop/till', PAY)).toEqual({ isDuplicate: false });
  });

  it('is refused on PostgreSQL', { ...needs('postgres'), tags: ['slow'] }, async () => {
    await using server = await startPostgres();
    const tree = await start(shop(keyed(plain)), { journal: server.url });
    await expect(tree.startChild('shop', { ...durable, id: 'till' })).rejects.toMatchObject({
      details: { field: 'resume' },
    });
    await tree.stop();
  });
});

describe('a journal file under `mesh`', () => {
  function instance() {
    const folder = scratch();
    onTestFinished(() => folder[Symbol.dispose]());
    for (const name of ['shop-1/files', 'shop-1/home', 'data'])
      mkdirSync(folder.file(name), { recursive: true });
    symlinkSync(folder.file('data/kept.sqlite'), folder.file('shop-1/files/kept.sqlite'));
    vi.stubEnv('MESH_INSTANCE', 'shop-1');
    return folder;
  }

  it.each(['shop-1/files/a.sqlite', 'shop-1/home/a.sqlite'])('is refused in %s', async (name) => {
    await expect(start(shop(durable), { journal: instance().file(name) })).rejects.toMatchObject({
      code: 'MESH_ERR_CLUSTER_RELEASE_REFUSED',
      details: { finding: 'temporary' },
    });
  });

  it.each(['data/a.sqlite', 'shop-1/files/kept.sqlite'])('is opened in %s', async (name) => {
    const tree = await start(shop(durable), { journal: instance().file(name) });
    expect(await tree.sendDurably('shop/order', PAY)).toEqual({ isDuplicate: false });
    await tree.stop();
  });
});

describe('an unknown name', () => {
  it.each([
    ['resum', 'resume', shop({ ...plain, resum: 'snapshot' })],
    ['migrate', 'resume.migrate', keyed({ ...plain, migrate() {} })],
    ['keepFinishedMS', 'keepFinishedMs', keyed({ ...plain, keepFinishedMS: 1 })],
    ['mailbox.capcity', 'mailbox.capacity', shop(pool({ ...plain, mailbox: { capcity: 1 } }))],
    ['constructor', 'id', shop({ ...plain, constructor: 1 })],
  ])('%s is refused with the name %s', async (field, meant, spec) => {
    await expect(start(spec, { journal: ':memory:', logger: false })).rejects.toMatchObject({
      code: INVALID,
      message: expect.stringContaining(meant),
      details: { field },
    });
  });

  it('is ignored if its value is undefined', async () => {
    const tree = await start(shop({ ...plain, colour: undefined }), { colour: undefined });
    expect(await tree.ask('shop/order', PAY, { colour: undefined })).toEqual({ type: 'paid' });
  });
});

describe('an `async` callback', () => {
  const late = async () => false;

  it.each([
    ['ready', shop({ ...plain, ready: late })],
    ['resume.beginAnew', shop({ ...plain, resume: { from: 'snapshot', beginAnew: late } })],
    [
      'resume.migrate',
      keyed({ ...plain, resume: { from: 'snapshot', version: '2', migrate: late } }),
    ],
    ['keyed.log.redact', keyed({ ...plain, log: { keepMs: 1, redact: late } })],
    [
      'calls.charge.isFinal',
      keyed({ ...plain, logic: paying, calls: { charge: { isFinal: late } } }),
    ],
    [
      'calls.charge.retryAfterMs',
      shop({ ...plain, logic: paying, calls: { charge: { retryAfterMs: late } } }),
    ],
  ])('is refused as %s', async (field, spec) => {
    await expect(start(spec, { journal: ':memory:' })).rejects.toMatchObject({
      code: INVALID,
      details: { field },
    });
  });
});

describe('reply', () => {
  it.each([
    ['shop/order', plain],
    ['shop/order', durable],
    ['shop/order/1', keyed(plain)],
  ])('answers with a given event at %s', async (path, child) => {
    const tree = await start(shop(child), { journal: ':memory:' });
    expect(await tree.ask(path, PAY)).toEqual({ type: 'paid' });
  });

  it.each(['paid', { count: 1 }, undefined])('refuses %o at once', (answer) => {
    expect(() => reply(answer)).toThrow(TypeError);
  });
});
