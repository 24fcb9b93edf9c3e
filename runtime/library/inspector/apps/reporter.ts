/**
 * Turns XState's inspection events into frames. XState reports an event when it is sent, and a
 * step after its consequences. The inspector gets each event when its handling begins.
 */
import type { AnyActorRef, AnyMachineSnapshot, EventObject, InspectionEvent } from 'xstate';
import { parentOf, snapshotOf, transitionsIn } from '../../../../supervisor/xstate/internals.ts';
import { transitionIdOf } from '../../charts/chart.ts';
import { acceptedBy } from '../recorder/accepted.ts';
import { ChartRegistry, machineOfSnapshot, type KnownChart } from '../recorder/chart-registry.ts';
import { eventDetail, shownOutput } from '../recorder/redact.ts';
import { Connection } from './connection.ts';
import { ACTORS_MAX, PATH_LENGTH_MAX, type InspectorFrame, type Omission } from './frames.types.ts';
import { contextFor, errorFor, srcFor, timersBySource } from './reported-data.ts';

/** A machine that takes more transitions for one event is in a loop. */
const TAKEN_MAX = 100;
/** Later events in a mailbox are shown without their sender. */
const MAIL_MAX = 10_000;
const OUTPUT_CHARS = 4_000;
const NAME_LENGTH_MAX = 100;

interface Mail {
  readonly event: EventObject;
  readonly source: Tracked | undefined;
}

interface Tracked {
  readonly actor: AnyActorRef;
  /** Set at its start, and kept after its end, because its events may still wait. */
  path?: string;
  src?: string | undefined;
  chart?: KnownChart | undefined;
  /** A copy of its mailbox. */
  readonly mail: Mail[];
  /** The type of the event that it is handling. */
  handling?: string | undefined;
  taken: string[];
  /** The context that the inspector has, as JSON. */
  context?: string | undefined;
  hasTimers?: boolean;
  /** The highest number that another actor with its name has got. */
  namesakes: number;
  parent?: Tracked | undefined;
  /** How many of its children have started and not ended. */
  children: number;
  /** Takes back the report of its stop. */
  unstop?: (() => boolean) | undefined;
}

/** A program can spawn an actor with a number as its ID. */
const idOf = ({ id }: { readonly id: string | number }): string => String(id);

/** The step that React's Strict Mode causes by stopping an actor and starting it again. */
const RESTART = 'restart';

export class Reporter {
  readonly #connection: Connection;
  readonly #charts = new ChartRegistry();
  readonly #tracked = new WeakMap<object, Tracked>();
  /** By path, parents before their children. */
  readonly #running = new Map<string, Tracked>();
  /** The actors that have been active since the last flush. */
  readonly #touched = new Set<Tracked>();
  /** What the present connection knows and wants. */
  readonly #sentCharts = new Set<string>();
  #watched: readonly string[] = [];
  /** Why actors have been left out. */
  readonly #omissions = new Set<Omission>();

