/** `mesh cluster` on the journal of a stopped program. */
import { writeFileSync } from 'node:fs';
import { beforeAll, expect, it, vi } from 'vitest';
import { runCli } from '../../../../../runtime/cli/program.ts';
import { startTree } from '../../../../../runtime/index.ts';
import { itemsOf, shopOf } from '../../../../support/keyed/shop.ts';
import { scratch } from '../../../../support/scratch.ts';

const PATHS = ['shop/order-eu/1', 'shop/order/1', 'shop/order/10'];
let folder;
/** What the last command has written to stderr. */
let notes;

beforeAll(async () => {
  folder = scratch();
  const spec = shopOf({
    keyed: { fields: { items: ({ context }) => context.items }, log: { keepMs: Infinity } },
    others: shopOf({ id: 'order-eu' }).children,
  });
  const tree = await startTree(spec, { journal: folder.file('journal'), logger: () => {} });
  await Promise.all(PATHS.map((path) => itemsOf(tree, path)));
  for (const event of [{ type: 'add', item: 'a=b' }, { type: 'refund' }])
    await tree.sendDurably(PATHS[1], event, { until: 'applied' });
  await tree.cluster.pause(PATHS[1]);
  await tree.stop();
  return () => folder[Symbol.dispose]();
});

async function cluster(line) {
  let printed = '';
  using _ = vi
    .spyOn(process.stdout, 'write')
    .mockImplementation((text) => Boolean((printed += text)));
  notes = '';
  using __ = vi
    .spyOn(process.stderr, 'write')
    .mockImplementation((text) => Boolean((notes += text)));
  await runCli(['cluster', ...line.split(' '), folder.file('journal'), '--json']);
  return JSON.parse(printed);
}

it('`mesh cluster ls` paginates the actors of supervisors with similar names', async () => {
  const paths = [];
  for (let after = 'a'; after; after = paths.at(-1))
    paths.push((await cluster(`ls --state open --limit 1 --after ${after}`))[0]?.path);
  expect(paths).toEqual([...PATHS, undefined]);
});

it('`mesh cluster` finds an actor by a field, lists its log and explains its state', async () => {
  expect(await cluster('ls --where items=a=b')).toMatchObject([{ path: PATHS[1] }]);
  expect((await cluster('ls --where itms=a')).error.message).toContain('(items)');
  expect(await cluster('ls --calls')).toEqual([]);
  expect(await cluster('history shop/order/1 --log --limit 2')).toMatchObject([
    {},
    { event: { item: 'a=b' } },
  ]);
  expect(await cluster('show shop/order/1 --why')).toMatchObject({
    enteredBy: { event: { type: 'xstate.init' } },
    refused: [{ event: { type: 'refund' } }],
    suspended: { code: 'MESH_ERR_CLUSTER_PAUSED' },
  });
});

it('`mesh cluster history --log --newest` reads the log backwards', async () => {
  const entries = await cluster('history shop/order/1 --log');
  expect(await cluster('history shop/order/1 --log --newest --limit 2')).toEqual(
    entries.slice(-2).toReversed(),
  );
  expect(await cluster(`history shop/order/1 --log --newest --after ${entries[1].seq}`)).toEqual([
    entries[0],
  ]);
});

it.each([
  ['ls --state opne', /^warning: No machine of .* has the state opne \(did you mean open\?\)\./],
  ['count --supervisor shop/order --state open.paid', /^warning: No machine of shop\/order has/],
  ['dead-letters shop/order --state open,gone', /^warning: .* the state gone\./],
  ['ls --state closed', /^No actor matches/],
  ['ls --state unknown', /^No actor matches/],
  ['ls --failing', /^No actor matches/],
])(
  '`mesh cluster %s` selects nothing, and warns only of a state that no machine has',
  async (line, note) => {
    expect(await cluster(line)).toEqual([]);
    expect(notes).toMatch(note);
  },
);

it.each([
  ['pause shop/order', '--state'],
  ['show shop/order', 'shop/order/KEY'],
  ['show shop/order/1//job', 'shop/order/1 '],
  ['history shop/order/1//job', 'shop/order/1 '],
  ['pause shop/orde', '--find'],
])('`mesh cluster %s` finds no actor, and suggests %s', async (line, term) => {
  expect(await cluster(line)).toMatchObject({
    error: { code: 'MESH_ERR_CLUSTER_NOT_FOUND', hint: expect.stringContaining(term) },
  });
});

it.each([
  ['ls --where items', 'FIELD=VALUE'],
  ['history shop/order/1 --limit 1', '--log'],
  ['history shop/order/1 --newest', '--log'],
  ['pause shop/order --where items=a=b', '1 actor'],
  ['retry shop/order --where items=none', '0 actors'],
  ['delete shop/order --state open --older-than 1ms', '2 actors'],
  ['delete shop/order --state closed --older-than 1ms', '0 actors'],
  ['delete shop/order --state open', '2 actors'],
  ['delete shop/order --suspended', '1 actor'],
  ['resume shop/order --state open', '1 actor'],
  ['replay shop/order --all', '0 dead letters'],
  ['delete shop/order --older-than 1s --yes', '--state'],
])('`mesh cluster %s` is refused with a message that mentions %s', async (line, term) => {
  expect(await cluster(line)).toMatchObject({
    error: { code: 'MESH_ERR_CLI_USAGE', message: expect.stringContaining(term) },
  });
});

it.each([
  ['shop/order/1', 'MESH_ERR_CLUSTER_NOT_HOSTED'],
  ['shop/order/10', 'MESH_ERR_CLI_INPUT'],
])(
  '`mesh cluster repair %s` checks that the snapshot of shop/order/1 belongs to that actor',
  async (path, code) => {
    writeFileSync(folder.file('edited'), JSON.stringify(await cluster('show shop/order/1')));
    expect(await cluster(`repair ${path} ${folder.file('edited')}`)).toMatchObject({
      error: { code },
    });
  },
);
