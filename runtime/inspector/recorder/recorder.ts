/**
 * Records a tree for the inspector: the newest log rows, one row per actor, and each actor's recent
 * steps. The cost per event is constant, and a context is only serialized when it is viewed.
 */
import type { AnyMachineSnapshot, EventObject } from 'xstate';
import { lastRunOf } from '../../../machines/background/periodic.machine.ts';
import type { ErrorCause } from '../../../machines/kernel/coded-error.ts';
import type { SupervisorReport, Tree, TreeInspection } from '../../../supervisor/index.ts';
import type {
  ActorDetails,
  ActorRow,
  LogKind,
  LogRow,
  MachineRow,
  Step,
  Accepted,
} from '../ui/wire.types.ts';
import { isInternal } from '../ui/tree-rows.ts';
import { ActorTable, rowOf, type Actor, type KeptStep, type OpenRow } from './actor-table.ts';
import { LOG_ROWS_MAX, Ring, STEPS_MAX, UNWATCHED_STEPS_MAX } from './ring.ts';
import {
  activeOf,
  machineRows,
  refusalOf,
  takenIds,
  threadShowOf,
  type ChartRegistry,
  type KnownChart,
} from './chart-registry.ts';
import { payloadOf, shown } from './redact.ts';
import { recordExit, supervisorDetails } from './supervision.ts';

/** The changes since the previous delta. */
export interface Delta {
  readonly cursor: number;
  readonly actors: readonly ActorRow[];
  readonly gone: readonly string[];
  readonly log: readonly LogRow[];
}

type Taken = Extract<TreeInspection, { type: 'transition.taken' }>;
type Moved = Extract<TreeInspection, { type: `actor.${string}` }>;

const KIND_OF: Readonly<Record<Moved['type'], LogKind>> = {
  'actor.started': 'start',
  'actor.restarted': 'restart',
  'actor.stopped': 'stop',
};

/** The most timers shown per actor, soonest first. */
const TIMERS_MAX = 20;
/** The most supervisor reports that can wait to be written to the log. */
const REPORTED_MAX = 100;

/** Called for each step of every actor. */
export type OnStep = (path: string, step: Omit<Step, 'context'>, context: unknown) => void;

export class Recorder {
  readonly #tree: Tree;
  readonly #table: ActorTable;
  readonly #onStep: OnStep | undefined;
  readonly #log = new Log();
  readonly #end: readonly (() => void)[];
  /** Whether entries were lost, so that the rows must be rebuilt. */
  #isBehind = false;
  #cursor = 0;
  /**
   * Reports arrive immediately but inspection entries a turn later, so a crash waits here for the
   * event that caused it.
   */
  readonly #reported: Omit<LogRow, 'seq'>[] = [];
  #watched: ReadonlySet<string> = new Set();

