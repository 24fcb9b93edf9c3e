/** Runs a machine with `createActor` or as a stored actor, and records what a user can observe. */
import { createActor, type AnyActorLogic, type AnyMachineSnapshot } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { familyOf } from '../../../supervisor/durable/releases/chart.ts';
import { planned } from '../../../supervisor/plans/planned-machine.ts';
import { MemoryJournal } from '../memory-journal.ts';
import { VirtualClock, settle } from '../virtual-clock.ts';
import { journal, type Step } from './twin-run.ts';

/** In a tree, the actor is restored from its record after every step. */
type Mode = 'createActor' | 'durable, restored' | 'keyed, restored';

interface Subject extends AsyncDisposable {
  take(step: Step): unknown;
  read(): Promise<unknown>;
}

/** Returns the actor's state and its effects, after the start and after each step. */
export async function runIn(
  mode: Mode,
  logic: AnyActorLogic,
  steps: readonly Step[],
  input?: unknown,
) {
  // Half of the runs have plans from their first step. The others get them on the way, if at all.
  if (steps.length % 2 === 0) for (const machine of familyOf(logic)) planned(machine);
  journal.length = 0;
  await using subject =
    mode === 'createActor' ? plain(logic, input) : await inTree(mode, logic, input);
  const seen: object[] = [];
  // A keyed actor starts with its first event.
  for (const step of [{ type: 'first' }, ...steps]) {
    await subject.take(step);
    await settle();
    const state = (await subject.read()) as AnyMachineSnapshot;
    // Effects of different actors may interleave differently, so compare them by actor.
    const effects = Object.groupBy(journal.splice(0), (line) => line.split(':')[0] ?? '');
    seen.push({ step, state: stateOf(state), effects });
    if (state?.status !== 'active') break;
  }
  return seen;
}

function plain(logic: AnyActorLogic, input: unknown): Subject {
  const clock = new VirtualClock();
  const actor = createActor(logic, { id: 'a', input, clock, logger: () => {} });
  actor.subscribe({ error: () => {} });
  actor.start();
  return {
    take: async (step) => {
      await settle();
      return typeof step === 'number' ? clock.advance(step) : actor.send(step);
    },
    read: async () => actor.getSnapshot(),
    [Symbol.asyncDispose]: async () => void actor.stop(),
  };
}

async function inTree(mode: Mode, logic: AnyActorLogic, input: unknown): Promise<Subject> {
  const isKeyed = mode.startsWith('keyed');
  const worker = { id: 'a', logic, input, resume: 'snapshot' };
  const keyed = { strategy: 'simple_one_for_one', keyed: { sleepAfterMs: 0 } };
  const spec = { id: 'root', type: 'supervisor', children: [worker], ...(isKeyed ? keyed : {}) };
  const tree = await startTestTree(spec, isKeyed ? {} : { journal: new MemoryJournal() });
  return {
    take: async (step) => {
      await settle();
      if (typeof step !== 'number') tree.send('root/a', step);
      await tree.advance(typeof step === 'number' ? step : 0);
      if (isKeyed || tree.snapshotOf('root/a')?.status !== 'active') return;
      await tree.terminateChild('root', 'a');
      await tree.restartChild('root', 'a');
    },
    read: async () => {
      const failed = tree.reports.find(({ type }) => type === 'crash' || type === 'start_error');
      const cause = failed?.reason?.cause ?? failed?.cause;
      return failed ? { status: 'error', error: cause.cause ?? cause } : tree.read('root/a');
    },
    [Symbol.asyncDispose]: () => tree[Symbol.asyncDispose](),
  };
}

function stateOf(snapshot: AnyMachineSnapshot | undefined): unknown {
  if (!snapshot) return undefined;
  const { status, value, context, output, error, children = {} } = snapshot;
  if (status === 'error') return { status, error: error?.message };
  const data = JSON.stringify({ value, context, output }, (_key, part) =>
    // Generated IDs differ from run to run.
    typeof part === 'string'
      ? part.replace(/^x:\d+$/, 'generated')
      : part instanceof Set
        ? [...part]
        : part,
  );
  const inner = status === 'active' ? Object.values(children) : [];
  return { status, ...JSON.parse(data), children: inner.map((one) => stateOf(one.getSnapshot())) };
}
