import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it } from 'vitest';
import { assign, createActor, fromPromise, sendTo, setup, spawnChild } from 'xstate';
import { callOf, openJournal, startTree } from '../../../runtime/actors.ts';
import { HOUR, billing, fail, hang, startBilling } from '../../support/billing.ts';
import { until } from '../../support/until.ts';

const ORDER = 'shop/order/1';
const UNANSWERED = 'MESH_ERR_SUPERVISOR_CALL_UNANSWERED';
const keyCount = (attempts) => new Set(attempts.map(({ key }) => key)).size;
const suspensions = ({ reports }) => reports.filter(({ type }) => type === 'set_aside');
const resume = (tree) => tree.cluster?.resume(ORDER) ?? tree.restartChild('shop/order', '1');

describe.each(['plain', 'durable', 'keyed'])('a call of a %s actor', (kind) => {
  it.each([0, 2])('backs off and keeps its key at depth %i', async (depth) => {
    const { attempts, logic } = billing(({ attempt }) => attempt < 4 && fail(), { depth });
    await using tree = await startBilling(kind, { logic, calls: { charge: {} } });
    await tree.tell('pay');

    const counts = [];
    for (const ms of [740, 20, 1480, 20, 3000]) {
      await tree.advance(ms);
      counts.push(attempts.length);
    }
    expect(counts).toEqual([1, 2, 2, 3, 4]);
    expect([await tree.state(), keyCount(attempts)]).toEqual(['paid', 1]);
  });

  it.each([0, 2])('gives its last error to onError from depth %i', async (depth) => {
    const { attempts, logic } = billing(() => fail({ code: 'DOWN' }), { depth, onError: true });
    await using tree = await startBilling(kind, { logic, calls: { charge: {} } });
    await tree.tell('pay');
    await tree.advance(HOUR);
    expect([(await tree.read(ORDER)).context.error, attempts.length]).toEqual(['DOWN', 10]);
  });

  it('times out, honours Retry-After and stops at a final error', async () => {
    const answers = [
      hang,
      () => fail({ response: { ms: HOUR } }),
      () => fail({ response: { ms: NaN, status: 402 } }),
    ];
    const { attempts, logic } = billing(({ attempt }) => answers[attempt - 1](), { onError: true });
    const charge = {
      timeoutMs: 5000,
      isFinal: ({ response }) => response.status === 402,
      retryAfterMs: ({ response }) => response.ms,
    };
    await using tree = await startBilling(kind, { logic, calls: { charge } });
    await tree.tell('pay');

    await tree.advance(4990);
    expect(attempts[0].signal.aborted).toBe(false);
    await tree.advance(HOUR);
    expect([attempts[0].signal.reason.code, attempts.length]).toEqual([UNANSWERED, 2]);
    await tree.advance(1000);
    expect([await tree.state(), attempts.length]).toEqual(['failed', 3]);
  });

  it('ends with its state, and the next call has a new key', async () => {
    const { attempts, logic } = billing(() => (attempts.length === 1 ? hang() : fail()));
    const charge = { concurrency: 1, backoff: { minMs: 40 * HOUR } };
    await using tree = await startBilling(kind, { logic, calls: { charge } });
    for (const type of ['pay', 'cancel', 'pay']) await tree.tell(type);
    expect(attempts[0].signal.aborted).toBe(true);

    await tree.advance(50 * HOUR);
    expect([await tree.state(), attempts.length, keyCount(attempts)]).toEqual(['late', 2, 2]);
  });
});

describe.each(['plain', 'durable', 'keyed'])('a call that a %s actor stops at once', (kind) => {
  const start = (logic, charge = {}) =>
    startBilling(kind, { logic, calls: { charge } }, { logger: () => {} });

  function stoppedAtOnce(cancel) {
    const { attempts, logic: leg } = billing(hang);
    const logic = setup({ actors: { leg } }).createMachine({
      id: 'trip',
      initial: 'open',
      entry: spawnChild('leg', { id: 'leg' }),
      states: {
        open: {
          on: {
            cancel: {
              ...cancel,
              actions: [sendTo('leg', { type: 'pay' }), ...(cancel.actions ?? [])],
            },
          },
        },
        over: { type: 'final' },
      },
    });
    return { attempts, logic };
  }

  it('is started and aborted, as in XState', async () => {
    const { attempts, logic } = stoppedAtOnce({ target: 'over' });
    await using tree = await start(logic);
    await tree.tell('cancel');
    expect(attempts).toMatchObject([{ attempt: 1, signal: { aborted: true } }]);
  });

  it('does not start if its step fails', async () => {
    const { attempts, logic } = stoppedAtOnce({ actions: [assign(() => fail())] });
    await using tree = await start(logic);
    await tree.tell('cancel');
    expect(attempts).toEqual([]);
  });

  it('does not start if it waits for its limits', async () => {
    const { attempts, logic } = billing(hang);
    const tree = await start(logic, { perSecond: 0.001 });
    for (const type of ['pay', 'cancel', 'pay', 'cancel', 'pay']) await tree.tell(type);
    await tree[Symbol.asyncDispose]();
    expect(attempts).toHaveLength(1);
  });
});

