/** Runs steps as a durable actor on the real runtime, and kills and restores it after each one. */
import type { AnyEventObject, AnyMachineSnapshot } from 'xstate';
import { escaped, type Replacer } from '../../../supervisor/durable/placeholders.ts';
import { DurableTree } from '../../../supervisor/durable/durable-tree.ts';
import type { StorageWarnings } from '../../../supervisor/durable/storage-warnings.ts';
import {
  createTree,
  type AsyncAttribution,
  type JournalWrite,
  type ResumeOptions,
  type SupervisorReport,
  type Tree,
} from '../../../supervisor/index.ts';
import { fromCallback } from '../../../supervisor/xstate/five.ts';
import { PathRef } from '../../../supervisor/xstate/shape.ts';
import { openJournal } from '../storage/journal/journal.sqlite.ts';
import { failureOf, shown } from './failure-text.ts';
import { keyOf, stateName } from './model-paths.ts';
import type { ModelRun, Move } from './model-run.ts';
import { pinned } from './pinned.ts';
import { PEER_ID, blamesInvented, withRealRefs, type Isolated } from './restore-data.ts';
import { pathTo, type Visit } from './search/steps.ts';
import { VirtualClock, settle } from './virtual-clock.ts';

/** An error may lose its `toJSON` in storage, and a ref its class, which is no reason to fail. */
const AS_TEXT: Replacer = {
  replace: (value) => {
    if (value instanceof PathRef) return `[actor ${value.id}]`;
    return value instanceof Error ? `${value.name}: ${value.message}` : undefined;
  },
};

export interface RestoreOptions {
  readonly id?: string | undefined;
  readonly errors: ResumeOptions['errors'];
  readonly warnings: StorageWarnings;
}

/** A step of the search, with the moves that make a real actor take it. */
export interface Leg {
  readonly visit: Visit;
  readonly before: Leg | undefined;
  /** The run without restores, after the moves. */
  readonly run: ModelRun;
  readonly moves: readonly Move[];
  /** Set once the leg has passed. Later legs start from it. */
  stored?: { readonly records: readonly JournalWrite[]; readonly nowMs: number };
}

const PEER = { id: PEER_ID, logic: fromCallback(() => {}) };
/** The ids of stored messages must differ between trees. */
let trees = 0;

/**
 * Runs the legs of a path that have not passed yet. Rejects if the actor cannot be stored, comes back changed or
 * leaves the path. Resolves to false if invented data may have caused that.
 */
export async function restoreUpTo(
  last: Leg,
  { logic, calls }: Isolated,
  { id = 'actor', errors, warnings }: RestoreOptions,
): Promise<boolean> {
  const legs: Leg[] = [];
  let known: Leg | undefined = last;
  for (; known && !known.stored; known = known.before) legs.unshift(known);
  if (!legs[0]) return true;

  let { visit } = known ?? legs[0];
  const clock = new VirtualClock(known?.stored?.nowMs ?? visit.moment.nowMs);
  const journal = openJournal({ path: ':memory:', clock });
  journal.commit(known?.stored?.records ?? []);

  const realEvent = ({ stimulus, event }: Visit): AnyEventObject =>
    stimulus.guess ? withRealRefs(event, () => tree.actor(`test/${PEER_ID}`)) : event;
  const child = {
    id,
    logic,
    input: (): unknown => realEvent(pathTo(visit)[0] as Visit)['input'],
    resume: { from: 'snapshot', ...(errors && { errors }) },
    shutdown: 'brutal_kill',
    restart: 'transient',
  } as const;
  const scope: ReturnType<AsyncAttribution['scope']> = {
    runInAsyncScope: (work, self, ...args) =>
      pinned({ ...visit.moment, nowMs: clock.now() }, () => work.apply(self as never, args)),
  };
  const attribute: AsyncAttribution = {
    scope: () => scope,
    bind: (work) => work,
    onError: () => () => {},
  };
  let tree!: Tree;
  let crash: string | undefined;
  const onReport = (report: SupervisorReport): void => {
    const ending = report.type === 'crash' ? report.reason : report;
    if ('cause' in ending) crash ??= ending.cause?.message ?? report.type;
  };
  const perform = async (action?: Move['action']): Promise<unknown> => {
    if (typeof action === 'number') return clock.advance(action);
    if (action === undefined) {
      const run = (++trees).toString(16);
      const random = { fraction: () => 0.5, hex: (bytes: number) => run.padStart(2 * bytes, '0') };
      const options = { clock, random, journal, onReport, attribute };
      tree = createTree({ id: 'test', type: 'supervisor', children: [PEER, child] }, options);
      DurableTree.warningsOf(tree as DurableTree).once = warnings.once.bind(warnings);
      return tree.start();
    }

    const event = realEvent(visit);
    const { type, actorId, output, error } = event;
    const call = calls.get(`${id}/${actorId}`);
    if (!call || !type.startsWith('xstate.')) return tree.send(`test/${id}`, event);
    return type.startsWith('xstate.done.') ? call.resolve(output) : call.reject(error);
  };
  /** Without an action, it starts a new tree. */
  const settled = async (action?: Move['action']): Promise<void> => {
    await perform(action).catch((error: Error) => (crash ??= error.message));
    await settle(2);
  };
  const snapshot = () => tree.snapshotOf(`test/${id}`) as AnyMachineSnapshot | undefined;
  const fail = (message: string): Error => failureOf(visit, new Error(message));
  const mayDiffer = logic.events.includes('mesh.resume');

  try {
    if (known) await settled();
    for (const leg of legs) {
      const { real } = leg.run;
      const state = real.last?.state as AnyMachineSnapshot;
      if (state.status === 'error') break;

      visit = leg.visit;
      for (const { action } of leg.moves) await settled(action);
      const before = snapshot();
      if (crash === undefined && state.status === 'done' && before?.status !== 'active') break;
      if (crash !== undefined || keyOf(before?.value) !== keyOf(state.value)) {
        if (blamesInvented(visit, errors)) return false;
        if (crash !== undefined) throw fail(`The durable actor crashes: ${crash}`);
        // The steps that a path does not plan get other random numbers here.
        if (mayDiffer || pathTo(real.last as Visit).some(({ moment }) => moment.isRead)) break;
        throw fail(
          `The durable actor is in ${before ? stateName(before) : 'no state'}, but without restores it would be in ${stateName(state)}.`,
        );
      }
      // A restore would fire the timer at once.
      if (real.timers.values().some(({ dueMs }) => dueMs <= real.nowMs)) continue;

      await tree.stop();
      const records = journal.paths?.().map((path) => ({ path, ...journal.load(path) }));
      await settled();
      if (crash !== undefined) throw fail(`The durable actor cannot be restored: ${String(crash)}`);

      const [old, restored] = [before, snapshot()].map((one) => ({
        value: one?.value,
        context: escaped(one?.context, 'other', AS_TEXT),
      }));
      if (!mayDiffer && keyOf(old) !== keyOf(restored))
        throw fail(`A restore changes the actor\n  from ${shown(old)}\n  to   ${shown(restored)}`);
      leg.stored = { records: records as JournalWrite[], nowMs: clock.monotonicNow() };
    }
    return true;
  } finally {
    await tree?.stop();
    journal.close();
  }
}
