/** The CPU time of three kinds of start: of a program, of a short-lived actor, and of a large keyed machine. */
import { execFileSync } from 'node:child_process';
import { cpSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { assign, createActor, createMachine } from 'xstate';
import { keyed, startTree } from '../../runtime/actors.ts';
import { ROOT, builtPackage } from '../support/built-package.ts';
import { put, scratch } from '../support/scratch.ts';
import type { BenchPlan } from './harness.ts';

const ACTORS = 1000;
const EVENTS = 5;

const program = (code) => `import { createActor, createMachine } from 'xstate';
const logic = createMachine({ initial: 'off', states: { off: { on: { flip: 'on' } }, on: {} } });
${code}
const { user, system } = process.cpuUsage();
console.log((user + system) / 1000);`;

const PROGRAMS = {
  'xstate.mjs': program('createActor(logic).start().stop();'),
  'ours.mjs': program(`import { startTree } from 'mycelium-actors';
await (await startTree({ id: 'top', children: [{ id: 'lamp', logic }] })).stop();`),
};

/** A ring of states, each of which counts an event. */
function ring(size: number) {
  const actions = assign({ count: ({ context }) => context.count + 1 });
  const states = Array.from({ length: size }, (_, at) => [
    `s${at}`,
    { on: { next: { target: `s${(at + 1) % size}`, actions }, reset: 's0' } },
  ]);
  return createMachine({
    context: { count: 0 },
    initial: 's0',
    states: Object.fromEntries(states),
  });
}

async function cpuMsOf(work: () => unknown): Promise<number> {
  const before = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000;
}

/** Creating the machines is not timed, because it costs both contenders the same. */
function withFreshMachines(run): Promise<number> {
  const machines = Array.from({ length: ACTORS }, () => ring(5));
  return cpuMsOf(() => run(machines));
}

function runInXstate(machines): void {
  const actors = machines.map((machine) => createActor(machine).start());
  for (const actor of actors)
    for (let sent = 0; sent < EVENTS; sent++) actor.send({ type: 'next' });
  for (const actor of actors) actor.stop();
}

async function runInTree(machines): Promise<void> {
  const tree = await startTree({ id: 'top', children: [] });
  for (const [at, logic] of machines.entries()) {
    await tree.startChild('top', { id: `a${at}`, logic, restart: 'temporary' });
    for (let sent = 0; sent < EVENTS; sent++) tree.send(`top/a${at}`, { type: 'next' });
  }
  while (tree.snapshotOf(`top/a${ACTORS - 1}`).context.count < EVENTS) await setImmediate();
  await tree.stop();
}

async function startKeyed(states: number): Promise<number> {
  using folder = scratch();
  const spec = keyed({ id: 'ring', logic: ring(states) });
  const options = { journal: folder.file('ring.sqlite'), logger: false };
  return await cpuMsOf(async () => (await startTree(spec, options)).stop());
}

export async function bench(): Promise<BenchPlan> {
  const project = scratch();
  put(project.path, PROGRAMS);
  cpSync((await builtPackage()).actors, project.file('node_modules/mycelium-actors'), {
    recursive: true,
  });
  symlinkSync(join(ROOT, 'node_modules/xstate'), project.file('node_modules/xstate'));
  const run = (name) => () => Number(execFileSync(process.execPath, [project.file(name)]));

  const cost = { unit: 'ms of CPU', better: 'less' } as const;
  return {
    rows: [
      {
        ...cost,
        metric: 'a program that starts one actor',
        ours: run('ours.mjs'),
        peers: { XState: run('xstate.mjs') },
      },
      {
        ...cost,
        metric: `${ACTORS} actors with a machine of their own and ${EVENTS} events each`,
        ours: () => withFreshMachines(runInTree),
        peers: { XState: () => withFreshMachines(runInXstate) },
      },
      {
        ...cost,
        metric: 'starting a keyed machine of 1,000 states',
        ours: () => startKeyed(1000),
        peers: { 'ours with 4,000 states': () => startKeyed(4000) },
      },
    ],
    dispose: () => project[Symbol.dispose](),
  };
}
