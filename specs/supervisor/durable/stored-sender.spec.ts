import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { createMachine, fromCallback } from 'xstate';
import { startTree, threadLogic } from '../../../runtime/actors.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { systemRandom } from '../../../runtime/system/random.system.ts';
import { createTree } from '../../../supervisor/index.ts';
import { senderIn, withSender } from '../../../supervisor/durable/stored-sender.ts';
import { withTrace } from '../../../supervisor/durable/stored-trace.ts';
import { withCheck } from '../../../supervisor/keyed/access-checks.ts';
import { withId } from '../../../supervisor/keyed/admin/operations-store.ts';
import courier from '../../support/keyed/courier.machine.ts';
import { journalInMemory, shopOf } from '../../support/keyed/shop.ts';
import { scratch } from '../../support/scratch.ts';
import { eventually, until } from '../../support/until.ts';

const [ONE, TWO] = ['shop/order/1', 'shop/order/2'];
const plain = { id: 'plain', logic: courier };
const durable = { id: 'durable', logic: courier, resume: 'snapshot' };
const ledger = { ...durable, id: 'ledger' };

/** `seen` has `SENDER > RECIPIENT` for the text of each note. */
function observe(tree) {
  const seen = {};
  tree.inspect(({ type, event, source = 'nobody', path }) => {
    if (type === 'event.delivered' && event.text) seen[event.text] = `${source} > ${path}`;
  });
  return { tree, seen, [Symbol.asyncDispose]: () => tree.stop() };
}

const open = async (spec, journal = ':memory:') =>
  observe(await startTree(spec, { journal, logger: false }));

