/**
 * The CPU time from asking for an instance of an image until it answers, in all processes that take
 * part. The peer is `runc run` with the same settings, in the same kind of network. Ours is
 * shown with and without the mesh's own process, which keeps the records, issues the certificate
 * and checks the health. It needs root.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, globSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { waitForDeployment } from '../../runtime/deploy/deployment.ts';
import { homePaths } from '../../runtime/system/home.ts';
import { containerConfig } from '../../runtime/workload/image/runc-config.ts';
import { forwardsOf, openNetwork } from '../../runtime/workload/process/own-network.ts';
import { appWorld, type AppWorld } from '../support/apps/app-world.ts';
import { buildImage } from '../support/images.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';
import { cpuSecondsOf, type BenchPlan } from './harness.ts';

/** The starts of one round. /proc counts in steps of 10 ms. */
const STARTS = 8;

const childrenOf = (pid: number): number[] =>
  globSync(`/proc/${pid}/task/*/children`).flatMap((path) =>
    readFileSync(path, 'utf8').split(' ').filter(Boolean).map(Number),
  );
const treeOf = (pid: number): number[] => [pid, ...childrenOf(pid).flatMap(treeOf)];

const limitsOf = (pid: number) =>
  /^Max file locks.*/m.exec(readFileSync(`/proc/${pid}/limits`, 'utf8'))[0];

/** Forwarders leave their parent. One is found by its port, and the others have the same mark. */
function pastasOf(ports: readonly number[]): number[] {
  const all = readdirSync('/proc')
    .map(Number)
    .filter((pid) => pid > 0 && forwardsOf(pid) !== null);
  const marks = all
    .filter((pid) => forwardsOf(pid)?.some(({ port }) => ports.includes(port)))
    .map(limitsOf);
  return all.filter((pid) => marks.includes(limitsOf(pid)));
}

const msOf = (pids: readonly number[]): number =>
  pids.reduce((sum, pid) => sum + cpuSecondsOf(pid, true) * 1_000, 0);

async function startByMesh(world: AppWorld): Promise<{ all: number; own: number }> {
  const { control, pid } = world.mesh();
  const scale = async (count: number) =>
    waitForDeployment(control, await control.scale({ app: 'hello', min: count, max: count }), {});
  await scale(0);
  await until(async () => (await control.ps()).length === 0);
  const [before, ownBefore] = [msOf(treeOf(pid)), cpuSecondsOf(pid)];
  await scale(STARTS);
  const [after, ownAfter] = [msOf(treeOf(pid)), cpuSecondsOf(pid)];
  const ports = (await control.endpoints('hello')).map(({ url }) => Number(new URL(url).port));
  const ms = after - before + msOf(pastasOf(ports));
  await scale(0);
  return { all: ms / STARTS, own: ((ownAfter - ownBefore) * 1_000) / STARTS };
}

async function startBare(bundle: string): Promise<number> {
  const ports = await Promise.all(Array.from({ length: STARTS }, () => freePort()));
  const children = [];
  // The benchmark's own time is not counted, but that of the tools which it has waited for.
  const ofTools = () => (cpuSecondsOf(process.pid, true) - cpuSecondsOf(process.pid)) * 1_000;
  const runc = ['runc', '--root', join(bundle, 'state'), '--rootless=true'];
  const before = ofTools();
  try {
    for (const port of ports) {
      const inward = [{ host: '127.0.0.1', port, to: 80 } as const];
      using network = await openNetwork(String(port), { inward, outward: [] }, null);
      const [file, ...args] = [...network.enter(bundle).flat(), ...runc, 'run', `bench-${port}`];
      const child = spawn(file, args, { cwd: bundle, stdio: ['ignore', 'pipe', 'inherit'] });
      children.push(child);
      await once(child.stdout, 'data', { signal: AbortSignal.timeout(30_000) });
      await (await fetch(`http://127.0.0.1:${port}/`)).text();
    }
    const running = [...children.flatMap(({ pid }) => treeOf(pid)), ...pastasOf(ports)];
    return (ofTools() - before + msOf(running)) / STARTS;
  } finally {
    for (const pid of pastasOf(ports)) process.kill(pid);
    await Promise.all(children.filter((child) => child.kill()).map((child) => once(child, 'exit')));
  }
}

export async function bench(): Promise<BenchPlan> {
  const stack = new AsyncDisposableStack();
  const world = stack.use(await appWorld());
  await buildImage(world.file('image'));
  const { exitCode, stderr } = await world.run('run', 'hello', 'image');
  if (exitCode !== 0) await stack.disposeAsync().then(() => Promise.reject(new Error(stderr)));
  const { path: bundle } = stack.use(scratch());
  chmodSync(bundle, 0o755);
  const [rootfs] = globSync(join(homePaths(world.file('.mesh')).instances, '@images/*/rootfs'));
  execFileSync('cp', ['-a', rootfs, bundle]);
  mkdirSync(join(bundle, 'state'));
  const env = { PATH: '/usr/bin', PORT: '80', MESH_APP: 'hello' };
  const config = containerConfig(
    { command: 'perl', args: ['/serve.pl', 'hello'], env, token: '' },
    { user: { uid: 0, gid: 0 }, cwd: '/' },
    { writable: [], readable: [], credentials: [] },
  );
  writeFileSync(join(bundle, 'config.json'), JSON.stringify(config));
  // The second row shows another part of the first row's rounds.
  const [withoutOwn, bare]: number[][] = [[], []];
  const ours = async (): Promise<number> => {
    const { all, own } = await startByMesh(world);
    withoutOwn.push(all - own);
    return all;
  };
  const peer = async (): Promise<number> => {
    bare.push(await startBare(bundle));
    return bare.at(-1);
  };
  return {
    rows: [
      {
        metric: 'CPU time to start an instance of an image',
        unit: 'ms',
        better: 'less',
        ours,
        peers: { 'runc run and pasta': peer },
      },
      {
        metric: "the same, without the mesh's own process",
        unit: 'ms',
        better: 'less',
        ours: () => withoutOwn.shift(),
        peers: { 'runc run and pasta': () => bare.shift() },
      },
    ],
    dispose: () => stack.disposeAsync(),
  };
}
