/**
 * Turns XState's inspection events into frames. XState reports an event when it is sent, and a
 * step after its consequences. The inspector gets each event when its handling begins.
 */
import type { AnyActorRef, EventObject, InspectionEvent } from 'xstate';
import { snapshotOf, transitionsIn } from '../../../../supervisor/xstate/internals.ts';
import { transitionIdOf } from '../../charts/chart.ts';
import { acceptedBy } from '../recorder/accepted.ts';
import { ChartRegistry, machineOfSnapshot } from '../recorder/chart-registry.ts';
import { eventDetail } from '../recorder/redact.ts';
import { Connection, later } from './connection.ts';
import type { InspectorFrame, Omission } from './frames.types.ts';
import { errorFor, srcFor, stateFor, timersBySource } from './reported-data.ts';
import { RunningActors, actorOf, type Running, type Tracked } from './running-actors.ts';

/** A machine that takes more transitions for one event is in a loop. */
const TAKEN_MAX = 100;
/** Later events in a mailbox are shown without their sender. */
const MAIL_MAX = 10_000;
/** XState has one list of timers for all actors, so it is not read after each step of an unwatched one. */
const TIMERS_PERIOD_MS = 200;

/** The step that React's Strict Mode causes by stopping an actor and starting it again. */
const RESTART = '(restart)';

const snapshotIn = (one: Tracked) => snapshotOf(actorOf(one));

export class Reporter {
  readonly #connection: Connection;
  readonly #charts = new ChartRegistry();
  readonly #actors = new RunningActors();
  /** The actors that have been active since the last flush, and since their timers were sent. */
  readonly #touched = new Set<Tracked>();
  readonly #timersDue = new Set<Tracked>();
  /** Why actors have been left out. */
  readonly #omissions = new Set<Omission>();
  /** What the present connection knows and wants. An actor that it shows is not collected. */
  readonly #shown = new Set<AnyActorRef>();
  readonly #sentCharts = new Set<string>();
  #watched: readonly string[] = [];

  constructor(url: string, app: { readonly name: string; readonly allowSend: boolean }) {
    const forget = (): void => {
      this.#shown.clear();
      this.#sentCharts.clear();
      this.#watched = [];
      this.#actors.removeCollected();
    };
    this.#connection = new Connection(url, {
      forget,
      introduce: () => {
        forget();
        this.#connection.send({ type: 'hello', ...app });
        for (const why of this.#omissions) this.#connection.send({ type: 'omitted', why });
        for (const one of this.#actors.byPath.values()) this.#sendLate(one);
      },
      receive: (frame) => this.#receive(frame, app.allowSend),
      hasActors: () => this.#actors.byPath.size + this.#omissions.size > 0,
    });
    this.#connection.start();
  }

  readonly observe = (seen: InspectionEvent): void => {
    try {
      this.#see(seen);
    } catch {
      // XState would take an error of its observer for a crash of the actor.
    }
  };

  #see(seen: InspectionEvent): void {
    // XState 5 declares this type, but never sends it.
    if (seen.type === '@xstate.transition') return this.#omit('xstate6');
    const known = this.#actors.find(seen.actorRef);
    if (seen.type === '@xstate.event') {
      if (seen.event.type === 'xstate.init')
        this.#start(known ?? this.#actors.track(seen.actorRef));
      else this.#post(known, seen.event, this.#actors.find(seen.sourceRef));
    } else if (known === undefined) {
      const one = this.#actors.track(seen.actorRef);
      // The observer was added to a running system.
      if (seen.type !== '@xstate.actor' && this.#admit(one)) this.#sendLate(one);
    } else if (seen.type === '@xstate.microstep') {
      this.#begin(known, seen.event);
      if (known.handling) known.handling.hasResult = true;
      if (known.taken.length < TAKEN_MAX)
        known.taken.push(...transitionsIn(seen).map(transitionIdOf));
    } else if (seen.type === '@xstate.snapshot') this.#finish(known, seen.event);
    else if (seen.type === '@xstate.action' && !seen.action.type.startsWith('xstate.')) {
      // Unlike a built-in action, this one can send to another actor in the middle of the step.
      this.#begin(known);
      if (known.handling) known.handling.hasResult = known.handling.type === 'xstate.init';
    }
  }