  constructor(url: string, app: { readonly name: string; readonly allowSend: boolean }) {
    this.#connection = new Connection(url, {
      introduce: () => {
        this.#sentCharts.clear();
        this.#watched = [];
        this.#connection.send({ type: 'hello', ...app });
        for (const why of this.#omissions) this.#connection.send({ type: 'omitted', why });
        for (const one of this.#running.values()) this.#sendLate(one);
      },
      receive: (frame) => this.#receive(frame, app.allowSend),
      hasActors: () => this.#running.size + this.#omissions.size > 0,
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
    const known = this.#tracked.get(seen.actorRef);
    if (seen.type === '@xstate.event') {
      if (seen.event.type === 'xstate.init') this.#start(known ?? this.#track(seen.actorRef));
      else this.#post(known, seen.event, seen.sourceRef && this.#tracked.get(seen.sourceRef));
    } else if (known === undefined) {
      const one = this.#track(seen.actorRef);
      // The observer was added to a running system.
      if (seen.type !== '@xstate.actor' && this.#admit(one)) this.#sendLate(one);
    } else if (seen.type === '@xstate.microstep') {
      this.#begin(known, seen.event);
      if (known.taken.length < TAKEN_MAX)
        known.taken.push(...transitionsIn(seen).map(transitionIdOf));
    } else if (seen.type === '@xstate.snapshot') this.#finish(known, seen.event);
    // A custom action can send to another actor before XState reports anything else of its step.
    else if (seen.type === '@xstate.action' && !seen.action.type.startsWith('xstate.'))
      this.#begin(known);
  }

  #omit(why: Omission): void {
    if (this.#omissions.has(why)) return;
    this.#omissions.add(why);
    this.#connection.send({ type: 'omitted', why });
    this.#connection.start();
    this.#connection.flush();
  }

  #track(actor: object): Tracked {
    const one = { actor: actor as AnyActorRef, mail: [], taken: [], namesakes: 1, children: 0 };
    this.#tracked.set(actor, one);
    return one;
  }

  #runs(one: Tracked): one is Tracked & { path: string } {
    return one.path !== undefined && this.#running.get(one.path) === one;
  }

  /** An actor appears when it starts, because React creates some that never do. */
  #start(one: Tracked): void {
    this.#connection.start();
    const { path } = one;
    if (path !== undefined && !this.#running.has(path) && one.unstop?.()) {
      this.#running.set(path, one);
      if (one.parent) one.parent.children++;
      one.handling = RESTART;
    } else if (this.#admit(one)) {
      this.#sendStart(one);
      one.handling = 'xstate.init';
    }
    this.#touch(one);
  }

