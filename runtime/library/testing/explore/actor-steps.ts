/**
 * Takes single steps of one actor on the real runtime, and caches them. Durable actors interact only
 * through messages, so a step depends on nothing but the actor's record and its cause. Each step
 * starts a small tree from the record, with a journal that collects the messages instead of
 * delivering them.
 */
import type { AnyStateMachine, EventObject, InspectionEvent } from 'xstate';
import {
  resumeOf,
  type AnyChildSpec,
  type ChildSpec,
  type SupervisorSpec,
} from '../../../../supervisor/child-spec.ts';
import { RESUME_COMMAND } from '../../../../supervisor/delivery/commands.ts';
import type { Journal, JournalLetter } from '../../../../supervisor/durable/journal.ts';
import {
  eventJsonOf,
  fromEventJson,
  fromPlainJson,
} from '../../../../supervisor/durable/plain-json.ts';
import { fieldsIn, type DurableRecord } from '../../../../supervisor/durable/record.ts';
import type { SavedMachine } from '../../../../supervisor/durable/releases/fit.ts';
import { restoreClasses } from '../../../../supervisor/durable/stored-errors.ts';
import { familyOf } from '../../../../supervisor/durable/releases/chart.ts';
import { pathOfRef } from '../../../../supervisor/durable/stored-refs.ts';
import { setIdGenerator } from '../../../../supervisor/xstate/internals.ts';
import { CELL, PathRef, internals } from '../../../../supervisor/xstate/shape.ts';
import { createTree } from '../../../../supervisor/index.ts';
import { interceptUntil, readers } from '../present.ts';
import { VirtualClock, settle } from '../virtual-clock.ts';
import type { ExploredActor } from './explore.types.ts';
import type { Reach } from './reach.ts';
import { withStubs, type EffectSink } from './stubs.ts';
import { NO_TIMERS, boundsAfter, type TimerBounds, type TimerOrigin } from './timer-bounds.ts';

/** The cause of a step. `json` is an event, or `{ output }` or `{ error }` for a result. */
export type Cause =
  | { readonly type: 'start' | 'resume' }
  | { readonly type: 'event'; readonly json: string }
  | { readonly type: 'result'; readonly id: string; readonly json: string }
  | { readonly type: 'timer'; readonly index: number };

/** A state of one actor. Equal states are the same object. */
export interface ActorState {
  readonly number: number;
  /** The record as JSON, with all times set to 0. */
  readonly record: string;
  readonly snapshot: ExploredActor;
  /** The event types of the running timers. */
  readonly timers: readonly string[];
  readonly bounds: TimerBounds;
}

/** What an actor did in one step. `input` and `params` are the JSON of `{ value }`. */
interface Effects {
  readonly messages: JournalLetter[];
  readonly started: { readonly id: string; readonly name: string; readonly input: string }[];
  readonly actions: { readonly name: string; readonly params: string }[];
  /** The IDs of the promises that the actor is still waiting for. */
  readonly awaited: string[];
  crash?: string;
}

interface Run extends Effects {
  readonly record: string;
  readonly timers: readonly TimerOrigin[];
}

export interface ActorStep extends Effects {
  readonly next: ActorState;
}

/** Timers that must not fire are due after this delay plus their index, which identifies them later. */
const FAR_MS = 1e14;
/** The number of steps per actor that are run twice to detect a dependency on time or randomness. */
const RECHECKS_MAX = 100;
/** The second run is this much later, so that every field of the date differs. */
const RECHECK_AFTER_MS = 400 * 86_400_000 + 3_661_001;
const RANDOM = { fraction: () => 0.5, hex: (bytes: number) => '00'.repeat(bytes) };

const noEffects = (): Effects => ({ messages: [], started: [], actions: [], awaited: [] });

function pathOf(value: object): string | undefined {
  const host = internals(value)[CELL]?.host;
  return value instanceof PathRef ? value.id : host && pathOfRef(value, host);
}

/** The steps of the actor at one path. */
export class ActorSteps implements EffectSink {
  readonly path: string;
  readonly child: ChildSpec;
  readonly unmodelled: Set<string>;
  readonly handlesResume: boolean;
  readonly reach: Reach;
  readonly #nowMs: number;
  readonly #resuming: AnyStateMachine;
  /** A copy that is not sent `mesh.resume`, because only a crash is a real restart. */
  readonly #continuing: AnyStateMachine;
  readonly #states = new Map<string, ActorState>();
  readonly #steps = new Map<string, ActorStep>();
  readonly #runs = new Map<string, { record: string | undefined; cause: Cause; run: Run }>();
  #effects = noEffects();
  #promises = new Map<string, PromiseWithResolvers<unknown>>();

