/** Presents a connected app to the recorder as a tree: `APP/ACTOR/CHILD`. */
import type { EventObject, Snapshot } from 'xstate';
import { stateText } from '../../../../supervisor/describe.ts';
import type {
  PendingTimer,
  SupervisorReport,
  TreeInspection,
} from '../../../../supervisor/index.ts';
import { withShown } from '../../../../supervisor/threads/shown.ts';
import type { Chart } from '../../charts/chart.ts';
import { parentOf } from '../recorder/actor-table.ts';
import { CHARTS_MAX } from '../recorder/chart-registry.ts';
import { FIRST_SEEN } from '../recorder/details.ts';
import { Redacted } from '../recorder/redact.ts';
import { UPDATED, type ActorSource } from '../recorder/trees.ts';
import type { Accepted } from '../ui/wire.types.ts';
import { ACTORS_MAX, type AppFrame, type InspectorFrame } from './frames.types.ts';

type FrameOf<Type> = Extract<AppFrame, { type: Type }>;
type Unstamped<Entry> = Entry extends unknown ? Omit<Entry, 'seq' | 'atMs' | 'incarnation'> : never;

interface Actor {
  readonly path: string;
  readonly chart: Chart | undefined;
  readonly children: Set<string>;
  /** The event that it is handling. */
  event: EventObject;
  context?: Redacted;
  snapshot?: Snapshot<unknown>;
  /** What the snapshot's step waits for. It arrives after the step. */
  waits: { timers: PendingTimer[]; accepts?: readonly Accepted[] | undefined };
}

export class AppSource implements ActorSource {
  readonly path: string;
  readonly isApp = true;
  readonly #write: (frame: InspectorFrame) => void;
  readonly #observers = new Set<(seen: TreeInspection) => void>();
  readonly #reporters = new Set<(report: SupervisorReport) => void>();
  readonly #charts = new Map<string, Chart>();
  /** By the path within the app. */
  readonly #actors = new Map<string, Actor>();
  /** The error of each actor's child that failed last, for the event that announces it. */
  readonly #failures = new WeakMap<Actor, Error>();
  #seq = 0;

  constructor(name: string, write: (frame: InspectorFrame) => void) {
    this.path = name.trim().slice(0, 100).replaceAll('/', '∕') || 'app';
    this.#write = write;
  }

  inspect(observer: (seen: TreeInspection) => void): () => void {
    this.#observers.add(observer);
    this.#emit({ type: 'actor.started', path: this.path });
    return () => this.#observers.delete(observer);
  }

  onReport(reporter: (report: SupervisorReport) => void): () => void {
    this.#reporters.add(reporter);
    return () => this.#reporters.delete(reporter);
  }

