/** Converts a recorded actor and its steps for display. This happens only when they are viewed. */
import type { AnyMachineSnapshot, EventObject } from 'xstate';
import { lastRunOf } from '../../../../machines/kernel/last-run.ts';
import { isInternal } from '../ui/tree-rows.ts';
import type { ActorDetails, Step } from '../ui/wire.types.ts';
import { acceptedBy } from './accepted.ts';
import {
  endedRowOf,
  idOf,
  parentOf,
  type Actor,
  type ActorTable,
  type RecordedStep,
} from './actor-table.ts';
import { callLines } from './call-lines.ts';
import { activeOf, takenIds, threadShowOf, type KnownChart } from './chart-registry.ts';
import { crashOf, reasonOf } from './error-text.ts';
import { eventDetail, shown, shownOutput } from './redact.ts';
import { supervisorDetails } from './supervision.ts';
import type { Trees } from './trees.ts';

/** The most timers shown per actor, soonest first. */
const TIMERS_MAX = 20;

/** Marks the state in which the recorder found a machine that was already running. */
export const FIRST_SEEN = { type: '(first seen)' };

export const detailsOf = (
  trees: Trees,
  table: ActorTable,
  path: string,
  actor: Actor,
): ActorDetails => hold(trees, table, path, actor)();

/** The details of all actors at one time, by path or key. They are converted when they are viewed. */
export type HeldDetails = ReadonlyMap<string, () => ActorDetails>;

export function holdAll(trees: Trees, table: ActorTable): HeldDetails {
  const held = new Map<string, () => ActorDetails>();
  for (const [key, actor] of table.ended.all()) {
    const [read, ended] = [hold(trees, table, key, actor), endedRowOf([key, actor])];
    // A keyed actor may have run in another process since it ended here.
    for (const path of table.isKeyed(actor.path) ? [key] : [key, actor.path])
      held.set(path, () => ({ ...read(), path, ended }));
  }
  for (const actor of table.all()) held.set(actor.path, hold(trees, table, actor.path, actor));
  return held;
}

/** Copies what may change later. Snapshots are immutable, so they are kept by reference. */
function hold(trees: Trees, table: ActorTable, path: string, live: Actor): () => ActorDetails {
  const actor = { ...live, steps: [...live.steps], timed: undefined };
  const { snapshot, chart, incarnation, status, steps, lastError, previous } = actor;
  const pending = live.timed?.timers?.() ?? [];
  const calls = callLines(snapshot, actor.src);
  const supervisor = supervisorDetails(trees, table, path);
  const exits = supervisor?.exits.map((exit) => ({ ...exit })) ?? [];
  const childPath =
    actor.kind === 'own' &&
    chart &&
    !actor.hasExited &&
    !trees.isInApp(actor.path) &&
    childPathOf(table, actor.path);

  return () => {
    // Of a crash before the recorder started, the tree remembers only the error.
    const crash = actor.crash ?? (lastError && crashOf(lastError.atMs, lastError, lastError.stack));
    const timers = pending
      .filter(({ dueAtMs }) => Number.isFinite(dueAtMs))
      .toSorted((a, b) => a.dueAtMs - b.dueAtMs)
      .slice(0, TIMERS_MAX)
      .map(({ event: { type }, dueAtMs }) => ({ event: chart?.names.get(type) ?? type, dueAtMs }));
    const all = steps.map((step) => (step.shown ??= shownStep(step, chart)));
    const firstSeen = steps[0]?.seen.event === FIRST_SEEN ? all.shift() : undefined;
    const lastRunAtMs = lastRunOf(snapshot);
    return {
      path,
      incarnation,
      status,
      ...factsOf(snapshot, chart),
      ...(actor.hasExited && { accepts: [] }),
      ...(snapshot?.output !== undefined &&
        !isInternal(actor.path) && {
          output: shownOutput(`${actor.src} ${idOf(actor.path)}`, snapshot.output),
        }),
      ...(crash && { crash }),
      ...(childPath && { childPath }),
      ...(previous !== undefined && { previous }),
      ...(firstSeen && { firstSeen }),
      steps: all,
      timers,
      ...(calls.length > 0 && { calls }),
      ...(supervisor && { supervisor: { ...supervisor, exits } }),
      ...(typeof lastRunAtMs === 'number' && { lastRunAtMs }),
      ...(lastError && { lastError: { atMs: lastError.atMs, message: reasonOf(lastError) } }),
    };
  };
}

function childPathOf(table: ActorTable, path: string): string {
  let top = path;
  while (top.includes('/') && (table.get(top)?.kind ?? 'own') === 'own')
    top = parentOf(top) as string;
  return `${top}/${path.slice(top.length)}`;
}

/** For the mesh's internal actors, only errors are shown, because their events carry keys and private messages. */
export const detailOf = (path: string, event: EventObject, name: string | undefined): string =>
  isInternal(path) && !event.type.startsWith('xstate.error.') ? '' : eventDetail(event, name);

export const contextOf = (snapshot: unknown): unknown =>
  (snapshot as Partial<AnyMachineSnapshot> | undefined)?.context;

/** Extracts an actor's details from its snapshot. */
export function factsOf(snapshot: unknown, chart: KnownChart | undefined) {
  const machine = snapshot as AnyMachineSnapshot | undefined;
  const active = activeOf(snapshot);
  return {
    machine: chart?.key ?? null,
    active,
    tags: machine?.tags instanceof Set ? [...machine.tags] : [],
    accepts:
      threadShowOf(machine)?.waits?.accepts ?? (chart && machine ? acceptedBy(machine, chart) : []),
    context: shown(machine?.context ?? null),
  };
}

export function shownStep(recorded: RecordedStep, chart: KnownChart | undefined): Step {
  const { path, event, snapshot } = recorded.seen;
  const step = stepOf(recorded);
  const name = chart?.names.get(step.event);
  // The payload of an event handled in a thread is not available here.
  const detail = step.event === event.type ? detailOf(path, event, name) : '';
  return {
    ...step,
    ...(name && { name }),
    ...(detail && { detail }),
    context: shown(contextOf(snapshot) ?? null),
  };
}

export function stepOf({ seen, seq, refusedBy }: RecordedStep): Omit<Step, 'context'> {
  const { atMs, event, snapshot, transitions } = seen;
  const shown = transitions === undefined ? threadShowOf(snapshot) : undefined;
  const step = {
    seq,
    atMs,
    event: shown?.event ?? event.type,
    active: activeOf(snapshot),
    taken: shown?.taken ?? takenIds(transitions ?? []),
  };
  return refusedBy === undefined ? step : { ...step, refusedBy };
}
