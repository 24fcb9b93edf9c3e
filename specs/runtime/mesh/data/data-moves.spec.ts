/** Server `a` has the volume `hello`, which the app `worker` uses too. */
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { createServer, get } from 'node:http';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { DataMoves } from '../../../../runtime/mesh/data/data-moves.ts';
import { homePaths } from '../../../../runtime/system/home.ts';
import { outcomeOf } from '../../../support/durable-world.ts';
import { planRequest } from '../../../support/fabric-world.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { put } from '../../../support/scratch.ts';
import { placeVolume, volumeWorld } from '../../../support/volume-world.ts';

const folder = scratchPerSpec();

async function source(place, { running = [], jobs = [] } = {}) {
  const world = await volumeWorld();
  const { fabric } = world;
  await fabric.publishPlan(planRequest({ app: 'worker', min: 0, ties: { dataName: 'hello' } }));
  await placeVolume(fabric, 'hello', ...place);
  fabric.instances = async () => running.map((app) => ({ app }));
  const paths = homePaths(folder.file('a'));
  put(paths.data, { 'hello/rows': 'mine', 'hello-2/rows': 'other' });
  const jobRuns = { end: async (app) => !jobs.includes(app) };
  const { route } = new DataMoves({ ...world, paths, jobRuns }, {});
  const askedByB = (method, path, response) =>
    route({ method, server: 'b', url: new URL(path, 'https://a'), response });
  return { ...world, askedByB, volumes: () => readdirSync(paths.data) };
}

it.each([
  ['GET', ['a'], {}],
  ['GET', ['a', 'c'], {}],
  ['GET', ['c', 'b'], {}],
  ['GET', ['a', 'b'], { running: ['worker'] }],
  ['GET', ['a', 'b'], { jobs: ['worker'] }],
  ['POST', ['a', 'b'], {}],
  ['POST', ['c'], {}],
  ['POST', ['b', 'a'], {}],
])(
  'a data move refuses a %s request from server b for a volume on %j with %j',
  async (method, place, users) => {
    await using a = await source(place, users);
    expect(await outcomeOf(a.askedByB(method, '/data/hello'))).toBe('MESH_ERR_MACHINE_DATA');
    expect(a.volumes()).toEqual(['hello', 'hello-2']);
  },
);

it('a data move copies a volume once all its apps have stopped, and only then deletes it', async () => {
  await using a = await source(['a', 'b'], { running: ['hello-2'] });
  await placeVolume(a.fabric, 'hello-2', 'a', 'c');
  await using server = createServer(({ url }, response) => void a.askedByB('GET', url, response));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  let running = '/instances?app=worker';
  const links = {
    json: async (_, path, call) => (call ? a.askedByB('POST', path) : path === running ? [{}] : []),
    call: async (_, path) =>
      (
        await once(
          get({ host: '127.0.0.1', port: server.address().port, path, agent: false }),
          'response',
        )
      )[0],
  };
  const paths = homePaths(folder.file('b'));
  const ports = { warn: (_, error) => expect.fail(String(error)) };
  const b = new DataMoves({ ...a, server: 'b', servers: { links }, paths, ports }, { links });
  const fetchAll = () => b.fetchAll(new AbortController().signal);

  await fetchAll();
  expect(a.volumes()).toEqual(['hello', 'hello-2']);
  running = undefined;
  await fetchAll();
  expect(readFileSync(join(paths.data, 'hello/rows'), 'utf8')).toBe('mine');
  expect(a.volumes()).toEqual(['hello-2']);
  expect(await a.fabric.dataHomes()).toEqual([
    { app: 'hello', machine: 'b', next: null },
    { app: 'hello-2', machine: 'a', next: 'c' },
  ]);
});
