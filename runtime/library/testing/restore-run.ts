/** Runs a path as a durable actor on the real runtime, and kills and restores it after every step. */
import type { AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { escaped, type Replacer } from '../../../supervisor/durable/placeholders.ts';
import { DurableTree } from '../../../supervisor/durable/durable-tree.ts';
import type { StorageWarnings } from '../../../supervisor/durable/storage-warnings.ts';
import {
  createTree,
  type ResumeOptions,
  type SupervisorReport,
  type Tree,
} from '../../../supervisor/index.ts';
import { fromCallback } from '../../../supervisor/xstate/five.ts';
import { PathRef } from '../../../supervisor/xstate/shape.ts';
import { openJournal } from '../storage/journal/journal.sqlite.ts';
import { withStubs } from './explore/stubs.ts';
import { failureOf, shown } from './failure-text.ts';
import { partsOf } from './in-place.ts';
import { keyOf, stateName } from './model-paths.ts';
import { ModelRun, type Move } from './model-run.ts';
import { isolateActions, withRealRefs } from './restore-data.ts';
import { pathTo, type Visit } from './search/steps.ts';
import { VirtualClock, settle } from './virtual-clock.ts';

/** The paths of one transition that run: the shortest, the longest, and some between. */
const PATHS_MAX = 4;
/** How many steps longer than the shortest a path may be, so that a case stays within a test's timeout. */
const DETOUR_MAX = 6;
/** Longer paths are not run, because each move starts a tree. */
const MOVES_MAX = 200;

/** An error may lose its `toJSON` in storage, and a ref its class, which is no reason to fail. */
const AS_TEXT: Replacer = {
  replace: (value) => {
    if (value instanceof PathRef) return `[actor ${value.id}]`;
    return value instanceof Error ? `${value.name}: ${value.message}` : undefined;
  },
};

interface Restorable {
  readonly path: readonly Visit[];
  readonly moves: readonly Move[];
}

/** Whether the step reads the snapshot of a child or of a guessed actor, neither of which runs. */
const needsOtherActor = ({ readsChild, stimulus, event }: Visit): boolean =>
  readsChild ??
  partsOf(stimulus.guess && event)
    .keys()
    .some((part) => 'getSnapshot' in part);

/** Leaves out the paths that timers rule out, and those that a test cannot force on a real actor. */
export function restorablePaths(
  machine: AnyStateMachine,
  all: readonly Visit[],
  id?: string,
): Restorable[] {
  const visits = all.filter(({ depth }) => depth <= (all[0]?.depth ?? 0) + DETOUR_MAX);
  const gap = Math.max(1, (visits.length - 1) / (PATHS_MAX - 1));
  const picked = new Set(
    Array.from({ length: PATHS_MAX }, (_, at) => visits[Math.round(at * gap)]),
  );
  return [...picked].flatMap((visit) => {
    const path = visit ? pathTo(visit) : [];
    const [start, ...events] = path.map(({ event }) => event);
    if (!start || events.some(({ type }) => type.startsWith('xstate.snapshot.'))) return [];
    if (path.some(needsOtherActor)) return [];
    const moments = path.map(({ moment }) => moment);
    const moves = new ModelRun(machine, {
      id,
      input: start['input'],
      checkTimers: true,
      moments,
    }).follow(events);
    return moves && moves.length <= MOVES_MAX ? [{ path, moves }] : [];
  });
}

/**
 * Rejects if the actor cannot be stored, comes back changed, or leaves the path. Every invoked actor
 * is replaced by a promise that the path settles.
 */
export async function restoreAfterEachStep(
  machine: AnyStateMachine,
  { path, moves }: Restorable,
  errors: ResumeOptions['errors'],
  warnings: StorageWarnings,
  id = 'actor',
): Promise<void> {
  const calls = new Map<string, PromiseWithResolvers<unknown>>();
  const logic = withStubs(machine, {
    unmodelled: new Set(),
    replacesAll: true,
    action: () => {},
    call: (address) => {
      const call = Promise.withResolvers();
      calls.set(address.slice(id.length + 1), call);
      return call.promise;
    },
  });
  const peer = { id: `${id}-peer`, logic: fromCallback(() => {}) };
  isolateActions(logic, `test/${peer.id}`);

  const guessed = new Set(path.flatMap(({ stimulus, event }) => (stimulus.guess ? [event] : [])));
  const real = (event: AnyEventObject): AnyEventObject =>
    guessed.has(event) ? withRealRefs(event, () => tree.actor(`test/${peer.id}`)) : event;
  const input = (): unknown => real((path[0] as Visit).event)['input'];
  const child = {
    id,
    logic,
    input,
    resume: { from: 'snapshot', ...(errors && { errors }) },
    shutdown: 'brutal_kill',
    restart: 'transient',
  } as const;
  const clock = new VirtualClock();
  const journal = openJournal({ path: ':memory:', clock });
  let [runs, at] = [0, 0];
  let crash: string | undefined;
  const onReport = (report: SupervisorReport): void => {
    const ending = report.type === 'crash' ? report.reason : report;
    if ('cause' in ending) crash ??= ending.cause?.message ?? report.type;
  };
  const newTree = (): Tree => {
    const run = (++runs).toString(16);
    const random = { fraction: () => 0.5, hex: (bytes: number) => run.padStart(2 * bytes, '0') };
    const created = createTree(
      { id: 'test', type: 'supervisor', children: [peer, child] },
      { clock, random, journal, onReport },
    );
    DurableTree.warningsOf(created as DurableTree).once = warnings.once.bind(warnings);
    return created;
  };
  let tree = newTree();
  const fail = (message: string): Error => failureOf(path[at] as Visit, new Error(message));
  const snapshotAfter = async (work: unknown, failure: string) => {
    await Promise.resolve(work).catch((error: Error) => (crash ??= error.message));
    await settle(2);
    if (crash !== undefined) throw fail(`${failure}: ${crash}`);
    return tree.snapshotOf(`test/${id}`) as AnyMachineSnapshot | undefined;
  };
  const perform = (action: Move['action']): unknown => {
    if (typeof action !== 'object')
      return action === undefined ? tree.start() : clock.advance(action);
    const event = real(action.event);
    const { type, actorId, output, error } = event;
    const call = calls.get(actorId);
    if (!call || !type.startsWith('xstate.')) return tree.send(`test/${id}`, event);
    return type.startsWith('xstate.done.') ? call.resolve(output) : call.reject(error);
  };
  const mayDiffer = machine.events.includes('mesh.resume');
  try {
    for (const { action, state, steps, isTimerDue } of moves) {
      if (steps.some(({ event }) => event.type === path[at + 1]?.event.type)) at++;
      if (state.status === 'error') return;
      const before = await snapshotAfter(perform(action), 'The durable actor crashes');
      if (state.status === 'done' && before?.status !== 'active') return;
      if (!before || keyOf(before.value) !== keyOf(state.value)) {
        // Here, time and randomness are real, and messages that the machine sends to itself arrive.
        if (mayDiffer || path.some(({ moment, hasSent }) => moment.isRead || hasSent)) return;
        throw fail(
          `The durable actor is in ${before ? stateName(before) : 'no state'}, but without restores it would be in ${stateName(state)}.`,
        );
      }
      // A restore would fire the timer at once.
      if (isTimerDue) continue;

      await tree.stop();
      tree = newTree();
      const after = await snapshotAfter(tree.start(), 'The durable actor cannot be restored');
      const [old, restored] = [before, after].map((one) => ({
        value: one?.value,
        context: escaped(one?.context, 'other', AS_TEXT),
      }));
      if (!mayDiffer && keyOf(old) !== keyOf(restored))
        throw fail(`A restore changes the actor\n  from ${shown(old)}\n  to   ${shown(restored)}`);
    }
  } finally {
    await tree.stop();
    journal.close();
  }
}
