/** Indexed fields, the event log and an actor's details, on either database. */
import { afterEach, describe, expect, it } from 'vitest';
import { assign, createMachine, forwardTo, fromPromise, sendTo, setup } from 'xstate';
import { keyed, reply, startTree } from '../../runtime/index.ts';
import { until } from '../support/until.ts';
import { APPLIED } from './orphans.suite.ts';

const HOUR = 3_600_000;
const fail = (message) => () => {
  throw new Error(message);
};

const parcel = createMachine({
  initial: 'packing',
  states: { packing: { on: { ship: 'sent' } }, sent: {} },
});

const order = setup({
  guards: { isEnough: ({ event }) => event.cents >= 100 },
  actors: {
    parcel,
    charge: fromPromise(async () => fail('503 from https://u:canary@bank')()),
    fetchToken: fromPromise(async () => 'canary'),
  },
}).createMachine({
  id: 'order',
  context: {},
  initial: 'open',
  on: {
    set: { actions: assign({ customer: ({ event }) => event.customer }) },
    get: { actions: reply(() => ({ type: 'fine' })) },
    tell: { actions: sendTo(({ system, event }) => system.get(event.to), { type: 'set' }) },
    crash: { actions: assign(fail('Unknown currency XYZ')) },
  },
  states: {
    open: {
      on: {
        pay: { guard: 'isEnough', target: 'paid' },
        charge: 'charging',
        renew: 'renewing',
        login: 'login',
        close: 'closed',
      },
    },
    paid: {
      invoke: { id: 'box', src: 'parcel' },
      on: { ship: { actions: forwardTo('box') } },
      after: { [HOUR]: 'closed' },
    },
    charging: { invoke: { id: 'bank', src: 'charge' } },
    login: { invoke: { src: 'fetchToken', onDone: 'open' } },
    renewing: { after: { 1: { actions: assign(fail('GOLD has no price')) } } },
    closed: { type: 'final' },
  },
});

export const loggedOrders = (options = {}) =>
  keyed({
    id: 'order',
    logic: order,
    calls: { charge: { backoff: { minMs: HOUR } } },
    fields: { customer: ({ context }) => context.customer },
    log: { keepMs: Infinity },
    ...options,
  });

export const NO_OPTIONS = { calls: undefined, fields: undefined, log: undefined };

