import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { checkRelease, savedRelease } from '../../../../runtime/library/testing/index.ts';
import { hintFor } from '../../../../runtime/deploy/deployment-error.ts';
import { keyed, startTree } from '../../../../runtime/index.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { journalOperations } from '../../../../runtime/library/storage/journal/operations.ts';
import { databaseOf } from '../../../../runtime/library/storage/journal/journal.sqlite.ts';
import {
  APPLIED,
  REFUSED,
  orphansSuite,
  roomOf,
  saidIn,
  say,
} from '../../../compliance/orphans.suite.ts';
import { journalInMemory } from '../../../support/keyed/shop.ts';
import { mesh } from '../../../support/mesh/command.ts';
import { scratch } from '../../../support/scratch.ts';

let journal;
let log;
beforeEach(() => void (journal = journalInMemory()));
afterEach(() => journal.close());

orphansSuite('keyed, in SQLite', () => journal);
orphansSuite('not keyed', () => journal, { isKeyed: false });

const logic = roomOf();
const worker = (id, more = {}) => ({ id, logic, resume: 'snapshot', ...more });
const pool = (id, more = {}) => ({
  id,
  type: 'supervisor',
  strategy: 'simple_one_for_one',
  children: [worker('member')],
  ...more,
});
const chat = (...children) => ({ id: 'chat', children });

async function run(spec, use = async (_tree): Promise<unknown> => undefined, options = {}) {
  log = [];
  const logger = ({ level }) => ['warn', 'error'].includes(level) && log.push(level);
  const tree = await startTree(spec, { journal, logger, ...options });
  try {
    return await use(tree);
  } finally {
    await tree.stop();
  }
}
const fill = (path) => (tree) => tree.sendDurably(path, say('first'), APPLIED);
const refuses = (spec, path) =>
  expect(run(spec)).rejects.toMatchObject({ code: REFUSED, details: { path } });

describe('formerPath', () => {
  it('restores the members of a pool, also if the pool becomes keyed', async () => {
    await run(pool('room'), (tree) =>
      tree.startChild('room', { id: 'a' }).then(() => fill('room/a')(tree)),
    );
    await refuses(chat(pool('room')), 'room');
    for (const more of [{}, { keyed: {} }]) {
      const spec = chat(pool('room', { formerPath: 'room', ...more }));
      expect(await run(spec, (tree) => saidIn(tree, 'chat/room/a'))).toEqual(['first']);
    }
    await refuses(chat(), 'room');
  });

  it('renames a single child, and reserves its old id', async () => {
    await run(chat(worker('a')), fill('chat/a'));
    await refuses(chat(worker('b')), 'chat/a');
    await run(chat(worker('b', { formerPath: 'chat/a' })), async (tree) => {
      expect(await saidIn(tree, 'chat/b')).toEqual(['first']);
      await expect(tree.startChild('chat', worker('a'))).rejects.toMatchObject({
        details: { field: 'id' },
      });
    });
  });

  it.each([
    ['is not a path', chat(pool('a', { formerPath: 'room/' }))],
    ['is still in use', chat(pool('a'), pool('b', { formerPath: 'chat/a' }))],
    ['is used twice', chat(pool('a', { formerPath: 'room' }), pool('b', { formerPath: 'room' }))],
    ['lies in a pool', chat(pool('a'), pool('b', { formerPath: 'chat/a/b' }))],
    ['is the new root', chat(pool('a', { formerPath: 'chat' }))],
    ['is in a template', pool('a', { children: [worker('b', { formerPath: 'c/d' })] })],
  ])('is refused if it %s', (_, spec) =>
    expect(run(spec)).rejects.toMatchObject({ details: { field: 'formerPath' } }),
  );

  it('gives operators the new paths', async () => {
    using folder = scratch();
    const options = { journal: folder.file('journal.sqlite') };
    await run(keyed({ id: 'room', logic }), fill('room/a'), options);
    const operate = async (tree) => {
      for (const type of ['close', 'get'])
        await tree
          .sendDurably('chat/room/b', { type }, APPLIED)
          .catch((error) => expect(error.details.reason).toBe('finished'));
      expect(await tree.cluster.deadLetters('chat/room')).toMatchObject([{ path: 'chat/room/b' }]);
      expect(await tree.cluster.list('chat/room', { after: 'chat/room/a' })).toMatchObject([
        { path: 'chat/room/b' },
      ]);
      await tree.cluster.delete('chat/room/b');
      expect(await tree.cluster.count('chat/room')).toMatchObject([{ state: 'open', actors: 1 }]);
      for (const text of ['a', 'chat/'])
        expect(await tree.cluster.find(text)).toMatchObject([{ path: 'chat/room/a' }]);
    };
    await run(chat(keyed({ id: 'room', logic, formerPath: 'room' })), operate, options);

    const { stdout } = await mesh(['cluster', 'show', 'chat/room/a', options.journal], {
      cwd: folder.file(''),
    });
    expect(JSON.parse(stdout).snapshot.context.said).toEqual(['first']);
  });

  it('lets `mesh journal` reach a moved child, with and without its tree', async () => {
    await run(chat(worker('a')), fill('chat/a'));
    await run(chat(worker('b', { formerPath: 'chat/a' })), async (tree) => {
      await tree.terminateChild('chat', 'b');
      await journalOperations(
        journal,
        systemClock,
        new Map([[tree, tree.supervisor('chat').info().spec]]),
      ).retry('chat/b');
      expect(await saidIn(tree, 'chat/b')).toEqual(['first']);
    });
    await journalOperations(journal, systemClock).discard('chat/b');
    expect(journal.load('chat/a')).toBeUndefined();
  });
});

