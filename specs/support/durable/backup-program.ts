// A program for the specs of `journal backup`. It imports the library from the first argument.
import { createInterface } from 'node:readline';
import { assign, createMachine } from 'xstate';

const [library, journal] = process.argv.slice(2);
const { keyed, startTree } = await import(library);

const counter = createMachine({
  id: 'counter',
  context: { count: 0, text: '' },
  on: {
    add: {
      actions: assign(({ context, event }) => ({ count: context.count + 1, text: event.text })),
    },
  },
});
const children = [
  keyed({ id: 'order', logic: counter }),
  { id: 'total', logic: counter, resume: 'snapshot' },
];
const tree = await startTree({ id: 'shop', children }, { journal, logger: () => {} });
const add = (path, text = '') =>
  tree.sendDurably(`shop/${path}`, { type: 'add', text }, { until: 'applied', timeoutMs: 60_000 });
const countOf = async (path) => (await tree.read(`shop/${path}`))?.context.count ?? 0;

let writing = Promise.resolve();
let isEnding = false;
const commands = {
  add: () => Promise.all([add('order/42'), add('total')]),
  counts: () => Promise.all([countOf('order/42'), countOf('total')]),
  /** Stores this many orders of 1 MB, and then keeps rewriting them. */
  async load(orders) {
    const write = (round) =>
      add(`order/large-${round % orders}`, crypto.randomUUID().repeat(28_000));
    let round = 0;
    while (round < orders) await write(round++);
    writing = (async () => {
      for (; ; round++) {
        if (isEnding) return;
        await write(round);
      }
    })();
  },
};

for await (const line of createInterface(process.stdin)) {
  const [name, argument] = line.split(' ');
  console.log(JSON.stringify((await commands[name](Number(argument))) ?? null));
}
isEnding = true;
await writing;
await tree.stop();