/** `journalOf` returns the same journal throughout a spec. */
export function fieldsAndLogSuite(journalOf) {
  let tree;
  async function restart(options?, treeOptions?) {
    await tree?.stop();
    tree = await startTree(loggedOrders(options), {
      journal: journalOf(),
      logger: () => {},
      ...treeOptions,
    });
  }
  const apply = (key, event, id?) =>
    tree.sendDurably(`${tree.path}/${key}`, event, { ...APPLIED, id });
  const set = (key, customer) => apply(key, { type: 'set', customer });
  const keys = async (query) =>
    (await tree.cluster.list(tree.path, query)).map(({ path }) => path.split('/')[1]);
  const ordersOf = (customer, filter?) => keys({ where: { customer }, ...filter });
  const types = async (key, page?) =>
    (await tree.cluster.events(`${tree.path}/${key}`, page)).map(({ event }) => event.type);

  describe('fields and log', () => {
    afterEach(() => tree.stop());

    it('find actors by exact values, which change with the commit', async () => {
      await restart();
      const long = '😀'.repeat(3000);
      const values = [
        'ann',
        ['bob', 'ann', 7, '7'],
        'anna',
        '',
        'a\0\u0001"',
        `${long}a`,
        `${long}b`,
      ];
      for (const [key, value] of values.entries()) await set(key, value);
      for (const key of [2, 3, 4, 5, 6]) expect(await ordersOf(values[key])).toEqual([`${key}`]);
      expect(await ordersOf('ann')).toEqual(['0', '1']);

      await apply(0, { type: 'close' });
      expect(await ordersOf('ann', { state: 'closed' })).toEqual(['0']);
      expect(await ordersOf('ann', { after: 'order/0' })).toEqual(['1']);
      expect(await ordersOf('ann', { suspended: true })).toEqual([]);

      await set(1, [7]);
      await tree.cluster.delete('order/0');
      expect([await ordersOf('ann'), await ordersOf(7), await types(0)]).toEqual([[], ['1'], []]);
      for (const where of [{ custommer: 'ann' }, {}, { customer: undefined }, 'a'])
        await expect(keys({ where })).rejects.toMatchObject({
          code: 'MESH_ERR_CLUSTER_ARGUMENT_INVALID',
        });
    });

    it('find the actors that match several fields', async () => {
      const fields = { customer: ({ context }) => context.customer, state: ({ value }) => value };
      await restart({ fields });
      await Promise.all([set(1, 'ann'), set(2, 'ann'), set(3, 'bob')]);
      for (const key of [2, 3]) await apply(key, { type: 'close' });

      const where = { customer: 'ann', state: 'closed' };
      expect(await keys({ where })).toEqual(['2']);
      expect(await tree.cluster.pause({ supervisor: 'order', where })).toMatchObject({
        applied: 1,
      });
    });

    it.each([
      ['throws', ({ context }) => context.customer.trim(), 'trim'],
      ['returns a promise', ({ context }) => context.customer ?? Promise.resolve(), 'synchronous'],
      ['returns an object', ({ context }) => context.customer ?? new Date(0), 'strings'],
    ])('refuse a query while its field %s for some actor', async (_, customer, cause) => {
      const refusal = {
        code: 'MESH_ERR_CLUSTER_INDEX_INCOMPLETE',
        message: expect.stringMatching(`order/2: .*${cause}`),
      };
      await restart({ fields: { customer } });
      await Promise.all([set(1, 'ann'), set(2, undefined)]);
      await expect(ordersOf('ann')).rejects.toMatchObject(refusal);
      const group = { supervisor: 'order', where: { customer: 'ann' } };
      await expect(tree.cluster.pause(group)).rejects.toMatchObject(refusal);

      await restart();
      expect(await ordersOf('ann')).toEqual(['1']);
      await restart({ fields: { customer } });
      await expect(ordersOf('ann')).rejects.toMatchObject(refusal);
      await set(2, 'ann');
      expect(await ordersOf('ann')).toEqual(['1', '2']);
    });

    it('answer a query only after the rebuild of several pages', async () => {
      await restart(NO_OPTIONS);
      const all = Array.from({ length: 1100 }, (_, key) => 1000 + key);
      await Promise.all(all.map((key) => set(key, key % 1000)));

      await restart();
      expect(await ordersOf(99)).toEqual(['1099', '2099']);
      await restart({ fields: { customer: ({ context }) => context.customer + 1 } });
      expect(await ordersOf(99)).toEqual(['1098', '2098']);
    });

    it('rebuild the index and mark the gap after a release without the options', async () => {
      await restart();
      await Promise.all([set(1, 'ann'), set(2, 'ann')]);
      await restart(NO_OPTIONS);
      await set(1, 'bob');
      await tree.cluster.delete('order/2');

      await restart();
      expect(await ordersOf('bob')).toEqual(['1']);
      expect([await ordersOf('ann'), await types(2)]).toEqual([[], []]);
      await set(1, 'cyd');
      expect(await types(1)).toEqual(['xstate.init', 'set', 'mesh.log.gap', 'set']);
    });

    it('log senders, ids, refusals, child machines, dead letters and commands, but no reads', async () => {
      await restart();
      await apply(1, { type: 'pay', cents: 5 }, 'a"],');
      await tree.ask('order/1', { type: 'get' }, { timeoutMs: HOUR });
      await apply(2, { type: 'tell', to: 'order/1' });
      for (const type of ['pay', 'ship', 'ship']) await apply(1, { type, cents: 100 });
      await expect(tree.ask('order/1', { type: 'crash' }, { timeoutMs: HOUR })).rejects.toThrow(
        'XYZ',
      );
      await tree.cluster.pause('order/1');

      const log = await tree.cluster.events('order/1');
      expect(log).toMatchObject([
        { event: { type: 'xstate.init' }, state: 'open' },
        { event: { cents: 5 }, id: 'a"],', from: 'send', unhandled: 'refused by isEnough' },
        { event: { type: 'set' }, from: 'order/2' },
        { previousState: 'open', state: 'paid > packing' },
        { state: 'paid > sent' },
        { from: 'self', to: 'box' },
        { from: 'send' },
        { to: 'box', unhandled: 'no transition' },
        { from: 'ask', unhandled: expect.stringMatching(/^dead letter: .*XYZ/) },
        { event: { type: 'mesh.pause' }, from: 'operator' },
      ]);
      expect(log.filter(({ id }) => id)).toHaveLength(1);
      expect(await types(1, { after: log[1].seq, limit: 1 })).toEqual(['set']);
      expect(await types(1, { after: log[2].seq, newestFirst: true })).toEqual([
        'pay',
        'xstate.init',
      ]);
    });

    it('show calls, crashes, timers and queued messages in a form that repair accepts', async () => {
      await restart({ backoff: { minMs: HOUR, maxMs: HOUR } });
      await Promise.all([apply(1, { type: 'charge' }), apply(2, { type: 'renew' })]);
      await until(
        async () =>
          (await types(1)).includes('mesh.attempt.failed') &&
          (await types(2)).includes('mesh.crashed'),
      );
      await tree.sendDurably('order/2', { type: 'get' });

      expect(await keys({ calls: true })).toEqual(['1']);
      expect(await tree.metrics()).toContain('calls_waiting{supervisor="order",call="charge"} 1');
      const charging = await tree.cluster.get('order/1');
      expect(charging.calls).toMatchObject([
        { name: 'charge', attempt: 1, error: expect.stringContaining('503') },
      ]);
      expect(JSON.stringify([charging, await tree.cluster.events('order/1')])).not.toContain(
        'canary',
      );

      const crashing = await tree.cluster.get('order/2');
      expect(crashing).toMatchObject({
        lastCrash: { error: expect.stringContaining('GOLD'), attempts: 1 },
        timers: [{ type: 'xstate.after.1.order.renewing' }],
        messages: { waiting: 1, oldest: [{ event: { type: 'get' } }] },
      });
      Object.assign(crashing.snapshot, { value: 'open', context: { customer: 'dan' } });
      await tree.cluster.repair('order/2', crashing);
      expect(await ordersOf('dan')).toEqual(['2']);
    });

    it('follow a supervisor to its new path, and are dropped with it', async () => {
      await restart();
      await set(1, 'ann');
      await restart({ id: 'sale', formerPath: 'order' });
      await set(2, 'ann');
      await apply(1, { type: 'charge' });
      await until(async () => (await types(1)).length === 4);
      expect([await ordersOf('ann'), await keys({ calls: true })]).toEqual([['1', '2'], ['1']]);

      const lines = [];
      await restart(
        { id: 'other', ...NO_OPTIONS },
        { drop: ['order'], logger: ({ message }) => lines.push(message) },
      );
      await until(() => lines.some((line) => line.startsWith('Deleted')));
      await restart();
      expect([await ordersOf('ann'), await types(1)]).toEqual([[], []]);
    });
  });
}