  constructor(
    path: string,
    child: ChildSpec,
    unmodelled: Set<string>,
    reach: Reach,
    nowMs: number,
  ) {
    this.#nowMs = nowMs;
    this.reach = reach;
    this.path = path;
    this.child = child;
    this.unmodelled = unmodelled;
    const machine = child.logic as AnyStateMachine;
    this.handlesResume = familyOf(machine).some(({ events }) =>
      events.includes(RESUME_COMMAND.type),
    );
    this.#resuming = withStubs(machine, this);
    this.#continuing = withStubs(machine, this);
    for (const copy of familyOf(this.#continuing))
      copy.events = copy.events.filter((type) => type !== RESUME_COMMAND.type);
  }

  call(id: string, name: string, input: unknown, signal: AbortSignal): Promise<unknown> {
    const promises = this.#promises;
    const own = Promise.withResolvers<unknown>();
    promises.set(id, own);
    signal.addEventListener('abort', () => promises.get(id) === own && promises.delete(id));
    this.#effects.started.push({ id, name, input: this.#jsonOf(name, input) });
    return own.promise;
  }

  action(name: string, params: unknown): void {
    this.#effects.actions.push({ name, params: this.#jsonOf(name, params) });
  }

  #jsonOf(name: string, value: unknown): string {
    try {
      return eventJsonOf(this.path, value === undefined ? {} : { value }, pathOf);
    } catch {
      this.unmodelled.add(`The input of ${name} is not plain data, so a stand-in does not get it.`);
      return '{}';
    }
  }

  /** The states that the search has found so far. */
  get states(): ActorState[] {
    return [...this.#states.values()];
  }

  /** Takes a step. Without `from`, the actor starts in its initial state. */
  async take(from: ActorState | undefined, cause: Cause): Promise<ActorStep> {
    const causeKey = Object.values(cause).join(' ');
    const key = `${from?.number} ${causeKey}`;
    let step = this.#steps.get(key);
    if (step) return step;
    // States that differ only in the bounds of their timers share a run.
    const runKey = `${from?.record} ${causeKey}`;
    const run = this.#runs.get(runKey)?.run ?? (await this.#runAfter(0, from?.record, cause));
    this.#runs.set(runKey, { record: from?.record, cause, run });
    const fired = cause.type === 'timer' ? cause.index : undefined;
    const bounds = boundsAfter(from?.bounds ?? NO_TIMERS, run.timers, fired);
    this.#steps.set(key, (step = { ...run, next: this.#stateOf(run.record, bounds) }));
    return step;
  }

  /** Runs some cached steps again, and reports the actor if one has a different result. */
  async checkDeterminism(): Promise<void> {
    const stride = Math.ceil(this.#runs.size / RECHECKS_MAX);
    for (const [at, { record, cause, run }] of [...this.#runs.values()].entries()) {
      if (at % stride > 0) continue;
      const again = await this.#runAfter(RECHECK_AFTER_MS, record, cause);
      if (JSON.stringify(again) === JSON.stringify(run)) continue;
      this.unmodelled.add(
        `${this.path} depends on the time, on randomness or on outside variables, so only one of its behaviours was explored.`,
      );
      return;
    }
  }

  #stateOf(record: string, bounds: TimerBounds): ActorState {
    const key = `${record} ${bounds.join()}`;
    let state = this.#states.get(key);
    if (state) return state;
    const { snapshot, deadlines = [] } = fromPlainJson(record) as DurableRecord;
    restoreClasses(snapshot, { classes: resumeOf(this.child)?.errors });
    const timers = deadlines.map(({ event }) => event.type);
    const number = this.#states.size;
    state = { number, record, snapshot: snapshot as ExploredActor, timers, bounds };
    this.#states.set(key, state);
    return state;
  }

  /** The date stands still, because each timestamp would otherwise make a new state. */
  #runAfter(ms: number, record: string | undefined, cause: Cause): Promise<Run> {
    return interceptUntil(() =>
      readers.run(
        () => this.#nowMs + ms,
        () => this.#run(record, cause),
      ),
    );
  }

  async #run(record: string | undefined, cause: Cause): Promise<Run> {
    const clock = new VirtualClock(0);
    const fired = cause.type === 'timer' ? cause.index : undefined;
    let text = record && withDueTimes(record, (at) => (at === fired ? 1 : FAR_MS + at));
    const journal: Journal = {
      load: () => (text ? { record: text, ids: [], isSound: true } : undefined),
      commit: (writes) => {
        for (const write of writes) {
          text = write.record ?? text;
          this.#effects.messages.push(...(write.letters ?? []));
        }
      },
      carries: () => true,
      forget: () => {},
      quarantine: () => {},
      restore: () => false,
      quarantined: () => [],
      close: () => {},
    };
    this.#effects = noEffects();
    this.#promises = new Map();
    const logic = cause.type === 'resume' ? this.#resuming : this.#continuing;
    const inspect = (seen: InspectionEvent): void => this.reach.record(seen);
    const tree = createTree(this.#specOf(logic), { clock, random: RANDOM, journal, inspect });
    // XState's own counter is global, so equal steps would give their children different IDs.
    let ids = 0;
    setIdGenerator(internals(tree.actor(this.path)), () => `x:${++ids}`);
    tree.onReport((report) => {
      const ending = report.type === 'crash' ? report.reason : report;
      if ('cause' in ending) this.#effects.crash ??= ending.cause?.message ?? report.type;
    });
    await tree.start().catch((error: Error) => (this.#effects.crash ??= error.message));
    await settle(1);
    // Restoring a record starts its promises again, which really happens only after a crash.
    if (cause.type !== 'start' && cause.type !== 'resume') this.#effects.started.length = 0;
    if (cause.type === 'event')
      tree.send(
        this.path,
        fromEventJson(cause.json, (path) => tree.actor(this.path).system.get(path)) as EventObject,
      );
    else if (cause.type === 'result') this.#settlePromise(cause.id, cause.json);
    else if (cause.type === 'timer') while (clock.now() === 0 && (await clock.step(0)));
    await settle(1);
    const saved = text ?? '{"snapshot":{}}';
    const timers = ((JSON.parse(saved) as DurableRecord).deadlines ?? []).map(({ dueAtMs }) =>
      dueAtMs >= FAR_MS ? { index: dueAtMs - FAR_MS } : { delayMs: dueAtMs - clock.now() },
    );
    const awaited = [...this.#promises.keys()];
    // A count of spawned machines makes the states endless, and matters only once a path is given out.
    const isCounted =
      fieldsIn(record ?? null).spawned ?? /\/x:\d/.test(JSON.stringify(this.#effects.messages));
    const next = withDueTimes(saved, () => 0, isCounted ? {} : { spawned: undefined });
    return { ...this.#effects, awaited, record: next, timers };
  }

  #settlePromise(id: string, json: string): void {
    const result = fromPlainJson(json) as { output?: unknown; error?: unknown };
    const promise = this.#promises.get(id);
    this.#promises.delete(id);
    if ('error' in result) promise?.reject(result.error);
    else promise?.resolve(result.output);
  }

  /** A tree with only this actor, at its real path. */
  #specOf(logic: AnyStateMachine): SupervisorSpec {
    const ids = this.path.split('/');
    const { input, snapshot, systemId } = this.child;
    const resume = { from: 'snapshot', errors: resumeOf(this.child)?.errors };
    const leaf = { id: ids.pop(), logic, input, snapshot, systemId, resume };
    return ids.reduceRight<AnyChildSpec>(
      (child, id) => ({ id, type: 'supervisor', children: [child] }),
      leaf as ChildSpec,
    ) as SupervisorSpec;
  }
}

function withDueTimes(text: string, dueAt: (index: number) => number, fields = {}): string {
  const record = JSON.parse(text) as DurableRecord;
  const deadlines = record.deadlines?.map((deadline, at) => ({
    ...deadline,
    dueAtMs: dueAt(at),
    leftMs: dueAt(at),
  }));
  forgetInputs(record.snapshot as SavedMachine);
  // Sessions are numbered, so they would make every state a new one.
  const sessions = { lastSession: undefined, sessions: undefined };
  return JSON.stringify({ ...record, savedAtMs: 0, deadlines, ...sessions, ...fields });
}

/** Only a later release reads a child machine's input, so it must not tell two states apart. */
function forgetInputs({ children = {} }: SavedMachine): void {
  for (const { snapshot } of Object.values(children)) {
    if ('value' in snapshot) Reflect.deleteProperty(snapshot, 'origin');
    forgetInputs(snapshot);
  }
}
