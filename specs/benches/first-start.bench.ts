/** Seconds from the first `mesh run` of a folder of 10,000 files to its first answer, without and with the packing. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../../runtime/system/free-port.ts';
import { appWorld } from '../support/apps/app-world.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';
import type { BenchPlan } from './harness.ts';
import { MODULES, moduleFiles } from './module-files.ts';

/** The first port that is tried. */
const PORT = 30_000;
const FILES = 10_000;

/** The packages that the app loads. They have no dependencies, which might not be among the files. */
const LOADED = ['bluebird', 'node-forge', 'ws'];

const SERVER = `for (const name of ${JSON.stringify(LOADED)}) require(name);
require('node:http')
  .createServer((request, response) => response.end('ok'))
  .listen(process.env.PORT, '127.0.0.1');
`;

function makeApp(folder: string): void {
  const rank = ({ path }): number => (LOADED.includes(path.split('/')[0]) ? 0 : 1);
  const files = moduleFiles()
    .toSorted((a, b) => rank(a) - rank(b))
    .slice(0, FILES);
  for (const { path } of files)
    cpSync(join(MODULES, path), join(folder, 'node_modules', path), { verbatimSymlinks: true });
  writeFileSync(join(folder, 'server.js'), SERVER);
}

/** Until it is packed, and from then until it answers. */
async function startFirst(app: string): Promise<{ packed: number; answers: number }> {
  await using world = await appWorld();
  const repo = world.file('.mesh/repo');
  const startedAt = performance.now();
  const run = world.run('run', 'shop', app);
  const isPacked = () =>
    existsSync(repo) && readdirSync(repo).some((name) => /^\w+\.spore$/.test(name));
  await until(isPacked, 'it is packed');
  const packedAt = performance.now();
  await until(async () => (await world.ask('shop')) === 'ok', 'it answers');
  const answersAt = performance.now();
  const { exitCode, stderr } = await run;
  if (exitCode !== 0) throw new Error(stderr);
  return { packed: (packedAt - startedAt) / 1000, answers: (answersAt - packedAt) / 1000 };
}

async function startByHand(app: string): Promise<number> {
  const port = await freePort(PORT);
  const startedAt = performance.now();
  const env = { ...process.env, PORT: String(port) };
  const child = spawn(process.execPath, ['server.js'], { cwd: app, env, stdio: 'ignore' });
  const answers = () =>
    fetch(`http://127.0.0.1:${port}/`).then(
      ({ ok }) => ok,
      () => false,
    );
  await until(answers, 'it answers');
  const seconds = (performance.now() - startedAt) / 1000;
  child.kill();
  await once(child, 'exit');
  return seconds;
}

export function bench(): BenchPlan {
  const folder = scratch();
  const app = folder.file('shop');
  makeApp(app);
  return {
    rows: [
      {
        metric: 'mesh run of 10,000 files, until they are packed',
        unit: 's',
        better: 'less',
        ours: async () => (await startFirst(app)).packed,
        peers: {},
      },
      {
        metric: 'the same, from then to the first answer',
        unit: 's',
        better: 'less',
        ours: async () => (await startFirst(app)).answers,
        peers: { 'node server.js': () => startByHand(app) },
      },
    ],
    dispose: () => folder[Symbol.dispose](),
  };
}
