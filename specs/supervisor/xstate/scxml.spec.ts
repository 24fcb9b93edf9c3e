/**
 * SCXML's conformance cases, once in plain XState and once under a supervisor.
 * @module-tag slow
 */
import { readFileSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { createActor, type AnyMachineSnapshot, type AnyStateMachine } from 'xstate';
import { describe, expect, it } from 'vitest';
import { planned } from '../../../supervisor/plans/planned-machine.ts';
import { parseScxml } from '../../support/scxml/scxml-element.ts';
import { idOf, machineOf } from '../../support/scxml/scxml-machine.ts';
import { SupervisedWorld, child } from '../../support/supervised.ts';
import { VirtualClock, settle } from '../../support/virtual-clock.ts';

/** What a case does and where its machine should be then, by the ids of atomic states. */
interface Script {
  readonly initialConfiguration: readonly string[];
  readonly events: readonly {
    readonly after?: number;
    readonly event: { readonly name: string };
    readonly nextConfiguration: readonly string[];
  }[];
}

/** One way to run a machine. */
interface Run {
  send(type: string): void;
  advance(ms: number): Promise<void>;
  snapshot(): AnyMachineSnapshot;
}

/** More than any case waits. */
const WAIT_MS = 60_000;
/** Cases that plain XState passes; with fewer, the converter has lost some. */
const PASSED_MIN = 190;

const framework = import.meta.resolve('@scion-scxml/test-framework/package.json');
const folder = join(dirname(fileURLToPath(framework)), 'test');
const files = new Set(readdirSync(folder, { recursive: true, encoding: 'utf8' }));
const cases = [...files]
  .filter((name) => name.endsWith('.json') && files.has(name.replace(/json$/, 'scxml')))
  .map((name) => name.slice(0, -'.json'.length))
  .toSorted();

const read = (name: string): string => readFileSync(join(folder, name), 'utf8');

const placesOf = ({ _nodes }: AnyMachineSnapshot): string =>
  _nodes
    .filter(({ type }) => type === 'atomic' || type === 'final')
    .map(({ id }) => id)
    .toSorted()
    .join(' ');

/** Where the case ends. */
const endOf = ({ initialConfiguration, events }: Script): string =>
  (events.at(-1)?.nextConfiguration ?? initialConfiguration).map(idOf).toSorted().join(' ');

/** Where the machine is after each event; a case without events decides for itself when it is over. */
async function placesIn(run: Run, { events }: Script): Promise<string[]> {
  await settle();
  if (events.length === 0) {
    await run.advance(WAIT_MS);
    return [placesOf(run.snapshot())];
  }
  const places = [placesOf(run.snapshot())];
  for (const { after = 0, event } of events) {
    await run.advance(after);
    run.send(event.name);
    await settle();
    places.push(placesOf(run.snapshot()));
  }
  return places;
}

async function runPlainly(machine: AnyStateMachine, script: Script): Promise<string[]> {
  const clock = new VirtualClock();
  const actor = createActor(machine, {
    clock: {
      setTimeout: (fn, ms) => clock.setTimeout(fn as () => void, ms),
      clearTimeout: (id) => clock.clearTimeout(id),
    },
    logger: () => {},
  });
  actor.subscribe({ error: () => {} });
  actor.start();
  return placesIn(
    {
      send: (type) => actor.send({ type }),
      advance: (ms) => clock.advance(ms),
      snapshot: () => actor.getSnapshot() as AnyMachineSnapshot,
    },
    script,
  );
}

async function runSupervised(machine: AnyStateMachine, script: Script): Promise<string[]> {
  // A tree would not plan a machine for so few steps.
  planned(machine);
  const spec = child('case', { logic: machine, restart: 'temporary' });
  await using world = new SupervisedWorld([spec]);
  let last: unknown;
  world.tree.inspect((seen) => {
    if (seen.type === 'transition.taken' && seen.path === 'root/case') last = seen.snapshot;
  });
  await world.tree.start();
  // Awaited here: the world ends with this function.
  return await placesIn(
    {
      send: (type) => void world.tree.send('root/case', { type }),
      advance: (ms) => world.clock.advance(ms),
      snapshot: () => (world.tree.snapshotOf('root/case') ?? last) as AnyMachineSnapshot,
    },
    script,
  );
}

function machineIn(name: string): AnyStateMachine | undefined {
  try {
    return machineOf(parseScxml(read(`${name}.scxml`)));
  } catch {
    // XState has no word for some of SCXML.
    return undefined;
  }
}

describe('SCXML', () => {
  it('runs as in plain XState, in every case that plain XState passes', async () => {
    let passed = 0;
    const differing: string[] = [];
    for (const name of cases) {
      const script = JSON.parse(read(`${name}.json`)) as Script;
      const [plain, supervised] = [machineIn(name), machineIn(name)];
      if (!plain || !supervised) continue;
      const expected = await runPlainly(plain, script);
      if (expected.at(-1) !== endOf(script)) continue;
      passed++;
      const found = await runSupervised(supervised, script);
      if (found.join() !== expected.join())
        differing.push(`${name}: ${found.join(', ')} instead of ${expected.join(', ')}`);
    }
    expect(differing).toEqual([]);
    expect(passed).toBeGreaterThanOrEqual(PASSED_MIN);
  });
});
