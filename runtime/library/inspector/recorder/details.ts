/** Converts a recorded actor and its steps for display. This happens only when they are viewed. */
import type { AnyMachineSnapshot, EventObject } from 'xstate';
import { lastRunOf } from '../../../../machines/kernel/last-run.ts';
import { SECRET } from '../../../../machines/kernel/secrets.ts';
import { isInternal } from '../ui/tree-rows.ts';
import type { ActorDetails, Json, Step } from '../ui/wire.types.ts';
import { acceptedBy } from './accepted.ts';
import { idOf, parentOf, type Actor, type ActorTable, type RecordedStep } from './actor-table.ts';
import { callLines } from './call-lines.ts';
import { activeOf, takenIds, threadShowOf, type KnownChart } from './chart-registry.ts';
import { crashOf, reasonOf } from './error-text.ts';
import { isHiddenField, payloadOf, shown } from './redact.ts';
import { supervisorDetails } from './supervision.ts';
import type { Trees } from './trees.ts';

/** The most timers shown per actor, soonest first. */
const TIMERS_MAX = 20;

export function detailsOf(
  trees: Trees,
  table: ActorTable,
  path: string,
  actor: Actor,
): ActorDetails {
  const { snapshot, chart, incarnation, status, steps, timed, lastError, previous } = actor;
  // Of a crash before the recorder started, the tree remembers only the error.
  const crash = actor.crash ?? (lastError && crashOf(lastError.atMs, lastError, lastError.stack));
  const timers = (timed?.timers?.() ?? [])
    .filter(({ dueAtMs }) => Number.isFinite(dueAtMs))
    .toSorted((a, b) => a.dueAtMs - b.dueAtMs)
    .slice(0, TIMERS_MAX)
    .map(({ event: { type }, dueAtMs }) => ({ event: chart?.names.get(type) ?? type, dueAtMs }));
  const shownSteps = steps.map((step) => (step.shown ??= shownStep(step, chart)));
  const calls = callLines(snapshot, actor.src);
  const lastRunAtMs = lastRunOf(snapshot);
  const supervisor = supervisorDetails(trees, table, path);
  return {
    path,
    incarnation,
    status,
    ...factsOf(snapshot, chart),
    ...(actor.hasExited && { accepts: [] }),
    ...(snapshot?.output !== undefined &&
      !isInternal(actor.path) && { output: outputOf(snapshot.output, actor) }),
    ...(crash && { crash }),
    ...(actor.kind === 'own' &&
      chart &&
      !actor.hasExited && { childPath: childPathOf(table, actor.path) }),
    ...(previous !== undefined && { previous }),
    steps: shownSteps,
    timers,
    ...(calls.length > 0 && { calls }),
    ...(supervisor && { supervisor }),
    ...(typeof lastRunAtMs === 'number' && { lastRunAtMs }),
    ...(lastError && { lastError: { atMs: lastError.atMs, message: reasonOf(lastError) } }),
  };
}

function childPathOf(table: ActorTable, path: string): string {
  let top = path;
  while (top.includes('/') && (table.get(top)?.kind ?? 'own') === 'own')
    top = parentOf(top) as string;
  return `${top}/${path.slice(top.length)}`;
}

/** The whole result of an actor with a name such as `fetchToken` is a secret. */
const outputOf = (output: unknown, { path, src = '' }: Actor): Json =>
  isHiddenField(`${src} ${idOf(path)}`, output) ? SECRET : shown(output);

/**
 * Formats an event's payload. A promise's result is shown only once, in its parent's event. For the
 * mesh's internal actors, only errors are shown, because their events carry keys and private
 * messages.
 */
export function detailOf(path: string, event: EventObject, name: string | undefined): string {
  if (event.type.startsWith('xstate.error.')) return payloadOf(event);
  if (!hasData(event) || /^xstate\.(promise|observable|init)/.test(event.type)) return '';
  return isInternal(path) ? '' : payloadOf(event, name);
}

function hasData(event: EventObject): boolean {
  for (const key in event) if (key !== 'type') return true;
  return false;
}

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
    accepts: chart && machine ? acceptedBy(machine, chart, active) : [],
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
