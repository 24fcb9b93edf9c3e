/** What happens to stored actors when a release moves, removes or changes their supervisor. */
import { rmSync, writeFileSync } from 'node:fs';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { assign, createMachine, sendTo } from 'xstate';
import { keyed, reply, startTree } from '../../runtime/index.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';

export const REFUSED = 'MESH_ERR_CLUSTER_RELEASE_REFUSED';
const HOUR = 3_600_000;
export const APPLIED = { until: 'applied', timeoutMs: HOUR };

export const say = (text) => ({ type: 'say', text });
export const saidIn = async (tree, path, id?) =>
  (await tree.ask(path, { type: 'get' }, { id, timeoutMs: HOUR })).said;

const friend = ({ context }) => context.friend;
export const roomOf = ({ last = 'closed', ...config } = {}) =>
  createMachine({
    id: 'room',
    context: { said: [], friend: null },
    initial: 'open',
    states: { open: { on: { close: last } }, [last]: { type: 'final' } },
    on: {
      say: { actions: assign({ said: ({ context, event }) => [...context.said, event.text] }) },
      get: { actions: reply(({ context }) => ({ type: 'said', said: context.said })) },
      befriend: { actions: assign({ friend: ({ system, event }) => system.get(event.path) }) },
      greet: { actions: sendTo(friend, say('hello')) },
      remind: { actions: sendTo(friend, say('reminder'), { delay: HOUR }) },
    },
    ...config,
  });

const lobby = createMachine({ id: 'lobby' });
const LATER = { ...systemClock, now: () => Date.now() + 2 * HOUR };

