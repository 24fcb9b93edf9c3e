// `handler.handle`, the options `allow`, `presence` and `version` of `expose`, and what `connect` shows of them.
import { expose, keyed, startTree } from 'mycelium-actors';
import { connect } from 'mycelium-actors/client';
import { assign, createMachine } from 'xstate';
import { PATIENT } from './lib/shop.mjs';
import { show, until } from './lib/show.mjs';

const note = {
  actions: assign({ seen: ({ context, event }) => [...context.seen, [event.type, event.user]] }),
};
const logic = createMachine({
  id: 'room',
  context: { banned: 'eve', seen: [] },
  on: {
    wave: note,
    'mesh.joined': note,
    'mesh.left': note,
    ban: { actions: assign({ banned: ({ event }) => event.name }) },
  },
});
const tree = await startTree(keyed({ id: 'room', logic }), { journal: 'rooms.sqlite' });
const handler = expose(tree, 'room', {
  events: {
    wave: { '~standard': { version: 1, vendor: 'shop', validate: () => ({ value: {} }) } },
  },
  view: ({ banned }) => ({ banned: new Set([banned]), seats: new Map([[1, 'free']]) }),
  allow: ({ banned }, user) => user !== banned,
  presence: { graceMs: 500 },
  version: '7',
});

const ban = (name) =>
  tree.sendDurably('room/1', { type: 'ban', name }, { ...PATIENT, until: 'applied' });
const seen = async () => (await tree.read('room/1'))?.context.seen ?? [];
// The key that is passed to `handle` takes precedence over the URL.
const connectAs = (user) =>
  connect('http://shop.test/rooms/2', {
    fetch: (...request) => handler.handle(new Request(...request), { key: '1', user }),
  });

const ref = connectAs('ann');
async function showOnce(label, holds) {
  await until(() => holds(ref.getSnapshot()));
  const { connection, context, version, isSuspended, refusal } = ref.getSnapshot();
  await show(label, { connection, context, version, isSuspended, refusal });
}

const subscription = ref.subscribe(() => {});
await showOnce('allowed', ({ connection }) => connection === 'live');
await until(async () => (await seen()).length === 1);
await show('send without following', () => connectAs('bob').send({ type: 'wave' }));
await show('send as a banned user', () => connectAs('eve').send({ type: 'wave' }));

await ban('ann');
await showOnce('banned', ({ connection }) => connection === 'refused');
await until(async () => (await seen()).length === 3);
await show('presence', seen);

await ban('bob');
ref.reconnect();
await showOnce('allowed again', ({ connection }) => connection === 'live');
await tree.cluster.pause('room/1');
await showOnce('paused', ({ isSuspended }) => isSuspended);
subscription.unsubscribe();
await tree.stop();