  /** If `onStep` is given, steps are passed to it instead of being stored. */
  constructor(tree: Tree, onStep?: OnStep) {
    this.#tree = tree;
    this.#table = new ActorTable(tree);
    this.#onStep = onStep;
    this.#end = [
      tree.inspect((seen) => this.#see(seen)),
      tree.onReport((report) => this.#onMessage(report)),
    ];
  }

  get charts(): ChartRegistry {
    return this.#table.charts;
  }

  close(): void {
    for (const end of this.#end) end();
  }

  /** Returns the full state. Later deltas continue from it. */
  all(): Delta {
    this.#takeFresh();
    return { cursor: ++this.#cursor, gone: [], ...this.peek() };
  }

  /** Like `all`, but without advancing the cursor. */
  peek(): { readonly actors: readonly ActorRow[]; readonly log: readonly LogRow[] } {
    this.#writeReported();
    return { actors: [...this.#table.all()].map(rowOf), log: this.#log.all() };
  }

  /** Returns the changes since the last `all` or `delta`, or undefined if there are none. */
  delta(): Delta | undefined {
    this.#writeReported();
    if (!this.#table.hasChanges && !this.#log.hasFresh) return undefined;
    const { actors, gone, log } = this.#takeFresh();
    return { cursor: ++this.#cursor, actors, gone, log };
  }

  /** Discards pending changes while there are no viewers. */
  forget(): void {
    this.#takeFresh();
    this.watch(new Set());
  }

  /** Sets the actors for which more steps are kept. */
  watch(paths: ReadonlySet<string>): void {
    for (const path of this.#watched) {
      const steps = paths.has(path) ? undefined : this.#table.get(path)?.steps;
      steps?.splice(0, steps.length - UNWATCHED_STEPS_MAX);
    }
    this.#watched = paths;
  }

  detailsOf(path: string): ActorDetails | undefined {
    const actor = this.#table.get(path);
    if (actor === undefined) return undefined;
    const { snapshot, chart, incarnation, status, steps, timed, lastError } = actor;
    const timers = (timed?.timers?.() ?? [])
      .filter(({ dueAtMs }) => Number.isFinite(dueAtMs))
      .toSorted((a, b) => a.dueAtMs - b.dueAtMs)
      .slice(0, TIMERS_MAX)
      .map(({ event: { type }, dueAtMs }) => ({ event: chart?.names.get(type) ?? type, dueAtMs }));
    const shownSteps = steps.map((step) => (step.shown ??= shownStep(step, chart)));
    const lastRunAtMs = lastRunOf(snapshot);
    const supervisor = supervisorDetails(this.#tree, this.#table, path, reasonOf);
    return {
      path,
      incarnation,
      status,
      ...factsOf(snapshot, chart),
      steps: shownSteps,
      timers,
      ...(supervisor && { supervisor }),
      ...(typeof lastRunAtMs === 'number' && { lastRunAtMs }),
      ...(lastError && { lastError: { atMs: lastError.atMs, message: reasonOf(lastError) } }),
    };
  }

  /** Returns the internal record of every actor. */
  actors(): Iterable<Actor> {
    return this.#table.all();
  }

  machines(): MachineRow[] {
    const standing = [...this.#table.all()].map(({ chart, snapshot }) => ({
      machine: chart?.key,
      active: activeOf(snapshot),
    }));
    return machineRows(this.charts.all(), standing);
  }

  /** Logs a user's action. */
  audit(path: string, text: string): void {
    this.#log.write({ atMs: Date.now(), kind: 'audit', path, text });
  }

  #takeFresh(): Omit<Delta, 'cursor'> {
    this.#writeReported();
    if (this.#isBehind) this.#table.lookAgain();
    this.#isBehind = false;
    return { ...this.#table.takeChanges(), log: this.#log.takeFresh() };
  }

  #writeReported(count = this.#reported.length): void {
    for (const row of this.#reported.splice(0, count)) this.#log.write(row);
  }

  #see(seen: TreeInspection): void {
    if (this.#reported.length > 0) {
      const ended = seen.type === 'actor.stopped' ? seen.path : undefined;
      const isDue = ({ atMs, path }: Omit<LogRow, 'seq'>): boolean =>
        atMs < seen.atMs || (atMs === seen.atMs && path === ended);
      this.#writeReported(this.#reported.findLastIndex(isDue) + 1);
    }
    switch (seen.type) {
      case 'tree.described':
        this.#table.describe(seen);
        return;
      case 'actor.started':
      case 'actor.restarted':
      case 'actor.stopped':
        this.#move(seen);
        return;
      case 'event.delivered':
        this.#deliver(seen);
        return;
      case 'transition.taken':
        this.#step(seen);
        return;
      case 'event.emitted':
        this.#log.write(this.#eventLine(seen, 'emit'));
        return;
      case 'mail.lost':
        this.#log.write({
          ...this.#eventLine(seen, 'lost'),
          text: `${seen.event.type}: ${seen.reason}`,
        });
        return;
      case 'entries.lost':
        this.#isBehind = true;
        this.#log.write({ ...line({ ...seen, path: '' }, 'lost'), text: `${seen.lost} entries` });
        return;
      default:
        this.#time(seen);
    }
  }

  #time(seen: Extract<TreeInspection, { type: `timer.${string}` }>): void {
    const row = this.#log.write({ ...line(seen, 'timer'), text: `${seen.type} ${seen.timer}` });
    const dueAtMs = seen.atMs + (seen.delayMs ?? Infinity);
    if (Number.isFinite(dueAtMs)) row.dueAtMs = dueAtMs;
    const actor = this.#table.get(seen.path);
    // A timer may fire for another actor without causing a step in this one.
    if (actor) this.#table.changed(actor);
  }

  #eventLine(
    { atMs, path, event }: Pick<Taken, 'atMs' | 'path' | 'event'>,
    kind: LogKind,
    actor = this.#table.get(path),
  ) {
    const row: OpenRow = { seq: 0, atMs, kind, path, text: event.type };
    const name = actor?.chart?.names.get(event.type);
    if (name !== undefined) row.name = name;
    const detail = detailOf(path, event, name);
    if (detail !== '') row.detail = detail;
    return row;
  }

  #move(seen: Moved): void {
    const { type, path, atMs, incarnation } = seen;
    const reason = seen.type === 'actor.stopped' ? seen.reason : undefined;
    this.#log.write({
      ...line(seen, KIND_OF[type]),
      text: reason === undefined ? type.slice('actor.'.length) : `stopped: ${reason.type}`,
      ...(reason?.cause ? { detail: reasonOf(reason.cause) } : {}),
    });
    if (seen.type === 'actor.stopped') this.#table.stopped(path, atMs);
    else this.#table.started(path, atMs, incarnation, seen.src);
  }

  #deliver(seen: Extract<TreeInspection, { type: 'event.delivered' }>): void {
    const actor = this.#table.at(seen.path, 'own', seen.atMs);
    actor.events++;
    this.#table.changed(actor);
    const row = this.#eventLine(seen, 'event', actor);
    if (seen.source !== undefined) row.source = seen.source;
    // Its state is filled in when the event has been handled.
    actor.row = this.#log.write(row);
  }

  #step(seen: Taken): void {
    const { path, incarnation, snapshot, event, transitions } = seen;
    const actor = this.#table.at(path, 'own', seen.atMs);
    this.#table.take(actor, incarnation, snapshot);
    const { row, chart } = actor;
    actor.row = undefined;
    const isUnmoved = transitions?.length === 0 && chart !== undefined;
    const refusedBy = isUnmoved ? refusalOf(chart, snapshot, event.type) : undefined;
    if (row && this.#log.isOpen(row)) {
      row.state = seen.state;
      if (refusedBy !== undefined) row.refusedBy = refusedBy;
    }
    actor.timed = seen;
    const step: KeptStep = { seen, seq: row?.seq ?? this.#log.seq, refusedBy };
    if (this.#onStep) {
      this.#onStep(path, stepOf(step), contextOf(snapshot));
      return;
    }
    const { steps } = actor;
    const isWatched = this.#watched.has(path);
    if (isWatched) step.shown = shownStep(step, chart);
    // Events that a stuck actor ignores must not evict the steps that got it stuck.
    else if (isUnmoved && isIgnored(steps.at(-1))) steps.pop();
    if (steps.push(step) > (isWatched ? STEPS_MAX : UNWATCHED_STEPS_MAX)) steps.shift();
  }

  #onMessage(report: SupervisorReport): void {
    const { type, path, atMs } = report;
    const actor = this.#table.get(path);
    const write = (kind: LogKind, detail: string, more: Partial<LogRow> = {}): void => {
      const row = { atMs, kind, path, text: type, name: type.replace('_', ' '), detail, ...more };
      if (this.#reported.push(row) > REPORTED_MAX) this.#writeReported();
    };
    recordExit(this.#tree, this.#table, report, reasonOf);
    if (type === 'restart' && actor) actor.restarts = report.restarts;
    if (type === 'crash' || type === 'start_error') {
      const reason = type === 'crash' ? report.reason : { type, cause: report.cause };
      const text = `${type}: ${JSON.stringify(shown(reason)).slice(0, 200)}`;
      write('crash', reason.cause ? reasonOf(reason.cause) : reason.type, { text });
      if (actor) actor.status = 'crashed';
      if (actor && reason.cause) actor.lastError = { ...reason.cause, atMs };
    } else if (type === 'backoff')
      write('timer', `attempt ${report.attempt}`, { dueAtMs: atMs + report.delayMs });
    else if ('cause' in report) write('lost', reasonOf(report.cause));
    if (actor) this.#table.changed(actor);
  }
}

