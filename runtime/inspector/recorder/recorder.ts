/**
 * Keeps what a viewer may want to see of a tree: the newest log lines, one row for each actor, and the
 * last steps of each. Each event costs a constant; contexts are read only of what is looked at.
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

/** What changed since the last one was taken. */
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

/** Timers of one actor that are shown, the next ones first. */
const TIMERS_MAX = 20;
/** Reports that may wait for their place in the log. */
const REPORTED_MAX = 100;

/** Told of each step of every actor. */
export type OnStep = (path: string, step: Omit<Step, 'context'>, context: unknown) => void;

export class Recorder {
  readonly #tree: Tree;
  readonly #table: ActorTable;
  readonly #onStep: OnStep | undefined;
  readonly #log = new Log();
  readonly #end: readonly (() => void)[];
  /** Entries were lost since the rows were last true. */
  #isBehind = false;
  #cursor = 0;
  /** Reports come at once and entries a turn later: a crash waits here for the event that caused it. */
  readonly #reported: Omit<LogRow, 'seq'>[] = [];
  #watched: ReadonlySet<string> = new Set();

  /** With `onStep`, steps are handed over and not kept. */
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

  /** Everything, as a first viewer needs it; deltas follow from here. */
  all(): Delta {
    this.#takeFresh();
    return { cursor: ++this.#cursor, gone: [], ...this.peek() };
  }

  /** As `all`, for somebody who does not follow. */
  peek(): { readonly actors: readonly ActorRow[]; readonly log: readonly LogRow[] } {
    this.#writeReported();
    return { actors: [...this.#table.all()].map(rowOf), log: this.#log.all() };
  }

  /** What came since the last `all` or `delta`; undefined when nothing did. */
  delta(): Delta | undefined {
    this.#writeReported();
    if (!this.#table.hasChanges && !this.#log.hasFresh) return undefined;
    const { actors, gone, log } = this.#takeFresh();
    return { cursor: ++this.#cursor, actors, gone, log };
  }

  /** Nobody looks any more: what is fresh is of no use. */
  forget(): void {
    this.#takeFresh();
    this.watch(new Set());
  }

  /** More steps are kept of these paths. */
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

  /** Everything known of the actors, as it is inside. */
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

  /** A line for what a viewer did. */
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
    // A timer may fire for another actor, without a step of this one.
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
    // Events that a stuck actor ignores must not push out the steps that led there.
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

/** Its message and those of its causes, each once. */
function reasonOf(error: ErrorCause): string {
  let text = '';
  for (let at: ErrorCause | undefined = error; at; at = 'cause' in at ? at.cause : undefined)
    if (!text.includes(at.message.replace(/\.$/, ''))) text += ` ${at.message}`;
  return shown(text.trim()) as string;
}

/**
 * The data of an event. The result of a promise is shown once, when its parent gets it by name. The
 * mesh's own actors pass keys and private messages around: of them only errors are shown.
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

/** What a snapshot says of its actor. */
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
  // The event of an actor in a thread stays there.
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

/** Events of XState's own and wildcards are not for people to send. */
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
    // A guard that reads the event's data throws on one without any; so it depends on the data.
    return true;
  }
}

/** The newest lines of what happened, and those among them that nobody was told yet. */
class Log {
  readonly #rows = new Ring<LogRow>(LOG_ROWS_MAX);
  #seq = 0;
  #told = 0;

  get hasFresh(): boolean {
    return this.#seq > this.#told;
  }

  /** Number of the newest line. */
  get seq(): number {
    return this.#seq;
  }

  /** Its state and guard may be filled in as long as `isOpen`. */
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
