/** Exposed actors in several processes that share a PostgreSQL. */
import { beforeAll, describe, expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { postgresJournal } from '../../../runtime/actors.ts';
import { countingPostgres, listMachine, startRooms } from '../../support/keyed/rooms.ts';
import { BANNING, queueBehindBan } from '../../support/live/ban.ts';
import { needs } from '../../support/needs.ts';
import { until } from '../../support/until.ts';

const add = (n) => ({ type: 'add', n });
/** A process polls for messages and for watched actors ten times a second each, and renews its lease. */
const POLLS_PER_SECOND_MAX = 30;

describe('expose on PostgreSQL', needs('postgres'), () => {
  let server;
  beforeAll(async () => {
    server = await countingPostgres();
    return () => server[Symbol.asyncDispose]();
  });
  const start = (schema, { owns = true, ...options } = {}) =>
    startRooms({ journal: postgresJournal({ url: server.url, schema, owns }), ...options });

  it('takes at most 4 statements for an event, with or without 200 watchers', async () => {
    await using rooms = await start('counted');
    await rooms.post(1, add(0));
    for (const count of [0, 200]) {
      const watchers = Array.from({ length: count }, (_, n) => rooms.follow(`/1?user=${n + 1}`));
      await until(() => watchers.every(({ seen }) => seen.length > 0));
      const from = performance.now();
      const statements = await server.statementsOf(async () => {
        for (let n = 0; n < 100; n++) await rooms.post(1, add(n));
        await until(() => watchers.every(({ numbers }) => numbers().length === 201));
      });
      const polls = (POLLS_PER_SECOND_MAX * (performance.now() - from)) / 1000;
      expect(statements).toBeGreaterThanOrEqual(100);
      expect(statements - polls).toBeLessThanOrEqual(4 * 100);
    }
  });

  it('asks `allow` again in the process that runs the actor', async () => {
    await using owner = await start('banned', BANNING);
    await using web = await start('banned', { ...BANNING, owns: false });
    const posts = ['eve', 'ann'].map((user) => () => web.post(1, add(1), { user }));
    const { answers } = await queueBehindBan(web.tree, ...posts);
    await web.tree.cluster.resume('room/1');

    expect(await answers).toMatchObject([{ status: 403 }, { status: 200 }]);
    expect((await owner.tree.read('room/1')).context.list).toEqual([{ ...add(1), user: 'ann' }]);
  });

  it('streams commits and deletions made by another process, and never an older state', async () => {
    await using owner = await start('apart');
    await using other = await start('apart', { owns: false });
    const ann = other.follow('/1?user=ann');
    for (let n = 1; n <= 5; n++) {
      const { rev } = await owner.post(1, add(n));
      const late = other.follow('/1?user=bob');
      await until(() => late.seen.length > 0);
      expect(late.seen[0].rev).toBe(rev);
    }
    await until(() => ann.numbers().length === 5);
    await owner.tree.cluster.delete('room/1');
    await until(() => ann.numbers().length === 0);
    await ann.send(add(6));
    await until(() => ann.numbers().join() === '6');
    await owner.tree.cluster.delete('room/1');
    await owner.post(1, add(7));
    await until(() => ann.numbers().join() === '7');
  });

  it('shows that another process has suspended an actor, and resumed it', async () => {
    await using owner = await start('suspended');
    await using other = await start('suspended', { owns: false });
    await owner.post(1, add(1));
    const ann = other.follow('/1?user=ann');
    await until(() => ann.seen.length > 0);

    await owner.tree.cluster.pause('room/1');
    await until(() => ann.getSnapshot().isSuspended);
    await owner.tree.cluster.resume('room/1');
    await until(() => !ann.getSnapshot().isSuspended);
  });

  it('sends the clients of an old release to the new one when it cannot read a state', async () => {
    const states = { open: { on: { add: 'novel' } }, novel: {} };
    const logic = createMachine({ ...listMachine.config, version: '2', states });
    await using old = await start('releases', { owns: false });
    await using next = await start('releases', { logic });
    const answers = [];
    const ann = next.follow('/1?user=ann', {
      async fetch(...all) {
        const response = await (answers.length < 2 ? old : next).request(...all);
        answers.push(response.status);
        return response;
      },
    });
    await until(() => ann.seen.length > 0);
    await next.post(1, add(1));
    await until(() => ann.getSnapshot().matches('novel'));
    expect(answers).toEqual([200, 503, 200]);
  });
});