  send(whole: string, event: EventObject): boolean {
    const path = whole.slice(this.path.length + 1);
    if (this.#actors.has(path)) this.#write({ type: 'send', path, event });
    return this.#actors.has(path);
  }

  /** Asks the app to evaluate the guards of these actors, by their paths within the app. */
  watch(paths: readonly string[]): void {
    this.#write({ type: 'watch', paths });
  }

  /** Throws if the frame does not fit the earlier ones. */
  take(frame: Exclude<AppFrame, { type: 'hello' | 'omitted' }>): void {
    if (frame.type === 'chart') {
      if (this.#charts.set(frame.key, frame.chart).size > CHARTS_MAX)
        throw new Error('It sent too many statecharts.');
      return;
    }
    if (frame.type === 'start') return this.#start(frame);

    const actor = this.#actors.get(frame.path);
    if (actor === undefined) throw new Error('It reported an actor that is not running.');
    if (frame.type === 'event') this.#deliver(actor, frame);
    else if (frame.type === 'step') this.#step(actor, frame);
    else if (frame.type === 'waits') this.#wait(actor, frame);
    else this.#stop(actor, frame);
  }

  #emit(entry: Unstamped<TreeInspection>, ageMs = 0): void {
    const seen = { ...entry, seq: ++this.#seq, atMs: Date.now() - ageMs, incarnation: 0 };
    for (const observer of this.#observers) observer(seen);
  }

  #parentOf(path: string): Actor | undefined {
    return this.#actors.get(parentOf(path) ?? '');
  }

  #start({ path, src, chart, ageMs }: FrameOf<'start'>): void {
    const parent = this.#parentOf(path);
    if (this.#actors.size >= ACTORS_MAX || (path.includes('/') && !parent))
      throw new Error('It started an actor without a parent, or too many actors.');
    parent?.children.add(path);

    const actor = {
      path: `${this.path}/${path}`,
      chart: this.#charts.get(chart ?? ''),
      children: new Set<string>(),
      event: { type: 'xstate.init' },
      waits: { timers: [] },
    };
    this.#actors.set(path, actor);
    this.#emit({ type: 'actor.started', path: actor.path, ...(src && { src }) }, ageMs);
  }

  #deliver(actor: Actor, { event: type, payload, source }: FrameOf<'event'>): void {
    const error = type.startsWith('xstate.error.') ? this.#failures.get(actor) : undefined;
    actor.event = {
      type,
      ...(payload && { payload: new Redacted(payload) }),
      ...(error && { error }),
    };
    const from = source === undefined ? {} : { source: `${this.path}/${source}` };
    this.#emit({ type: 'event.delivered', path: actor.path, event: actor.event, ...from });
  }

  #step(actor: Actor, frame: FrameOf<'step'>): void {
    const { isLate, status, value, tags, taken, context, output } = frame;
    if (context !== undefined) actor.context = new Redacted(context);
    const waits: Actor['waits'] = (actor.waits = { timers: [] });

    const event = isLate ? FIRST_SEEN : actor.event;
    const data = {
      status,
      ...(value !== undefined && { value }),
      tags: new Set(tags),
      context: actor.context,
      output: output === undefined ? undefined : new Redacted(output),
      error: undefined,
    };
    const shown = { chart: actor.chart, taken, event: event.type, waits };
    actor.snapshot = withShown(data, shown) as Snapshot<unknown>;
    // The recorder reads the IDs from the snapshot, but must know that none was taken.
    const transitions = value !== undefined && taken.length === 0 ? [] : undefined;
    this.#emitStep(actor, event, transitions);
  }

  #wait(actor: Actor, { timers, accepts }: FrameOf<'waits'>): void {
    actor.waits.accepts = accepts;
    actor.waits.timers = timers.map(({ event, inMs }) => ({
      event: { type: event },
      dueAtMs: Date.now() + inMs,
    }));
    this.#emitStep(actor, UPDATED);
  }

  #emitStep(
    { path, snapshot, waits }: Actor,
    event: EventObject,
    transitions?: readonly never[],
  ): void {
    if (snapshot === undefined) return;
    const state = 'value' in snapshot ? stateText(snapshot.value) : snapshot.status;
    const timers = (): PendingTimer[] => waits.timers;
    this.#emit({ type: 'transition.taken', path, event, snapshot, transitions, state, timers });
  }

  #stop(actor: Actor, { path, error }: FrameOf<'stop'>): void {
    const parent = this.#parentOf(path);
    parent?.children.delete(path);
    this.#forget(path);

    const stack = error?.frames.map((frame) => `    at ${frame}`).join('\n') ?? '';
    // The error of a child is shown with the event that its parent gets.
    if (error && parent)
      this.#failures.set(parent, Object.assign(new Error(error.message), { stack }));
    else if (error) {
      const reason = {
        type: 'error',
        cause: { code: '', hint: '', message: error.message },
      } as const;
      const crash = { type: 'crash', reason, stack, willRestart: false } as const;
      const at = { path: actor.path, atMs: Date.now(), incarnation: 0 };
      for (const report of this.#reporters) report({ ...crash, ...at });
    }
    this.#emit({ type: 'actor.stopped', path: actor.path });
  }

  #forget(path: string): void {
    const actor = this.#actors.get(path);
    if (actor) actor.waits.timers = [];
    this.#actors.delete(path);
    for (const child of actor?.children ?? []) this.#forget(child);
  }
}
