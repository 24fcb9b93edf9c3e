// Child paths, parts, error classes, fields, the event log and moved supervisors, and `mycelium-actors` on their journal.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { keyed, startTree } from 'mycelium-actors';
import { assign, setup } from 'xstate';
import { PATIENT, order, stateOf } from './lib/shop.mjs';
import { show } from './lib/show.mjs';

class Declined extends Error {}

const logic = setup({ actors: { order }, guards: { never: () => false } }).createMachine({
  id: 'desk',
  context: { tags: [], lines: [], error: null },
  invoke: { id: 'a/b', src: 'order' },
  on: {
    tag: { actions: assign({ tags: ({ event }) => event.tags }) },
    lock: { guard: 'never', actions: assign({ tags: [] }) },
    fill: { actions: assign({ lines: () => Array.from({ length: 1_000 }, (_, at) => ({ at })) }) },
    decline: { actions: assign({ error: () => Object.assign(new Declined(), { status: 402 }) }) },
  },
});
const desks = (options) =>
  keyed({
    id: 'desk',
    logic,
    resume: { from: 'snapshot', parts: true, errors: [Declined] },
    fields: { tag: ({ context }) => context.tags },
    log: { keepMs: 3_600_000, redact: ({ card: _card, ...event }) => event },
    ...options,
  });
const start = (spec, options) =>
  startTree(spec, { journal: 'shop.sqlite', logger: () => {}, ...options });

const tree = await start(desks());
const apply = (path, event, id) =>
  tree.sendDurably(`desk/${path}`, event, { ...PATIENT, id, until: 'applied' });
const find = async (where) => (await tree.cluster.list('desk', { where })).map(({ path }) => path);
const tea = { type: 'add', item: 'tea' };

await apply('1', { type: 'tag', tags: ['red', 7], card: '4242', password: 'sesame' }, 'one');
await show('a child has its own ids', () => apply('1//a%2Fb', tea, 'one'));
await show('a repeated id', () => apply('1//a%2Fb', tea, 'one'));
await show('ask a child', () => tree.ask('desk/1//a%2Fb', { type: 'list' }, PATIENT));
await apply('1', { type: 'lock' }, 'two');

await apply('2', { type: 'tag', tags: ['red'] });
await apply('2//a%2Fb', tea);
await show('a missing child', () => apply('2//other', tea));
await show('an error in a child', () => apply('2//a%2Fb', { type: 'crash' }));
await apply('2', { type: 'fill' });
await apply('2', { type: 'decline' });
await show('read a child', async () => stateOf(await tree.read('desk/2//a%2Fb')));

await show('where', async () => [await find({ tag: 'red' }), await find({ tag: 're' })]);
await show('where compares text', () => find({ tag: '7' }));
await show('an unknown field', () => find({ colour: 'red' }));

/** The field `unhandled` is prose. */
const parse = (text) =>
  JSON.parse(text, (key, value) => (key === 'unhandled' ? `<${typeof value}>` : value));
const events = async (page) => parse(JSON.stringify(await tree.cluster.events('desk/1', page)));
const log = await events();
await show('the log', log);
await show('the log has secrets', /"4242"|sesame/.test(JSON.stringify(log)));
await show('the newest entry', () => events({ newestFirst: true, limit: 1 }));
await show('the next page', async () => (await events({ after: log[0].seq })).length);
await tree.stop();

const folder = join(import.meta.dirname, 'node_modules/mycelium-actors');
const { bin } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
for (const line of ['ls --where tag=7', 'history desk/1 --log', 'show desk/1 --why']) {
  const args = [join(folder, bin['mycelium-actors']), 'cluster', ...line.split(' '), 'shop.sqlite'];
  await show(`cluster ${line}`, parse(execFileSync(process.execPath, [...args, '--json'])));
}

const shop = (options) => ({ id: 'shop', children: [desks(options)] });
await show('a release with orphans', async () =>
  (await start(shop(), { checkRelease: true })).stop(),
);

const moved = await start(shop({ formerPath: 'desk' }), { checkRelease: true });
const { lines, error } = (await moved.read('shop/desk/2')).context;
await show('parts', [lines.length, lines.at(-1), Object.isFrozen(lines[0])]);
await show('an error class', [error instanceof Declined, error.status]);
await show('the former path', async () => (await moved.read('desk/1')).context.tags);
await moved.stop();