  /** Gives an actor a free path, unless it or its parent is past a limit. */
  #admit(one: Tracked): boolean {
    const { actor } = one;
    // A supervised actor's parent is not an actor, so it is not tracked.
    const parent = this.#tracked.get(parentOf(actor) ?? {});
    if (this.#runs(one) || (parent && !this.#runs(parent))) return false;

    const machine = machineOfSnapshot(snapshotOf(actor));
    const hasOwnId = parent !== undefined || actor.id !== actor.sessionId;
    const name = hasOwnId ? idOf(actor) : (machine?.id ?? 'actor');
    const segment = name.slice(0, NAME_LENGTH_MAX).replaceAll('/', '∕') || '(empty)';
    const wanted = parent ? `${parent.path}/${segment}` : segment;
    const first = this.#running.get(wanted) ?? one;
    let path = wanted;
    while (this.#running.has(path)) path = `${wanted}~${++first.namesakes}`;

    if (this.#running.size >= ACTORS_MAX || path.length > PATH_LENGTH_MAX) {
      this.#omit('limit');
      return false;
    }
    Object.assign(one, { path, src: srcFor(actor), chart: machine && this.#charts.of(machine) });
    this.#running.set(path, one);
    one.parent = parent;
    if (parent) parent.children++;
    return true;
  }

  #post(target: Tracked | undefined, event: EventObject, source: Tracked | undefined): void {
    if (source && this.#runs(source)) {
      // A machine's event may come from a timer, but its steps show in other ways.
      if (source !== target && !source.chart) this.#begin(source);
      // The parent hears of a child's end before the observer does.
      if (snapshotOf(source.actor).status !== 'active' && /^xstate\.(done|error)/.test(event.type))
        this.#finish(source);
      this.#touch(source);
    }
    if (target === undefined) return;

    const isWaiting = (snapshotOf(target.actor)?.status ?? 'active') === 'active';
    if (isWaiting && target.mail.length < MAIL_MAX) target.mail.push({ event, source });
    this.#touch(target);
  }

  /** Reports the event whose handling has begun: `event` if it is known, or else the oldest one. */
  #begin(one: Tracked, event = one.mail[0]?.event): void {
    if (one.handling !== undefined || event === undefined || !this.#runs(one)) return;
    one.handling = event.type;
    const index = one.mail.findIndex((mail) => mail.event === event);
    const source = one.mail.splice(0, index + 1).at(-1)?.source;
    if (!this.#connection.isRecording || event.type === 'xstate.stop') return;

    // The result of an actor with a name such as `fetchToken` is a secret, whatever its event is called.
    const maker = /^xstate\.(done|snapshot)/.test(event.type) ? (source?.src ?? '') : '';
    const name = `${one.chart?.names.get(event.type) ?? event.type} ${maker}`;
    const payload = eventDetail(event, name);
    const { path } = one;
    this.#connection.send({
      type: 'event',
      path,
      event: event.type,
      payload,
      source: source?.path,
    });
  }

  #finish(one: Tracked, event?: EventObject): void {
    if (!this.#runs(one)) return void (one.mail.length = one.taken.length = 0);
    this.#begin(one, event);
    const { status, error } = snapshotOf(one.actor);
    const { handling, path } = one;
    // A crash is shown in the state that received the event. An actor without one shows its first.
    const isStep =
      handling === 'xstate.init' ||
      (status !== 'error' && handling !== 'xstate.stop' && handling !== RESTART);
    if (isStep) this.#sendStep(one, false);
    one.handling = undefined;
    one.taken = [];
    this.#touch(one);
    // The snapshot of `fromTransition` logic stays active when its actor stops.
    const isStopped = status === 'stopped' || (status === 'active' && handling === 'xstate.stop');
    if (status === 'active' && !isStopped) return;

    this.#running.delete(path);
    one.mail.length = 0;
    const failure = status === 'error' ? errorFor(error) : undefined;
    const unstop = this.#connection.send({ type: 'stop', path, error: failure });
    one.unstop = isStopped ? unstop : undefined;
    if (one.parent) one.parent.children--;
    // XState does not stop a displaced child, or those of a crashed machine. Their rows end with their parent's.
    if (one.children > 0)
      for (const below of this.#running.keys())
        if (below.startsWith(`${path}/`)) this.#running.delete(below);
  }

  #sendStart(one: Tracked): void {
    if (!this.#connection.isRecording || !this.#runs(one)) return;
    const { path, src, chart } = one;
    if (chart && !this.#sentCharts.has(chart.key)) {
      this.#sentCharts.add(chart.key);
      this.#connection.send({ type: 'chart', key: chart.key, chart: chart.chart });
    }
    one.context = undefined;
    this.#connection.send({ type: 'start', path, src, chart: chart?.key });
  }

  #sendLate(one: Tracked): void {
    this.#sendStart(one);
    this.#sendStep(one, true);
    this.#touch(one);
  }

  #sendStep(one: Tracked, isLate: boolean): void {
    if (!this.#connection.isRecording || !this.#runs(one)) return;
    const { actor, path, src, taken } = one;
    const { status, value, tags, context, output } = snapshotOf(actor) as AnyMachineSnapshot;
    const { json, text } = contextFor(context);
    const isSame = text === one.context;
    one.context = text;

    this.#connection.send({
      type: 'step',
      path,
      isLate,
      status,
      value: machineOfSnapshot(snapshotOf(actor)) && value,
      tags: tags instanceof Set ? [...tags] : [],
      taken,
      context: isSame ? undefined : json,
      output:
        output === undefined ? undefined : shownOutput(`${src} ${actor.id}`, output, OUTPUT_CHARS),
    });
  }

  #touch(one: Tracked): void {
    if (this.#touched.size === 0)
      void Promise.resolve()
        .then(() => this.#flush())
        // An error here would reach the app as an unhandled rejection.
        .catch(() => this.#touched.clear());
    this.#touched.add(one);
  }

  #flush(): void {
    const timersOf = timersBySource();
    for (const one of this.#touched) {
      // XState reports nothing after a guard or an action has thrown.
      if (this.#runs(one) && snapshotOf(one.actor).status === 'error') this.#finish(one);
      if (!this.#connection.isRecording || !this.#runs(one)) continue;

      const { actor, path, chart, hasTimers } = one;
      const timers = timersOf(actor);
      const accepts =
        chart && this.#watched.includes(path) ? acceptedBy(actor.getSnapshot(), chart) : undefined;
      one.hasTimers = timers.length > 0;
      if (hasTimers || one.hasTimers || accepts)
        this.#connection.send({ type: 'waits', path, timers, accepts });
    }
    this.#touched.clear();
    this.#connection.flush();
  }

  #receive(frame: InspectorFrame, allowSend: boolean): void {
    if (frame.type === 'send') {
      if (allowSend) this.#running.get(frame.path)?.actor.send(frame.event);
      return;
    }
    this.#watched = [...frame.paths];
    for (const path of this.#watched) {
      const one = this.#running.get(path);
      if (one) this.#touch(one);
    }
  }
}