  #omit(why: Omission): void {
    if (this.#omissions.has(why)) return;
    this.#omissions.add(why);
    this.#connection.send({ type: 'omitted', why });
    this.#connection.start();
    this.#connection.flush();
  }

  /** An actor appears when it starts, because React creates some that never do. */
  #start(one: Tracked): void {
    this.#connection.start();
    const { path } = one;
    if (path !== undefined && !this.#actors.byPath.has(path) && one.unstop?.()) {
      this.#actors.add(one, path);
      this.#shown.add(actorOf(one));
      one.handling = { type: RESTART };
    } else if (this.#admit(one)) {
      this.#sendStart(one);
      one.handling = { type: 'xstate.init', hasResult: true };
    }
    this.#touch(one);
  }

  #admit(one: Tracked): one is Running {
    const { parent } = one;
    if (this.#actors.has(one) || (parent && !this.#actors.has(parent))) return false;

    const path = this.#actors.wantedPath(one);
    const holder = this.#actors.byPath.get(path);
    // A child whose own event has made its parent replace it stops only after this start.
    if (parent && holder?.handling) this.#endEarly(holder);

    const machine = machineOfSnapshot(snapshotIn(one));
    one.chart = machine && this.#charts.of(machine);
    one.src = srcFor(actorOf(one));
    one.startedAtMs = performance.now();
    const isAdded = this.#actors.add(one, path);
    if (!isAdded) this.#omit('limit');
    return isAdded;
  }

  #post(target: Tracked | undefined, event: EventObject, source: Tracked | undefined): void {
    if (source && this.#actors.has(source)) {
      // A machine's event may come from a timer, but its steps show in other ways.
      if (source !== target && !source.chart) this.#begin(source);
      // The parent hears of a child's end before the observer does.
      if (snapshotIn(source).status !== 'active' && /^xstate\.(done|error)/.test(event.type))
        this.#finish(source);
      this.#touch(source);
    }
    if (target === undefined) return;

    const isWaiting = (snapshotIn(target)?.status ?? 'active') === 'active';
    if (isWaiting && target.mail.length < MAIL_MAX) target.mail.push({ event, source });
    this.#touch(target);
  }

  /** Reports the event whose handling has begun: `event` if it is known, or else the oldest one. */
  #begin(one: Tracked, event = one.mail[0]?.event): void {
    if (one.handling || event === undefined || !this.#actors.has(one)) return;
    const { type } = event;
    one.handling = { type };
    const index = one.mail.findIndex((mail) => mail.event === event);
    const source = one.mail.splice(0, index + 1).at(-1)?.source;
    if (!this.#connection.isRecording || type === 'xstate.stop') return;

    // The result of an actor with a name such as `fetchToken` is a secret, whatever its event is called.
    const maker = /^xstate\.(done|snapshot)/.test(type) ? (source?.src ?? '') : '';
    const payload = eventDetail(event, `${one.chart?.names.get(type) ?? type} ${maker}`);
    const { path } = one;
    this.#connection.send({ type: 'event', path, event: type, payload, source: source?.path });
  }

  #finish(one: Tracked, event?: EventObject): void {
    if (!this.#actors.has(one)) return void (one.mail.length = one.taken.length = 0);
    this.#begin(one, event);
    const { status } = snapshotIn(one);
    const type = one.handling?.type;
    // A crash is shown in the state that received the event. An actor without one shows its first.
    if (
      type === 'xstate.init' ||
      (status !== 'error' && type !== 'xstate.stop' && type !== RESTART)
    )
      this.#sendStep(one, false);
    one.handling = undefined;
    one.taken = [];
    this.#touch(one);
    // The snapshot of `fromTransition` logic stays active when its actor stops.
    if (status !== 'active' || type === 'xstate.stop') this.#end(one);
  }

  /** Ends an actor before XState does, with its present step if that has a result yet. */
  #endEarly(one: Running): void {
    if (one.handling?.hasResult) this.#finish(one);
    if (this.#actors.has(one)) this.#end(one);
  }

  #end(one: Running): void {
    // XState stops a busy child later, and a displaced one or that of a crashed machine never.
    for (const child of one.children) if (this.#actors.has(child)) this.#endEarly(child);
    this.#actors.remove(one);
    this.#shown.delete(actorOf(one));

    const { status, error } = snapshotIn(one);
    const failure = status === 'error' ? errorFor(error) : undefined;
    const unstop = this.#connection.send({ type: 'stop', path: one.path, error: failure });
    one.unstop = status === 'error' || status === 'done' ? undefined : unstop;
  }

  #sendStart(one: Running, ageMs?: number): void {
    if (!this.#connection.isRecording) return;
    const { path, src, chart } = one;
    if (chart && !this.#sentCharts.has(chart.key)) {
      this.#sentCharts.add(chart.key);
      this.#connection.send({ type: 'chart', key: chart.key, chart: chart.chart });
    }
    one.context = undefined;
    this.#shown.add(actorOf(one));
    this.#connection.send({ type: 'start', path, src, chart: chart?.key, ageMs });
  }

  #sendLate(one: Running): void {
    this.#sendStart(one, Math.max(0, Math.round(performance.now() - (one.startedAtMs ?? 0))));
    this.#sendStep(one, true);
    this.#touch(one);
  }

  #sendStep(one: Running, isLate: boolean): void {
    if (!this.#connection.isRecording) return;
    const { path, taken } = one;
    const { contextText, context, ...state } = stateFor(actorOf(one));
    const changed = contextText === one.context ? undefined : context;
    one.context = contextText;
    this.#connection.send({ type: 'step', path, isLate, taken, ...state, context: changed });
  }

  #touch(one: Tracked): void {
    if (this.#touched.size === 0) void Promise.resolve().then(() => this.#flush(this.#touched));
    this.#touched.add(one);
  }

  #flush(actors: Set<Tracked>): void {
    const timersOf = timersBySource();
    try {
      for (const one of actors) {
        // XState reports nothing after a guard or an action has thrown.
        if (this.#actors.has(one) && snapshotIn(one).status === 'error') this.#finish(one);
        if (!this.#connection.isRecording || !this.#actors.has(one)) continue;
        if (actors === this.#timersDue || this.#watched.includes(one.path))
          this.#sendWaits(one, timersOf(actorOf(one)));
        else this.#sendWaitsLater(one);
      }
      this.#connection.flush();
    } catch {
      // The error would reach the app as an unhandled one.
    }
    actors.clear();
  }

  #sendWaitsLater(one: Running): void {
    if (this.#timersDue.size === 0) later(() => this.#flush(this.#timersDue), TIMERS_PERIOD_MS);
    this.#timersDue.add(one);
  }

  #sendWaits(one: Running, timers: readonly { event: string; inMs: number }[]): void {
    const { path, chart, hasTimers } = one;
    const isWatched = chart !== undefined && this.#watched.includes(path);
    const accepts = isWatched ? acceptedBy(actorOf(one).getSnapshot(), chart) : undefined;
    one.hasTimers = timers.length > 0;
    if (hasTimers || one.hasTimers || accepts)
      this.#connection.send({ type: 'waits', path, timers, accepts });
  }

  #receive(frame: InspectorFrame, allowSend: boolean): void {
    const at = (path: string): Running | undefined => this.#actors.byPath.get(path);
    if (frame.type === 'watch') {
      this.#watched = [...frame.paths];
      for (const one of this.#watched.map(at)) if (one) this.#touch(one);
    } else if (allowSend) at(frame.path)?.ref.deref()?.send(frame.event);
  }
}