describe('the sender of a stored event', () => {
  it('is known between all kinds of actors and their child machines, also after a delay', async () => {
    const pool = { id: 'pool', type: 'supervisor', strategy: 'simple_one_for_one' };
    const others = [plain, durable, { ...pool, children: [plain] }];
    await using world = await open(shopOf({ logic: courier, others }));
    await world.tree.startChild('shop/pool', { id: 'a' });
    for (const path of [ONE, TWO]) await world.tree.ask(path, { type: 'question' });

    const expected = {};
    const withAides = (paths) => paths.flatMap((path) => [path, `${path}//aide`]);
    const partners = withAides([TWO, 'shop/plain', 'shop/durable', 'shop/pool/a']);
    for (const keyed of withAides([ONE]))
      for (const other of [keyed, ...partners])
        for (const [from, to] of [
          [keyed, other],
          [other, keyed],
        ])
          for (const type of ['tell', 'later']) {
            const text = `${type} ${from} ${to}`;
            expected[text] = `${from} > ${to}`.replaceAll('//', '/');
            world.tree.send(from, { type, to, text });
          }
    world.tree.send(ONE, { type: 'request', to: TWO, from: ONE });
    expected.answer = `${TWO} > ${ONE}`;

    await eventually(() => expect(world.seen).toEqual(expected));
  });

  it('is an actor in a thread', async () => {
    const module = new URL('../../support/keyed/courier.machine.ts', import.meta.url);
    const thread = { id: 'thread', logic: threadLogic({ module }), placement: 'thread' };
    await using world = await open(shopOf({ logic: courier, others: [thread] }));

    world.tree.send('shop/thread', { type: 'tell', to: ONE, text: 'out' });
    world.tree.send(ONE, { type: 'tell', to: 'shop/thread', text: 'in' });

    const expected = { out: `shop/thread > ${ONE}`, in: `${ONE} > shop/thread` };
    await eventually(() => expect(world.seen).toEqual(expected));
  });

  it('is the actor that calls the tree, and nobody for a call from outside', async () => {
    const expected = {};
    function callAll(who, path) {
      const event = (how, type = 'note') => {
        expected[`${who} ${how} ${path}`] = `${who} > ${path}`;
        return { type, text: `${who} ${how} ${path}` };
      };
      const { tree } = world;
      tree.send(path, event('send'));
      return Promise.all([
        tree.ask(path, event('ask', 'question')),
        tree.ask(path, event('ask once', 'question'), { id: `${who} 1` }),
        tree.sendDurably(path, event('durably'), { id: `${who} 2` }),
        tree.sendDurably(path, event('applied'), { until: 'applied' }),
      ]);
    }
    const calls = [];
    const logic = fromCallback(({ receive }) =>
      receive(({ to }) => to && calls.push(callAll('shop/web', to))),
    );
    const others = [durable, { id: 'web', logic }];
    const keyed = { log: { keepMs: Infinity } };
    await using world = await open(shopOf({ logic: courier, others, keyed }));

    for (const to of [ONE, 'shop/durable']) {
      world.tree.send('shop/web', { type: 'go', to });
      await Promise.all([...calls, callAll('nobody', to)]);
    }

    await eventually(() => expect(world.seen).toEqual(expected));
    const logged = await world.tree.cluster.events(ONE);
    expect(new Set(logged.map(({ from }) => from))).toEqual(new Set(['runtime', 'send']));
  });

  it('is nobody for an event from a subscriber, whichever actor has caused the commit', async () => {
    await using world = await open(shopOf({ logic: courier, others: [plain] }));
    const { tree, seen } = world;
    const subscription = tree.actor(ONE).subscribe(() => {
      subscription.unsubscribe();
      tree.send(TWO, { type: 'note', text: 'heard' });
    });

    tree.send('shop/plain', { type: 'tell', to: ONE });

    await eventually(() => expect(seen).toEqual({ heard: `nobody > ${TWO}` }));
  });

  it('outlasts a pause, a dead letter and a restart of the program', async () => {
    using folder = scratch();
    const journal = join(folder.path, 'journal.sqlite');
    const broken = createMachine({
      id: 'courier',
      on: {
        note: {
          guard: () => {
            throw new Error('a bug');
          },
        },
      },
    });
    const spec = (logic) => shopOf({ logic, others: [plain, durable] });
    {
      await using world = await open(spec(broken), journal);
      const { tree } = world;
      for (const path of [ONE, TWO])
        await tree.sendDurably(path, { type: 'x' }, { until: 'applied' });
      await tree.cluster.pause(ONE);
      tree.send('shop/plain//aide', { type: 'tell', to: ONE, text: 'parked' });
      tree.send('shop/durable', { type: 'tell', to: TWO, text: 'dead' });
      await until(async () => (await tree.cluster.deadLetters(TWO)).length === 1);
    }

    const fixed = createMachine({ id: 'courier', on: { note: {} } });
    await using world = await open(spec(fixed), journal);
    await world.tree.cluster.resume(ONE);
    await world.tree.cluster.replay(TWO);

    await eventually(() =>
      expect(world.seen).toEqual({
        parked: `shop/plain/aide > ${ONE}`,
        dead: `shop/durable > ${TWO}`,
      }),
    );
  });

  it('outlasts a restart of the program in the outbox', async () => {
    using journal = journalInMemory();
    const spec = { id: 'shop', type: 'supervisor', children: [durable, ledger] };
    const options = { clock: systemClock, random: systemRandom, journal };
    {
      await using world = observe(createTree(spec, options));
      await world.tree.start();
      await world.tree.terminateChild('shop', 'ledger');
      const event = { type: 'tell', to: 'shop/ledger', text: 'kept' };
      await world.tree.sendDurably('shop/durable//aide', event);
    }

    await using world = observe(createTree(spec, options));
    await world.tree.start();

    await eventually(() => expect(world.seen).toEqual({ kept: 'shop/durable/aide > shop/ledger' }));
  });
});

describe('senderIn', () => {
  const event = '{"type":"note","from":"x","source":"y","data":{"type":{"from":"z"}}}';

  it('reads any path behind the other extra fields, which never reach a machine', () => {
    const sender = { from: 'a/"},\\é😀', source: 'a/"},\\é😀/\t\ud800' };
    const text = withId(withCheck(withTrace(withSender(event, sender), 'ab'), 'c'), '"id"', 'to');

    expect(senderIn(text)).toEqual(sender);
    expect(JSON.parse(text)).toEqual(JSON.parse(event));
  });

  it("finds no sender in the event's own fields, or in a corrupt row", () => {
    for (const text of [event, '{"type":{"from":"\\x"},', '{"type":{"source":"\n"},', ''])
      expect(senderIn(text)).toBeUndefined();
  });
});
