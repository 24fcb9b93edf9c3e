/** The snippets of docs/live-actors.md that are parts of a program. `specs/scenarios/live-actors.spec.ts` runs the others. */
import { readFileSync } from 'node:fs';
import { Hono } from 'hono';
import { describe, expect, it } from 'vitest';
import { assign, createMachine } from 'xstate';
import { z } from 'zod';
import { expose, keyed, startTree } from '../../../../runtime/actors.ts';
import { blocksOf } from '../../../support/docs/markdown.ts';
import { eventually } from '../../../support/until.ts';

const blocks = blocksOf(
  readFileSync(new URL('../../../../docs/live-actors.md', import.meta.url), 'utf8'),
);

function evaluate(word: string, scope: object, wrap = (text) => `({ ${text} })`) {
  const { text } = blocks.find((block) => block.options.norun && block.text.includes(word));
  // oxlint-disable-next-line typescript/no-implied-eval -- The text is the manual's.
  return new Function(...Object.keys(scope), `return ${wrap(text)}`)(...Object.values(scope));
}

async function startRoom(config, options) {
  const logic = createMachine(config);
  const tree = await startTree(keyed({ id: 'room', logic }), { journal: ':memory:' });
  const rooms = expose(tree, 'room', { events: {}, view: (context) => context, ...options });
  const handle = (user, init) =>
    rooms.handle(new Request('http://localhost', init), { key: '1', user });
  const post = (user, event, key = crypto.randomUUID()) =>
    handle(user, {
      method: 'POST',
      headers: { 'idempotency-key': key },
      body: JSON.stringify(event),
    });
  const context = async () => (await tree.read('room/1'))?.context;
  return { tree, rooms, handle, post, context, [Symbol.asyncDispose]: () => tree.stop() };
}

/** Each returns the user of one request. Objects with an ID have a field that differs between requests. */
const USERS = {
  'a string': (name) => name,
  'a number': (name) => name.length,
  'an object with an email address': (name) => ({ email: `${name}@example.com` }),
  ...Object.fromEntries(
    ['id', 'sub', 'userId', 'uid', '_id'].map((field) => [
      `an object with ${field}`,
      (name) => ({ [field]: name, token: crypto.randomUUID() }),
    ]),
  ),
};

describe.each(Object.entries(USERS))('the tutorial, for a user who is %s', (_, userOf) => {
  it('lists the user until the last tab has closed', async () => {
    const config = { context: { online: [] }, ...evaluate('mesh.left', { assign }) };
    await using room = await startRoom(config, { presence: { graceMs: 100 } });
    const [ann, other] = [userOf('ann'), userOf('other')];
    const untilOnline = (online) =>
      eventually(async () => expect(await room.context()).toEqual({ online }));

    const first = await room.handle(ann);
    await untilOnline([ann]);
    const [second, staying] = [await room.handle(userOf('ann')), await room.handle(other)];
    await untilOnline([ann, other]);
    for (const tab of [first, second]) await tab.body.cancel();
    await untilOnline([other]);
    await staying.body.cancel();
  });

  it('passes the user from a middleware to the machine', async () => {
    const remember = assign({ user: ({ event }) => event.user });
    const config = { context: {}, on: { say: { actions: remember } } };
    await using room = await startRoom(config, { events: { say: z.object({}) } });
    const [app, user] = [new Hono(), userOf('ann')];
    const requireMember = (c, next) => (c.set('user', user), next());
    evaluate('requireMember', { app, requireMember, rooms: room.rooms }, String);

    const headers = { 'idempotency-key': 'a' };
    await app.request('/rooms/1', { method: 'POST', headers, body: '{"type":"say"}' });
    expect(await room.context()).toEqual({ user });
  });
});

describe('the tutorial', () => {
  it('shows the answer only in `reveal`', async () => {
    const states = { asking: { on: { next: 'reveal' } }, reveal: {} };
    const config = { context: { question: '6 × 7', answer: 42 }, initial: 'asking', states };
    const options = { events: { next: z.object({}) }, ...evaluate("'reveal'", {}) };
    await using room = await startRoom(config, options);
    const headers = { accept: 'text/event-stream;poll=600;rev=0;seen=0' };
    const shown = async () => (await room.handle('ann', { headers })).text();

    expect(await shown()).toContain('"context":{"question":"6 × 7"}');
    await room.post('ann', { type: 'next' });
    await eventually(async () => expect(await shown()).toContain('"answer":42'));
  });

  it('stamps an event when it arrives, not when it is applied', async () => {
    const note = assign(({ event }) => ({
      arrivedAtMs: event.arrivedAtMs,
      appliedAtMs: Date.now(),
    }));
    const config = { context: {}, on: { answer: { actions: note } } };
    await using room = await startRoom(config, evaluate('arrivedAtMs', { z }));
    await room.tree.sendDurably('room/1', { type: 'open' }, { until: 'applied' });
    await room.tree.cluster.pause('room/1');

    const sentAtMs = Date.now();
    const posted = room.post('ann', { type: 'answer', choice: 1, arrivedAtMs: 0 });
    await eventually(async () => expect((await room.tree.cluster.overview()).mail.waiting).toBe(1));
    const queuedAtMs = Date.now();
    await eventually(() => expect(Date.now()).toBeGreaterThan(queuedAtMs));
    await room.tree.cluster.resume('room/1');
    await posted;

    const { arrivedAtMs, appliedAtMs } = await room.context();
    expect([sentAtMs <= arrivedAtMs, arrivedAtMs <= queuedAtMs, queuedAtMs < appliedAtMs]).toEqual([
      true,
      true,
      true,
    ]);
  });
});