/** Joins the messages of an error and its causes, without duplicates. */
function reasonOf(error: ErrorCause): string {
  let text = '';
  for (let at: ErrorCause | undefined = error; at; at = 'cause' in at ? at.cause : undefined)
    if (!text.includes(at.message.replace(/\.$/, ''))) text += ` ${at.message}`;
  return shown(text.trim()) as string;
}

/**
 * Formats an event's payload. A promise's result is shown only once, in its parent's event. For the
 * mesh's internal actors, only errors are shown, because their events carry keys and private
 * messages.
 */
function detailOf(path: string, event: EventObject, name: string | undefined): string {
  if (event.type.startsWith('xstate.error.')) return payloadOf(event);
  if (!hasData(event) || /^xstate\.(promise|observable|init)/.test(event.type)) return '';
  return isInternal(path) ? '' : payloadOf(event, name);
}

function hasData(event: EventObject): boolean {
  for (const key in event) if (key !== 'type') return true;
  return false;
}

const isIgnored = (step: KeptStep | undefined): boolean =>
  step?.seen.transitions?.length === 0 && step.seen.event.type !== 'xstate.init';

const contextOf = (snapshot: unknown): unknown =>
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

function shownStep(kept: KeptStep, chart: KnownChart | undefined): Step {
  const { path, event, snapshot } = kept.seen;
  const step = stepOf(kept);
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

const line = (
  { atMs, path }: { readonly atMs: number; readonly path: string },
  kind: LogKind,
): Omit<LogRow, 'text' | 'seq'> => ({ atMs, kind, path });

function stepOf({ seen, seq, refusedBy }: KeptStep): Omit<Step, 'context'> {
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

/** Users cannot send XState's built-in events or wildcards. */
const isSendable = (event: string): boolean => event !== '' && !/^xstate\.|\*$/.test(event);

function acceptedBy(
  snapshot: AnyMachineSnapshot,
  { transitions }: KnownChart,
  active: readonly string[],
): Accepted[] {
  const guards = new Map<string, string | undefined>();
  for (const state of ['', ...active])
    for (const { event, guard } of transitions.get(state) ?? [])
      if (isSendable(event) && guards.get(event) === undefined) guards.set(event, guard);
  return [...guards].map(([event, guard]) => {
    const isEnabled = canTake(snapshot, { type: event });
    return isEnabled || guard === undefined ? { event, isEnabled } : { event, isEnabled, guard };
  });
}

function canTake(snapshot: AnyMachineSnapshot, event: EventObject): boolean {
  try {
    return snapshot.can(event);
  } catch {
    // A guard that reads the payload throws if there is none, so the event may be accepted with
    // one.
    return true;
  }
}

/** A bounded log that tracks which rows have not been sent yet. */
class Log {
  readonly #rows = new Ring<LogRow>(LOG_ROWS_MAX);
  #seq = 0;
  #told = 0;

  get hasFresh(): boolean {
    return this.#seq > this.#told;
  }

  /** The sequence number of the newest row. */
  get seq(): number {
    return this.#seq;
  }

  /** Appends a row. Its state and guard can be filled in while `isOpen` returns true. */
  write(row: Omit<LogRow, 'seq'>): OpenRow {
    // The row is numbered in place, because a copy would be made for every event.
    const numbered = row as OpenRow;
    numbered.seq = ++this.#seq;
    this.#rows.push(numbered);
    return numbered;
  }

  isOpen({ seq }: LogRow): boolean {
    return seq > this.#told;
  }

  all(): LogRow[] {
    return this.#rows.toArray();
  }

  takeFresh(): LogRow[] {
    const fresh = this.#rows.newest(this.#seq - this.#told);
    this.#told = this.#seq;
    return fresh;
  }
}