describe('a finished actor', () => {
  it('has no pending calls, even if its last step has spawned one', async () => {
    const close = { target: 'over', actions: spawnChild('charge', { id: 'charge' }) };
    const logic = setup({ actors: { charge: fromPromise(hang) } }).createMachine({
      id: 'order',
      initial: 'open',
      states: { open: { on: { close } }, over: { type: 'final' } },
    });
    await using tree = await startBilling('keyed', { logic, calls: { charge: {} } });
    await tree.tell('close');

    const { snapshot, calls } = await tree.cluster.get(ORDER);
    expect([snapshot.status, calls]).toEqual(['done', undefined]);
  });
});

describe('a failed call without onError', () => {
  it.each([
    ['keyed', 0, {}],
    ['keyed', 2, { resume: { from: 'snapshot', failuresMax: 1 } }],
    ['durable', 0, { restart: 'temporary' }],
    ['durable', 2, { resume: { from: 'snapshot', failuresMax: 1 } }],
    [
      'durable',
      0,
      { resume: { from: 'snapshot', durability: { everyMs: 9 * HOUR, everyEvents: 99 } } },
    ],
  ])('suspends a %s actor at depth %i until it is resumed: %j', async (kind, depth, child) => {
    const { attempts, logic } = billing(({ attempt }) => attempt < 9 && fail(), { depth });
    await using tree = await startBilling(kind, {
      logic,
      calls: { charge: { attempts: 2 } },
      ...child,
    });
    await tree.tell('add');
    await tree.tell('pay');

    for (let round = 1; round <= 4; round++) {
      await tree.advance(HOUR);
      expect([attempts.length, suspensions(tree).length]).toEqual([2 * round, round]);
      await resume(tree);
    }
    await tree.advance(1);
    expect(JSON.stringify(suspensions(tree))).toContain('MESH_ERR_SUPERVISOR_CALL_FAILED');
    expect(await tree.read(ORDER)).toMatchObject({ value: 'paid', context: { items: 1 } });
    expect(keyCount(attempts)).toBe(1);
  });

  it('crashes a plain actor', async () => {
    await using tree = await startBilling('plain', {
      logic: billing(() => fail()).logic,
      calls: { charge: { attempts: 1 } },
    });
    await tree.tell('pay');
    expect(await tree.state()).toBe('open');
  });

  it.each(['durable', 'keyed'])('lets the other attempts of a %s actor finish', async (kind) => {
    const shipment = Promise.withResolvers();
    const region = (src) => ({
      initial: 'busy',
      states: { busy: { invoke: { src, onDone: 'done' } }, done: {} },
    });
    const charge = fromPromise(async ({ self }) => callOf(self).attempt === 1 && fail());
    const logic = setup({
      actors: { charge, ship: fromPromise(() => shipment.promise) },
    }).createMachine({
      id: 'order',
      type: 'parallel',
      states: { charge: region('charge'), ship: region('ship') },
    });
    await using tree = await startBilling(kind, {
      logic,
      calls: { charge: { attempts: 1 }, ship: { attempts: 1 } },
    });
    await tree.tell('start');
    expect(suspensions(tree)).toEqual([]);

    shipment.resolve();
    await tree.advance(1);
    await resume(tree);
    await tree.advance(1);
    expect([await tree.state(), suspensions(tree).length]).toEqual([
      { charge: 'done', ship: 'done' },
      1,
    ]);
  });

  it.each([
    'GET https://ann:hunter2@bank.test/pay',
    'GET /pay?key=hunter2',
    'Authorization: Bearer hunter2',
    'sent Basic hunter2==',
    '{"client_secret": "a hunter2"}',
    'Invalid API Key provided: hunter2',
    'sk_live_hunter2hunter2 has expired',
  ])('neither stores nor reports the secret in %s', async (text) => {
    const { logic } = billing(() => fail({ cause: new Error(text) }));
    await using tree = await startBilling('keyed', { logic, calls: { charge: { attempts: 1 } } });
    await tree.tell('pay');

    const seen = JSON.stringify([await tree.cluster.get(ORDER), tree.reports]);
    expect(seen).toContain('(secret)');
    expect(seen).not.toContain('hunter2');
  });
});

