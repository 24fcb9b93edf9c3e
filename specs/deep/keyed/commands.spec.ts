/** `mesh cluster` on a SQLite file, while its program runs and while it is stopped. */
import { readdirSync, writeFileSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { startTree } from '../../../runtime/index.ts';
import { add, itemsOf, ordersOf, shopOf } from '../../support/keyed/shop.ts';
import { mesh } from '../../support/mesh/command.ts';
import { scratch } from '../../support/scratch.ts';

const [FIRST, SECOND, THIRD] = ordersOf(3);

async function shopIn({ path, file }) {
  const spec = shopOf({ child: { resume: { from: 'snapshot', history: 5 } } });
  const start = () => startTree(spec, { journal: file('shop.sqlite'), logger: () => {} });
  const tree = await start();
  for (const order of [FIRST, SECOND]) tree.send(order, { type: 'wait' });
  tree.send(THIRD, { type: 'crash' });
  for (const order of ordersOf(3)) await itemsOf(tree, order);
  const run = (line) => mesh(['cluster', ...line.split(' '), 'shop.sqlite'], { cwd: path });
  const json = async (line) => JSON.parse((await run(`${line} --json`)).stdout);
  return { tree, start, run, json };
}

it('changes the actors of a running program, and a group only with --yes', async () => {
  using folder = scratch();
  const { tree, run, json } = await shopIn(folder);
  onTestFinished(() => tree.stop());
  const [unconfirmed, counts, steps, dead] = await Promise.all([
    run('pause shop/order --state waiting'),
    json('count'),
    json(`history ${FIRST}`),
    json('dead-letters shop/order'),
  ]);
  expect(unconfirmed.stderr).toMatch(/ 2 actors[^]*MESH_ERR_CLI_USAGE/);
  expect(counts[0]).toEqual({
    supervisor: 'shop/order',
    state: 'waiting',
    actors: 2,
    suspended: 0,
    held: 0,
  });
  expect(steps[0]).toMatchObject({ event: 'wait', state: 'waiting' });
  expect(await json(`replay ${dead[0].seq}`)).toMatchObject({ applied: 1 });

  expect(await json('pause shop/order --state waiting --yes')).toMatchObject({ applied: 2 });
  expect(await json(`ls --suspended --after ${FIRST}`)).toMatchObject([{ path: SECOND }]);
  const shown = JSON.parse((await run(`show ${FIRST}`)).stdout);
  shown.snapshot.context.items = ['repaired'];
  writeFileSync(folder.file('edited.json'), JSON.stringify(shown));
  expect(await json(`repair ${FIRST} edited.json`)).toMatchObject({ applied: 1 });
  expect((await run(`repair ${FIRST} edited.json`)).stderr).toContain('MESH_ERR_CLUSTER_REV_STALE');
  await tree.cluster.resume(FIRST);
  expect(await itemsOf(tree, FIRST)).toEqual(['repaired']);
  expect(readdirSync(folder.path).filter((name) => /request|response/.test(name))).toEqual([]);
});

it('queues commands for a stopped program, which applies them before any message', async () => {
  using folder = scratch();
  const { tree, start, run, json } = await shopIn(folder);
  writeFileSync(folder.file('edited.json'), JSON.stringify(await tree.cluster.get(FIRST)));
  tree.send(FIRST, add(1));
  await tree.stop();
  expect((await run(`repair ${FIRST} edited.json`)).stderr).toContain(
    'MESH_ERR_CLUSTER_NOT_HOSTED',
  );
  expect(await json('pause shop/order --state waiting --yes')).toMatchObject({ queued: 2 });
  const next = await start();
  onTestFinished(() => next.stop());
  await itemsOf(next, THIRD);
  expect(await next.cluster.find(FIRST)).toMatchObject([
    { waiting: 1, heldReason: expect.any(String) },
  ]);
});