/** `journalOf` returns the same journal throughout a spec. */
export function orphansSuite(name, journalOf, { isKeyed = true, isShared = false } = {}) {
  const kind = ({ id = 'room', logic = roomOf(), resume = 'snapshot', ...moved } = {}) =>
    isKeyed
      ? keyed({ id, logic, resume, ...moved })
      : {
          id,
          type: 'supervisor',
          ...moved,
          children: ['a', 'b'].map((key) => ({ id: key, logic, resume })),
        };
  const chat = (...children) => ({
    id: 'chat',
    children: [...children, kind({ id: 'lobby', logic: lobby })],
  });
  const moved = () => chat(kind({ formerPath: 'room' }));

  describe(`stored actors: ${name}`, () => {
    let log;
    const trees = [];
    beforeEach(() => void (log = []));
    afterEach(async () => {
      vi.unstubAllEnvs();
      await Promise.all(trees.splice(0).map((tree) => tree.stop()));
    });

    async function start(spec, options = {}) {
      log = [];
      const logger = (line) => ['warn', 'error'].includes(line.level) && log.push(line);
      trees.push(await startTree(spec, { journal: journalOf(), logger, ...options }));
      return trees.at(-1);
    }
    async function run(spec, options = {}, path = '', ...events) {
      const tree = await start(spec, options);
      for (const event of events) await tree.sendDurably(path, event, APPLIED);
      await tree.stop();
    }
    const unchecked = { checkRelease: false };
    const orphans = () =>
      log
        .filter(({ details }) => details?.code === 'MESH_ERR_CLUSTER_ACTORS_ORPHANED')
        .map(({ level, details }) => [level, details.details.path]);
    const refuses = (spec, text) =>
      expect(start(spec)).rejects.toMatchObject({
        code: REFUSED,
        message: expect.stringContaining(text),
      });

    it('refuses a new root, and only warns once it has started without the check', async () => {
      await run(kind(), unchecked, 'room/a', say('first'));
      await refuses(chat(kind()), "formerPath: 'room'");
      await refuses(kind({ id: 'hall', logic: lobby }), 'room/a');

      await run(chat(kind()), unchecked, 'chat/room/a', say('astray'));
      expect(orphans()).toEqual([['warn', 'room']]);
      await run(chat(kind()));
      expect(orphans()).toEqual([['warn', 'room']]);

      // The late cure hides what was stored under the new path meanwhile.
      await refuses(moved(), 'chat/room/a');
      const tree = await start(moved(), { drop: ['chat/room'] });
      expect(await saidIn(tree, 'chat/room/a')).toEqual(['first']);
    });

    it('refuses a move again after an unchecked start was rolled back or cured', async () => {
      const hall = (more = {}) => kind({ id: 'hall', ...more });
      await run(kind(), {}, 'room/a', say('first'));
      for (const cured of [kind(), hall({ formerPath: 'room' })]) {
        await run(hall(), unchecked);
        await run(hall());
        await run(cured);
        await refuses(hall(), 'room/a');
      }
    });

    it('says how to keep the actors of both the old and the new path', async () => {
      const app = (...more) => ({ id: 'app', children: [kind(), ...more] });
      await run(kind(), {}, 'room/a', say('first'));
      await run(app(), unchecked, 'app/room/a', say('astray'));
      const late = { id: 'app', children: [kind({ formerPath: 'room' })] };
      await refuses(late, "another id and `formerPath: 'room'`");

      const tree = await start(app(kind({ id: 'earlier', formerPath: 'room' })));
      expect(await saidIn(tree, 'app/earlier/a')).toEqual(['first']);
      expect(await saidIn(tree, 'app/room/a')).toEqual(['astray']);
      expect(log).toEqual([]);
    });

    it('reads an actor at its former path', async () => {
      await run(kind(), {}, 'room/a', say('first'));
      const tree = await start(moved());
      expect((await tree.read('room/a'))?.context.said).toEqual(['first']);
      expect(tree.snapshotOf('room/a')?.context.said).toEqual(['first']);
    });

    it('keeps state, ids, timers and refs through two moves and a rollback', async () => {
      const first = await start(kind());
      await first.sendDurably('room/b', say('first'), { ...APPLIED, id: 'once' });
      await first.sendDurably('room/a', { type: 'befriend', path: 'room/b' }, APPLIED);
      await first.sendDurably('room/a', { type: 'remind' }, APPLIED);
      await first.stop();

      const second = await start(moved());
      const again = await second.sendDurably('chat/room/b', say('first'), {
        ...APPLIED,
        id: 'once',
      });
      expect(again).toMatchObject({ isDuplicate: true, isHandled: true });
      await second.sendDurably('chat/room/a', { type: 'greet' }, APPLIED);
      await second.sendDurably('chat/room/a', { type: 'remind' }, APPLIED);
      expect(await saidIn(second, 'chat/room/b')).toEqual(['first', 'hello']);
      expect(log).toEqual([]);
      await second.stop();

      await run(chat(kind({ id: 'hall', formerPath: 'room' })), {}, 'chat/hall/a', {
        type: 'greet',
      });
      const back = await start(kind(), { ...unchecked, clock: LATER });
      await back.sendDurably('room/a', { type: 'greet' }, APPLIED);
      const said = await saidIn(back, 'room/b');
      expect(said.toSorted()).toEqual(['first', 'hello', 'hello', 'hello', 'reminder', 'reminder']);
    });

    it('keeps queued messages while their actor is orphaned, and delivers them after the cure', async () => {
      const first = await start(chat(kind()));
      await first.sendDurably('chat/room/b', say('first'), APPLIED);
      await (isKeyed ? first.cluster.pause('chat/room/b') : first.terminateChild('chat/room', 'b'));
      await first.sendDurably('chat/room/a', { type: 'befriend', path: 'chat/room/b' }, APPLIED);
      await first.sendDurably('chat/room/a', { type: 'greet' }, APPLIED);
      await first.stop();

      vi.stubEnv('MESH_ACCEPT', 'stranded');
      await refuses(chat(), 'chat/room/a');
      vi.stubEnv('MESH_ACCEPT', 'stranded,orphans');
      await run(chat());
      vi.unstubAllEnvs();

      const cured = {
        ...chat(kind({ id: 'hall', formerPath: 'chat/room' })),
        id: 'app',
        formerPath: 'chat',
      };
      for (const _ of ['delivered', 'not repeated']) {
        const tree = await start(cured);
        await tree.cluster?.resume({ supervisor: 'app/hall', suspended: true });
        expect(await saidIn(tree, 'app/hall/b')).toEqual(['first', 'hello']);
        await tree.stop();
      }
    });

    it('drops a kind only after the trial, with its ids, and leaves a similar name alone', async () => {
      using folder = scratch();
      const both = chat(kind(), kind({ id: 'room2' }));
      const rest = chat(kind({ id: 'room2' }));
      const drop = ['chat/room'];
      const first = await start(both);
      for (const path of ['chat/room/a', 'chat/room2/a'])
        await first.sendDurably(path, say('first'), { ...APPLIED, id: 'once' });
      await first.stop();
      await expect(start(both, { drop: isKeyed ? drop : ['chat/room/a'] })).rejects.toMatchObject({
        code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
      });
      await expect(start(rest, { drop: ['chat'] })).rejects.toMatchObject({ code: REFUSED });

      writeFileSync(folder.file('trial'), 'alone');
      vi.stubEnv('MESH_TRIAL_FILE', folder.file('trial'));
      await run(rest, { drop });
      await expect(start(rest, unchecked)).rejects.toMatchObject({ code: REFUSED });
      const next = await start(rest, { drop });
      rmSync(folder.file('trial'));
      await until(() => log.length > 0);
      if (isKeyed) expect((await next.cluster.overview()).supervisors).toHaveLength(2);
      await next.stop();

      const tree = await start(both);
      await tree.sendDurably('chat/room/a', say('anew'), { ...APPLIED, id: 'once' });
      expect(await saidIn(tree, 'chat/room/a')).toEqual(['anew']);
      expect(await saidIn(tree, 'chat/room2/a')).toEqual(['first']);
    });

    it('refuses to make finished actors unreadable, unless they already were', async () => {
      const ending = (last, config = {}) => kind({ logic: roomOf({ last, ...config }) });
      await run(kind(), {}, 'room/a', { type: 'close' });
      await refuses(ending('archived'), 'room/a');
      await run(ending('archived', { meta: { renamed: { states: { closed: 'archived' } } } }));
      await refuses(ending('archived'), 'room/a');

      const migrate = (saved) =>
        saved.value === 'closed' ? { ...saved, value: 'archived' } : saved;
      const logic = roomOf({ last: 'archived', version: '2' });
      const migrated = await start(kind({ logic, resume: { from: 'snapshot', migrate } }));
      expect((await migrated.read('room/a')).value).toBe('archived');
      await migrated.stop();

      await run(ending('archived', { version: '2' }), unchecked);
      await run(ending('gone', { version: '2' }));
      expect(log).toMatchObject([{ level: 'warn', message: expect.stringContaining('room/a') }]);
    });

    it('refuses a renamed context field, and accepts an endless machine without accepting misfits', async () => {
      const changed = (config) => kind({ logic: roomOf(config) });
      await run(kind(), {}, 'room/a', say('first'));
      await refuses(changed({ context: { messages: [], friend: null } }), 'field said');

      await refuses(changed({ states: { open: {} } }), 'MESH_ACCEPT=stranded');
      vi.stubEnv('MESH_ACCEPT', 'stranded');
      await refuses(changed({ initial: 'ajar', states: { ajar: {} } }), 'state open');
      await run(changed({ states: { open: {} } }));
    });

    if (!isShared) return;

    it('shares moved actors with the old release, and drops them only once it has gone', async () => {
      const old = await start(kind());
      await old.sendDurably('room/a', say('first'), APPLIED);
      await refuses(chat(kind()), 'room/a');
      const next = await start(moved());
      await until(async () => {
        const { processes } = await next.cluster.overview();
        return processes.some(({ slots }) => slots > 1024);
      });

      const converse = async (key) => {
        const receipts = [
          await old.sendDurably(`room/${key}`, say('old'), APPLIED),
          await next.sendDurably(`chat/room/${key}`, say('new'), APPLIED),
        ];
        expect(receipts).toMatchObject([{ isHandled: true }, { isHandled: true }]);
        expect(await saidIn(old, `room/${key}`)).toEqual(['old', 'new']);
        expect(await saidIn(next, `chat/room/${key}`)).toEqual(['old', 'new']);
        expect(await saidIn(next, `chat/room/${key}`, 'id')).toEqual(['old', 'new']);
      };
      await Promise.all(Array.from({ length: 20 }, (_, key) => converse(key)));
      await next.stop();

      await start(chat(), { drop: ['room'] });
      expect(await saidIn(old, 'room/a')).toEqual(['first']);
      await old.stop();
      await until(() => log.length > 0);
      expect(await saidIn(await start(kind()), 'room/a')).toEqual([]);
    });

    it('refuses a move beside the old release after an unchecked start, until it is accepted', async () => {
      await (await start(kind())).sendDurably('room/a', say('first'), APPLIED);
      await run(chat(kind()), unchecked);
      await refuses(chat(kind()), 'room/a');

      vi.stubEnv('MESH_ACCEPT', 'orphans');
      await run(chat(kind()));
      vi.unstubAllEnvs();
      await run(chat(kind()));
      expect(log).toEqual([]);
    });

    it('lets another program share the tables', async () => {
      await (await start(kind())).sendDurably('room/a', say('first'), APPLIED);
      await run(chat());
      await run(chat());
      expect(log).toEqual([]);
    });
  });
}