describe('an attempt', () => {
  it.each(['every-transition', { everyMs: HOUR, everyEvents: 99 }])(
    'is stored before it runs, and counts if it is interrupted: %j',
    async (durability) => {
      const journal = openJournal({ path: ':memory:' });
      const stored = [];
      const { logic } = billing(() => (stored.push(journal.load(ORDER).record), hang()), {
        onError: true,
      });
      const child = {
        logic,
        calls: { charge: { attempts: 1 } },
        resume: { from: 'snapshot', durability },
      };
      await using tree = await startBilling('durable', child, { journal });
      await tree.tell('pay');
      await tree.crash(ORDER);

      expect(stored).toEqual([expect.stringContaining('"attempt":1')]);
      expect((await tree.read(ORDER)).context.error).toBe(UNANSWERED);
    },
  );

  it.each(['durable', 'keyed'])(
    'of a %s actor counts if an unrelated event throws',
    async (kind) => {
      const { attempts, logic: inner } = billing(hang, { onError: true });
      const logic = setup({ actors: inner.implementations.actors }).createMachine({
        ...inner.config,
        on: { note: { actions: assign(() => fail()) } },
      });
      await using tree = await startBilling(kind, { logic, calls: { charge: { attempts: 1 } } });
      for (const type of ['pay', 'note']) await tree.tell(type);
      await tree.advance(HOUR);

      expect(attempts.map(({ signal }) => signal.aborted)).toEqual([true]);
      expect((await tree.read(ORDER)).context.error).toBe(UNANSWERED);
    },
  );

  it('begins during a shutdown only for a call that mesh.stop has caused', async () => {
    const seen = [];
    const charge = fromPromise(async ({ input }) => (seen.push(input), fail()));
    const logic = setup({ actors: { charge } }).createMachine({
      id: 'order',
      invoke: { src: 'charge', input: 'stored' },
      initial: 'open',
      states: {
        open: { on: { 'mesh.stop': 'closing' } },
        closing: { invoke: { src: 'charge', input: 'cleanup', onError: 'closed' } },
        closed: { type: 'final' },
      },
    });
    await using tree = await startBilling('durable', { logic, calls: { charge: { attempts: 2 } } });
    await tree.advance(1);

    await Promise.all([tree.terminateChild('shop/order', '1'), tree.advance(1000)]);
    expect(seen).toEqual(['stored', 'cleanup', 'cleanup']);
  });

  it('runs in the asynchronous context of its own sender', async () => {
    const user = new AsyncLocalStorage();
    const seen = [];
    const { logic } = billing(({ order }) => seen.push([order, user.getStore()]));
    const children = ['ann', 'bo'].map((id) => ({
      id,
      logic,
      calls: { charge: { concurrency: 1 } },
    }));
    const tree = await startTree({ id: 'shop', children });
    for (const { id } of children) user.run(id, () => tree.send(`shop/${id}`, { type: 'pay' }));

    await until(() => seen.length === 2);
    await tree.stop();
    expect(Object.fromEntries(seen)).toEqual({ ann: 'ann', bo: 'bo' });
  });
});

describe('callOf', () => {
  it('gives attempt 1 and a new key under createActor', () => {
    const { attempts, logic } = billing(() => {});
    for (const actor of [createActor(logic), createActor(logic)])
      actor.start().send({ type: 'pay' });
    expect([attempts[1].attempt, keyCount(attempts)]).toEqual([1, 2]);
  });
});

describe('calls', () => {
  it.each([
    [['charge'], 'calls'],
    [{ chrage: {} }, 'a name in calls'],
    [{ inner: {} }, 'a name in calls'],
    [{ charge: true }, 'calls.charge'],
    [{ charge: { retries: 3 } }, 'a field of calls.charge'],
    [{ charge: { attempts: 0 } }, 'calls.charge.attempts'],
    [{ charge: { concurrency: 1.5 } }, 'calls.charge.concurrency'],
    [{ charge: { perSecond: 0 } }, 'calls.charge.perSecond'],
    [{ charge: { retryAfterMs: 5 } }, 'calls.charge.retryAfterMs'],
    [{ charge: { backoff: { jitter: 2 } } }, 'calls.charge.backoff.jitter'],
  ])('refuses %j', async (calls, field) => {
    const { logic } = billing(hang, { depth: 1 });
    await expect(startBilling('keyed', { logic, calls })).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
      details: { field },
    });
  });
});
