/** Waiting calls begin in the order of their events, those of an `ask` first. */
import { fromPromise, setup } from 'xstate';
import { keyed, reply } from '../../../runtime/actors.ts';
import { WeightedDice } from '../releases/grammar/dice.ts';
import { expectEqual } from './history.ts';
import { World, type Database } from './world.ts';

/** More calls than this do not fit into the front of the queue, so their actors sleep. */
const MANY = 150;

function specOf(work: (key: number) => Promise<void>) {
  const sms = fromPromise(({ input }) => work(input));
  const logic = setup({ actors: { sms } }).createMachine({
    id: 'page',
    initial: 'new',
    states: {
      new: { on: { send: { target: 'sending', actions: reply(() => ({ type: 'accepted' })) } } },
      sending: {
        invoke: { src: 'sms', input: ({ self }) => Number(self.id), onDone: 'sent' },
      },
      sent: {},
    },
  });
  return keyed({ id: 'page', logic, calls: { sms: { concurrency: 1 } } });
}

async function play(dice: WeightedDice, world: World, trace: string[]): Promise<void> {
  const gate = Promise.withResolvers<void>();
  const begun: number[] = [];
  const spec = specOf((key) => {
    begun.push(key);
    world.activity++;
    return gate.promise;
  });
  const tree = await world.storage.start(spec, { logger: () => {} });
  const ways = {
    ask: (path) => tree.ask(path, { type: 'send' }),
    sendDurably: (path) => tree.sendDurably(path, { type: 'send' }),
    replyTo: (path) => tree.sendDurably(path, { type: 'send', replyTo: 'ops@example.com' }),
  };

  try {
    // The first call takes the only turn, so that all others wait.
    await world.until(ways.sendDurably('page/0'));
    const [asked, others] = [[], []];
    const calls: Promise<unknown>[] = [];
    const count = dice.chance(0.2) ? MANY : dice.between(3, 12);
    for (let key = 1; key <= count; key++) {
      const way = dice.pick(Object.keys(ways));
      (way === 'ask' ? asked : others).push(key);
      calls.push(ways[way](`page/${key}`));
      trace.push(`${way} ${key}`);
      if (dice.chance(4 / count)) await world.pass(dice.pick([0, 1, 50]));
    }
    await world.until(Promise.all(calls));

    gate.resolve();
    for (let ms = 0; ms < 1000 && begun.length <= count; ms += 10) await world.pass(10);
    expectEqual('calls', 'the order of the calls', begun, [0, ...asked, ...others]);
  } finally {
    await world.until(tree.stop());
  }
}

export async function runCallOrderSeed(seed: number, database: Database) {
  await using world = new World(database);
  const trace: string[] = [];
  const violation = await play(new WeightedDice(seed), world, trace).catch((error: Error) => error);
  return { reached: new Set(['waiting calls']), trace, violation };
}
