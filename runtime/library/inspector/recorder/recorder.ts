/**
 * Records trees for the inspector: the newest log rows, one row per actor, and each actor's recent
 * steps. The cost per event is constant, and a context is only serialized when it is viewed.
 */
import type { AnyMachineSnapshot } from 'xstate';
import { causeOf } from '../../../../machines/kernel/coded-error.ts';
import type {
  ActorStopped,
  SupervisorReport,
  Tree,
  TreeInspection,
} from '../../../../supervisor/index.ts';
import { SKIPPED, type Throttle } from '../../../../supervisor/inspection/inspection.ts';
import type {
  ActorDetails,
  ActorRow,
  Crash,
  LogKind,
  LogRow,
  MachineRow,
  Step,
} from '../ui/wire.types.ts';
import { crashSiteOf } from '../../threads/wire.ts';
import {
  ActorTable,
  endedRowOf,
  labelOf,
  rowOf,
  type Actor,
  type RecordedStep,
  type OpenRow,
} from './actor-table.ts';
import { budgetOf } from './budget.ts';
import { STEPS_MAX, UNWATCHED_STEPS_MAX } from './ring.ts';
import {
  activeOf,
  isInThread,
  machineRows,
  refusalOf,
  type ChartRegistry,
} from './chart-registry.ts';
import {
  FIRST_SEEN,
  contextOf,
  detailOf,
  detailsOf,
  holdAll,
  shownStep,
  stepOf,
  type HeldDetails,
} from './details.ts';
import { crashOf, reasonOf } from './error-text.ts';
import { Log } from './log.ts';
import { shown } from './redact.ts';
import { recordExit } from './supervision.ts';
import { Trees, UPDATED } from './trees.ts';

/** The changes since the previous delta. */
export interface Delta {
  readonly cursor: number;
  readonly actors: readonly ActorRow[];
  readonly gone: readonly string[];
  readonly log: readonly LogRow[];
  /** All ended actors, if the list has changed. */
  readonly ended?: readonly ActorRow[];
}

type Taken = Extract<TreeInspection, { type: 'transition.taken' }>;
type Delivered = Extract<TreeInspection, { type: 'event.delivered' }>;
type Moved = Extract<TreeInspection, { type: `actor.${string}` }>;

const KIND_OF: Readonly<Record<Moved['type'], LogKind>> = {
  'actor.started': 'start',
  'actor.restarted': 'restart',
  'actor.stopped': 'stop',
};

/** The most supervisor reports that can wait to be written to the log. */
const REPORTED_MAX = 100;
/** The most crashes that can wait for their inspection entry, which may have been lost. */
const CRASHES_WAITING_MAX = 4_096;

type OpenCrash = { -readonly [Key in keyof Crash]: Crash[Key] };

/** Called for each step of every actor. */
export type OnStep = (path: string, step: Omit<Step, 'context'>, context: unknown) => void;

export class Recorder {
  readonly #trees: Trees;
  readonly #table: ActorTable;
  readonly #onStep: OnStep | undefined;
  readonly #log = new Log();
  readonly close: () => void;
  /** Whether entries were lost or skipped, so that the rows must be rebuilt. */
  #isStale = false;
  #cursor = 0;
  /**
   * Reports arrive immediately but inspection entries a turn later, so a crash waits here for the
   * event that caused it.
   */
  readonly #reported: Omit<LogRow, 'seq'>[] = [];
  /** Reported crashes by path and incarnation, until the entry of their exit arrives. */
  readonly #crashes = new Map<string, OpenCrash>();
  #watched: ReadonlySet<string> = new Set();
  readonly #budgets = new Map<string, Throttle>();