describe('the search for orphans', () => {
  it('leaves out added children that are not remembered', async () => {
    const added = worker('a', { resume: { from: 'snapshot', remember: false } });
    await run(chat(), (tree) => tree.startChild('chat', added).then(() => fill('chat/a')(tree)));
    await run(chat());
    expect(log).toEqual([]);
  });

  it('leaves out another tree that runs on the same journal', async () => {
    await run(chat(worker('a')), (tree) =>
      fill('chat/a')(tree).then(() => run({ ...chat(worker('a')), id: 'forum' })),
    );
    expect(log).toEqual([]);
  });

  it('refuses a move in a journal of an earlier library, and warns of a removal', async () => {
    const [a, b, c] = ['a', 'b', 'c'].map((id) => keyed({ id, logic }));
    await run(chat(a, b), fill('chat/b/1'));
    databaseOf(journal).exec('DROP TABLE mesh_outline');
    await refuses(chat(a, c), 'chat/b');
    await run(chat(a));
    expect(log).toEqual(['warn']);
  });
});

it.each([
  ['orphans', worker('b')],
  ['stranded', worker('a', { logic: roomOf({ states: { open: {} } }) })],
  ['misfits', worker('a', { logic: roomOf({ initial: 'ajar', states: { ajar: {} } }) })],
])('`mesh run` suggests the narrowest override: %s', async (finding, child) => {
  await run(chat(worker('a')), fill('chat/a'));
  const refusal = await run(chat(child)).catch((error) => error);
  const diagnosis = { code: refusal.details.finding };
  expect(hintFor({ ...refusal.toJSON(), diagnosis }).hint).toContain(
    `--env MESH_ACCEPT=${finding}`,
  );
});

it('checkRelease covers finished actors and context fields, and can accept `stranded`', async () => {
  using folder = scratch();
  const options = { journal: folder.file('journal.sqlite') };
  await run(chat(worker('a')), (tree) => tree.sendDurably('chat/a', { type: 'close' }), options);
  const check = (config, more) =>
    checkRelease(savedRelease(roomOf({ on: {} })), roomOf(config), more);

  expect(await check({ last: 'archived' }, options)).toMatchObject({
    isOk: false,
    findings: [{ type: 'held', sample: 'chat/a' }],
  });
  expect(await check({ context: { friend: null, text: '' } }, options)).toMatchObject({
    isOk: false,
    findings: [{ type: 'misread', sample: 'chat/a' }],
  });
  expect(await check({ states: { open: {} } }, { accept: ['stranded'] })).toMatchObject({
    isOk: true,
    findings: [{ type: 'stranded' }],
    states: [{ canContinue: true }],
  });
});