  /** `onStep` gets the steps, which are then not stored. Steps may be skipped while `isUnseen`. */
  constructor(trees: Tree | Trees, onStep?: OnStep, isUnseen = () => false) {
    this.#trees = trees instanceof Trees ? trees : new Trees(trees);
    this.#table = new ActorTable(this.#trees, this.#log);
    this.#onStep = onStep;
    this.close = this.#trees.observe({
      onEntry: (seen) => this.#see(seen),
      onReport: (report) => this.#onMessage(report),
      onRemoved: (name) => (this.#budgets.delete(name), this.#table.removeTree(name)),
      budgetFor: (name) => this.#budgets.set(name, budgetOf(isUnseen)).get(name),
    });
  }

  /** Brings every actor up to date if entries were lost or skipped. */
  refresh(): this {
    if (this.#isStale) for (const { refresh } of this.#budgets.values()) refresh?.();
    this.#isStale = false;
    return this;
  }

  /** Keeps the present details of every actor. */
  hold(): HeldDetails {
    // Entries arrive a turn late, but timers are read from the actors, so both must be current.
    this.#isStale = true;
    this.refresh().#table.settle();
    return holdAll(this.#trees, this.#table);
  }

  get charts(): ChartRegistry {
    return this.#table.charts;
  }

  /** Returns the full state. Later deltas continue from it. */
  all(): Delta {
    this.refresh().#takeFresh();
    return { cursor: ++this.#cursor, gone: [], ...this.peek(), ...this.#takeEnded(true) };
  }

  /** Like `all`, but without advancing the cursor. */
  peek(): { readonly actors: readonly ActorRow[]; readonly log: readonly LogRow[] } {
    this.#writeReported();
    this.#table.settle();
    return { actors: [...this.#table.all()].map(rowOf), log: this.#log.all() };
  }

  /** Returns the changes since the last `all` or `delta`, or undefined if there are none. */
  delta(): Delta | undefined {
    this.refresh().#writeReported();
    if (!this.#table.hasChanges && !this.#log.hasFresh) return undefined;
    const { actors, gone, log } = this.#takeFresh();
    return { cursor: ++this.#cursor, actors: actors.map(rowOf), gone, log, ...this.#takeEnded() };
  }

  #takeEnded(isAll = false): Pick<Delta, 'ended'> {
    const { ended } = this.#table;
    if (!ended.isChanged && !isAll) return {};
    ended.isChanged = false;
    return { ended: ended.all().map(endedRowOf) };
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
    this.#watched = this.#table.ended.watched = paths;
  }

  detailsOf(path: string): ActorDetails | undefined {
    const actor = this.#table.get(path);
    // A crashed keyed actor is shown from its journal, which knows whether it is suspended.
    if (actor === undefined || (actor.crashes && actor.hasExited)) return undefined;
    // A keyed actor leaves the tree between two incarnations.
    const previous = actor.previous ?? this.#table.ended.find(path)?.[0];
    return detailsOf(this.#trees, this.#table, path, { ...actor, previous });
  }

  crashedDetailsOf(path: string): ActorDetails | undefined {
    const actor = this.#table.get(path);
    return actor?.status === 'crashed'
      ? detailsOf(this.#trees, this.#table, path, actor)
      : undefined;
  }

  /** Returns the details of an ended actor by its key, or of the newest one that had this path. */
  endedDetailsOf(path: string): ActorDetails | undefined {
    const found = this.#table.ended.find(path);
    return (
      found && { ...detailsOf(this.#trees, this.#table, path, found[1]), ended: endedRowOf(found) }
    );
  }

  /** Returns the internal record of every actor. */
  actors(): Iterable<Actor> {
    return this.#table.all();
  }

  machines(): MachineRow[] {
    const activeStates = [...this.#table.all()].map(({ chart, snapshot }) => ({
      machine: chart?.key,
      active: activeOf(snapshot),
    }));
    return machineRows(this.charts.all(), activeStates);
  }

  /** Logs a user's action. */
  audit(path: string, text: string): void {
    this.#log.write({ atMs: Date.now(), kind: 'audit', path, text });
  }

  #takeFresh(): Pick<Delta, 'gone' | 'log'> & { readonly actors: readonly Actor[] } {
    this.#writeReported();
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
        for (const one of seen.actors)
          if (this.#table.get(one.path)) this.#skip({ ...one, atMs: seen.atMs });
        this.#table.describe(seen);
        for (const { path, snapshot } of seen.actors) {
          const first = { path, atMs: seen.atMs, snapshot, event: FIRST_SEEN, transitions: [] };
          const steps = this.#table.get(path)?.steps;
          if (steps?.length === 0 && activeOf(snapshot).length > 0)
            steps.push({ seen: first, seq: this.#log.seq, refusedBy: undefined });
        }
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
        if (seen.event === SKIPPED) this.#skip(seen);
        else if (seen.event !== UPDATED) this.#step(seen);
        else this.#table.changed(this.#table.at(seen.path, 'own', seen.atMs));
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
        this.#isStale = true;
        this.#log.write({ atMs: seen.atMs, kind: 'lost', path: '', text: gapText(seen.lost) });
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
    const { type, path, atMs } = seen;
    const reason = seen.type === 'actor.stopped' ? seen.reason : undefined;
    const row = this.#log.write({
      ...line(seen, KIND_OF[type]),
      text: reason === undefined ? type.slice('actor.'.length) : `stopped: ${reason.type}`,
      ...(reason?.cause ? { detail: reasonOf(reason.cause) } : {}),
    });
    if (seen.type !== 'actor.stopped') this.#table.started(seen).startRow = row;
    const actor = this.#table.get(path);
    const label = actor?.kind === 'own' ? labelOf(actor) : undefined;
    if (label !== undefined) row.label = label;
    if (seen.type !== 'actor.stopped') return;

    if (actor) actor.site = siteOf(actor, seen.failedStep);
    this.#table.stopped(path, atMs, this.#takeCrash(seen, actor));
  }

  /** Returns the crash that ended an incarnation, completed with its event and state. */
  #takeCrash({ path, incarnation, atMs, reason }: ActorStopped, actor?: Actor): Crash | undefined {
    const key = `${incarnation} ${path}`;
    // A supervisor that gives up has a cause, but no crash report.
    const crash = this.#crashes.get(key) ?? (reason?.cause && crashOf(atMs, reason.cause));
    this.#crashes.delete(key);
    return crash && actor ? withSite(crash, actor) : crash;
  }

  /** A spawned or invoked actor has no supervisor, so its error arrives as its parent's event. */
  #failOwn(source: string, atMs: number, failure: object): void {
    const actor = this.#table.get(source);
    if (actor?.kind !== 'own') return;
    const { error } = failure as { readonly error?: unknown };
    const crash = crashOf(atMs, causeOf(error), error instanceof Error ? error.stack : undefined);
    this.#table.stopped(source, atMs, actor.chart ? withSite(crash, actor) : crash);
    const parent = this.#table.get(actor.parent ?? '');
    if (parent) parent.failedChild = actor;
  }

  #deliver(seen: Delivered): void {
    const actor = this.#table.at(seen.path, 'own', seen.atMs);
    actor.events++;
    this.#table.changed(actor);
    const row = this.#eventLine(seen, 'event', actor);
    if (seen.source !== undefined) {
      row.source = seen.source;
      if (row.text.startsWith('xstate.error.')) this.#failOwn(seen.source, seen.atMs, seen.event);
    }
    // Its state is filled in when the event has been handled.
    actor.row = this.#log.write(row);
  }

  /** Takes an actor's current snapshot. If it has changed, one step stands for the skipped ones. */
  #skip(now: Pick<Taken, 'path' | 'atMs' | 'incarnation' | 'snapshot' | 'timers'>): void {
    const { path, atMs, incarnation, snapshot } = now;
    const actor = this.#table.at(path, 'own', atMs);
    const { steps, kind } = actor;
    if (kind === 'own' && actor.hasExited && snapshot !== actor.snapshot)
      this.#table.renew(actor, false);
    const last = steps.at(-1)?.seen;
    if (snapshot !== (last?.snapshot ?? actor.snapshot ?? snapshot)) {
      const seen = { path, atMs, snapshot, event: SKIPPED, transitions: [] };
      if (last?.event === SKIPPED) steps.pop();
      steps.push({ seen, seq: this.#log.seq, refusedBy: undefined });
      if (!this.#watched.has(path)) steps.splice(0, steps.length - UNWATCHED_STEPS_MAX);
    }
    Object.assign(actor, { row: undefined, timed: now });
    this.#table.take(actor, incarnation, snapshot);
    // The exits of its promises and callbacks may have been skipped.
    const { children = {} } = snapshot as Partial<AnyMachineSnapshot>;
    for (const own of actor.owned ?? [])
      if (!children[own.slice(path.length + 1)]) this.#table.stopped(own, atMs);
    if (snapshot.status === 'error') this.#failOwn(path, atMs, snapshot);
    else if (kind === 'own' && snapshot.status !== 'active') this.#table.stopped(path, atMs);
  }

  #step(seen: Taken): void {
    const { path, incarnation, snapshot, event, transitions } = seen;
    const actor = this.#table.at(path, 'own', seen.atMs);
    // A state that is re-entered creates its new child before it stops the old one.
    if (actor.hasExited && event.type === 'xstate.init' && snapshot.status === 'active')
      this.#table.renew(actor, false);
    this.#table.take(actor, incarnation, snapshot);
    const { chart, startRow } = actor;
    // A restored actor's first step may already be that of an event.
    if (startRow && chart && !actor.row && this.#log.isOpen(startRow)) startRow.state = seen.state;
    actor.startRow &&= undefined;
    // An event may reach an actor that is stopping, and is then never handled.
    const row = actor.row?.text === event.type || isInThread(snapshot) ? actor.row : undefined;
    // An error that a machine does not handle is reported as a step, before the crash that it causes.
    if (snapshot.status !== 'error') actor.row = undefined;
    const isUnmoved = transitions?.length === 0 && chart !== undefined;
    const refusedBy = isUnmoved ? refusalOf(chart, snapshot, event.type) : undefined;
    if (row && this.#log.isOpen(row)) {
      row.state = seen.state;
      if (refusedBy !== undefined) row.refusedBy = refusedBy;
    }
    actor.timed = seen;
    const step: RecordedStep = { seen, seq: row?.seq ?? this.#log.seq, refusedBy };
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
    recordExit(this.#trees, this.#table, report);
    if (type === 'crash' || type === 'start_error') {
      const reason = type === 'crash' ? report.reason : { type, cause: report.cause };
      const text = `${type}: ${JSON.stringify(shown(reason)).slice(0, 200)}`;
      const crash: OpenCrash = {
        ...crashOf(atMs, reason.cause ?? { message: `${path} was ${reason.type}.` }, report.stack),
        ...this.#trees.at(path, (_, own) => crashSiteOf(own, report.stack)),
      };
      if (this.#crashes.size >= CRASHES_WAITING_MAX) this.#crashes.clear();
      this.#crashes.set(`${report.incarnation} ${path}`, crash);
      write('crash', reason.cause ? reasonOf(reason.cause) : reason.type, { text, crash });
      if (actor && reason.cause) actor.lastError = { ...reason.cause, atMs };
    } else if (type === 'backoff')
      write('timer', `attempt ${report.attempt}`, { dueAtMs: atMs + report.delayMs });
    else if ('cause' in report) write('lost', reasonOf(report.cause));

    // A supervisor takes no steps, so only this report shows that its start has ended.
    const hasStarted = type === 'start' || type === 'restart';
    if (hasStarted && actor?.kind === 'supervisor' && !actor.hasExited)
      actor.snapshot = this.#trees.snapshotOf(path) ?? actor.snapshot;
    if (actor) this.#table.changed(actor);
  }
}

/** Returns the event that an exiting actor was handling, and the state that received it. */
function siteOf(actor: Actor, failedStep?: ActorStopped['failedStep']): Actor['site'] {
  const { path, row, chart } = actor;
  const { event, snapshot = actor.snapshot } = failedStep ?? {};
  const detail = event ? detailOf(path, event, chart?.names.get(event.type)) : row?.detail;
  // A machine that fails to compute its first snapshot is in no state.
  const hasState = snapshot?.status !== 'error' || activeOf(snapshot).length > 0;
  const state = chart && hasState ? rowOf({ ...actor, snapshot }).state : undefined;
  return { event: event?.type ?? row?.text, detail, state };
}

function withSite(crash: OpenCrash, actor: Actor): Crash {
  const { event, detail, state } = actor.site ?? siteOf(actor) ?? {};
  // A thread may have been handling an earlier event than the one that was delivered last.
  if (event !== undefined && !isInThread(actor.snapshot)) crash.event = event;
  if (detail && event === crash.event) crash.detail = detail;
  if (crash.event !== undefined) crash.event = actor.chart?.names.get(crash.event) ?? crash.event;
  if (state !== undefined) crash.state ??= state;
  return crash;
}

const gapText = (lost: number): string => (lost ? `${lost} entries` : 'steps skipped: no viewer');

const isIgnored = (step: RecordedStep | undefined): boolean =>
  step?.seen.transitions?.length === 0 &&
  !['xstate.init', SKIPPED.type, FIRST_SEEN.type].includes(step.seen.event.type);

const line = (
  { atMs, path }: { readonly atMs: number; readonly path: string },
  kind: LogKind,
): Omit<LogRow, 'text' | 'seq'> => ({ atMs, kind, path });
