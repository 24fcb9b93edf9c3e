/** Defines the state of a whole tree and its environment, and the moves that lead from one to the next. */
import { CHILD, recipientOf } from '../../../../supervisor/child-path.ts';
import { restartOf, resumeOf } from '../../../../supervisor/child-spec.ts';
import type { ActorState, ActorSteps, Cause } from './actor-steps.ts';
import {
  canTimeOut,
  unusedKey,
  interrupted,
  isSuspended,
  nextAttempt,
  suspends,
  withoutAnswer,
  type Call,
} from './attempts.ts';
import type { ExploredState, ExploreOptions } from './explore.types.ts';
import type { Arrival, Outside, WorldState } from './outside.ts';
import { eventIn } from './reach.ts';
import { canFire } from './timer-bounds.ts';
import type { TreeActors } from './tree-actors.ts';
import { synchronous } from '../../../../supervisor/callbacks.ts';

/** A committed message between two actors. */
export interface Message {
  readonly from: string;
  readonly to: string;
  readonly json: string;
}

/** The fields are replaced, never changed in place, so that states share them. */
export interface TreeState<World> {
  actors: Readonly<Record<string, ActorState>>;
  /** Oldest first. Only messages with the same sender and recipient keep their order. */
  messages: readonly Message[];
  calls: readonly Call[];
  arrivals: readonly Arrival<World>[];
  /** The recipients and IDs of the outside events that were applied. */
  applied: readonly string[];
  world: WorldState<World>;
  /** What remains of each limit in the options. */
  crashes: number;
  duplicates: number;
  earlyTimers: number;
  /** Describes the error that an actor threw. */
  error?: string;
}

/** A move is optional if a run can end without it, as is true of every fault. */
export type Move<World> = { readonly path: string; readonly isOptional?: boolean | undefined } & (
  | { readonly type: 'arrive'; readonly arrival: Arrival<World>; readonly isRepeated?: true }
  | { readonly type: 'deliver'; readonly message: Message }
  | { readonly type: 'call'; readonly call: Call; readonly outcome: string }
  | { readonly type: 'return' | 'timeout'; readonly call: Call }
  | { readonly type: 'timer'; readonly index: number; readonly name: string }
  | { readonly type: 'crash' | 'restart' }
) & {
    /** The process crashes after the step's commit, when this many of its actions have run. */
    readonly actionsRun?: number;
  };

/** What an actor did during a move, for the sequence diagram. */
export type Remark = { readonly path: string } & (
  | { readonly type: 'state'; readonly state: ActorState }
  | { readonly type: 'action' | 'lost action'; readonly name: string }
  | { readonly type: 'crash' | 'dead letter' | 'duplicate' | 'retry' | 'suspended' }
);

interface Step<World> {
  readonly state: TreeState<World>;
  readonly remarks: Remark[];
}

const without = <Item>(list: readonly Item[], item: Item): Item[] =>
  list.toSpliced(list.indexOf(item), 1);

export class Moves<World> {
  readonly #actors: TreeActors;
  readonly #outside: Outside<World>;
  readonly #unmodelled: Set<string>;

  constructor(actors: TreeActors, outside: Outside<World>, unmodelled: Set<string>) {
    this.#actors = actors;
    this.#outside = outside;
    this.#unmodelled = unmodelled;
  }

  viewOf({ world, actors }: TreeState<World>): ExploredState<World> {
    return { world: world.value, actors: this.#actors.viewOf(actors) };
  }

  async initial(options: ExploreOptions<World>): Promise<Step<World>> {
    const { crashes = 1, duplicates = 1, earlyTimers = Infinity } = options;
    const { world, arrivals } = this.#outside;
    const empty = { actors: {}, messages: [], calls: [], applied: [] };
    const state = { ...empty, world, arrivals, crashes, duplicates, earlyTimers };
    const step = { state, remarks: [] };
    for (const path of this.#actors.fixed) await this.#run(step, path, { type: 'start' });
    return step;
  }

  /** Lists everything that can happen next, except the crashes that lose actions. */
  from(state: TreeState<World>): Move<World>[] {
    const moves: Move<World>[] = [];
    for (const arrival of state.arrivals) {
      const { to: path, isOptional, id, when } = arrival;
      if (synchronous('when', when?.(this.viewOf(state))) === false) continue;
      moves.push({ type: 'arrive', path, arrival, isOptional });
      if (state.duplicates > 0 && id === undefined && !arrival.isLocal)
        moves.push({ type: 'arrive', path, arrival, isOptional: true, isRepeated: true });
    }
    for (const message of state.messages)
      if (
        message ===
        state.messages.find(({ from, to }) => from === message.from && to === message.to)
      )
        moves.push({ type: 'deliver', path: message.to, message });
    for (const call of state.calls) {
      const { path, id, name, result } = call;
      if (canTimeOut(call, this.#stepsOf(path).child))
        moves.push({ type: 'timeout', path, call, isOptional: true });
      if (result !== undefined) moves.push({ type: 'return', path, call });
      else
        for (const outcome of this.#outside.outcomesOf(name))
          moves.push({ type: 'call', path, call, outcome, isOptional: id === undefined });
    }
    const isEarly = state.earlyTimers < Infinity && isBusy(state);
    for (const [path, { timers, bounds, snapshot }] of Object.entries(state.actors)) {
      const { child, handlesResume } = this.#stepsOf(path);
      if (snapshot.status === 'done') {
        // A permanent keyed actor starts again with its next event instead.
        if (restartOf(child) === 'permanent' && this.#actors.fixed.includes(path))
          moves.push({ type: 'restart', path });
        continue;
      }
      for (const [index, name] of timers.entries())
        if (canFire(bounds, index) && (!isEarly || state.earlyTimers > 0))
          moves.push({ type: 'timer', path, index, name, isOptional: isEarly });
      const isWaiting = state.calls.some((call) => call.path === path && call.id !== undefined);
      if (state.crashes > 0 && (isWaiting || handlesResume || !resumeOf(child)))
        moves.push({ type: 'crash', path, isOptional: true });
    }
    return moves.filter(({ type, path }) => type === 'call' || !isSuspended(state.calls, path));
  }

  /** Returns the variants of a move in which a crash loses some of the actions that it ran. */
  losingActions(move: Move<World>, { state, remarks }: Step<World>): Move<World>[] {
    if (state.crashes === 0 || move.actionsRun !== undefined) return [];
    return remarks
      .filter(({ type }) => type === 'action')
      .map((_, actionsRun) => ({ ...move, actionsRun, isOptional: true }));
  }

  async take(from: TreeState<World>, move: Move<World>): Promise<Step<World>> {
    const state = { ...from };
    const step: Step<World> = { state, remarks: [] };
    const { path, actionsRun } = move;
    const run = (cause: Cause) => this.#run(step, path, cause, actionsRun);
    switch (move.type) {
      case 'arrive': {
        const { json, id } = move.arrival;
        if (move.isRepeated) state.duplicates--;
        else state.arrivals = without(state.arrivals, move.arrival);
        const key = id !== undefined && `${recipientOf(path, eventIn(json))} ${id}`;
        if (key && state.applied.includes(key)) {
          step.remarks.push({ type: 'duplicate', path });
          break;
        }
        if (key) state.applied = [...state.applied, key];
        await this.#deliver(step, move, json);
        break;
      }
      case 'deliver':
        state.messages = without(state.messages, move.message);
        await this.#deliver(step, move, move.message.json);
        break;
      case 'call': {
        const { call, outcome } = move;
        const result = this.#react(state, call.name, call.input, outcome, call);
        const returning = call.id === undefined ? [] : [{ ...call, result }];
        state.calls = [...without(state.calls, call), ...returning];
        break;
      }
      case 'return':
        await this.#return(step, move.call, actionsRun);
        break;
      case 'timeout':
        state.calls = [...abandoned(state.calls, move.call), withoutAnswer(move.call)];
        break;
      case 'timer':
        if (isBusy(from)) state.earlyTimers--;
        await run({ type: 'timer', index: move.index });
        break;
      case 'restart':
        await run({ type: 'start' });
        break;
      case 'crash':
        await this.#crash(step, path, actionsRun);
        break;
    }
    if (actionsRun !== undefined) await this.#crash(step, path);
    return step;
  }

  #stepsOf(path: string): ActorSteps {
    return this.#actors.at(path) as ActorSteps;
  }

  async #deliver(step: Step<World>, { path, actionsRun }: Move<World>, json: string) {
    const steps = this.#actors.at(path);
    steps?.reach.expect(json);
    const status = step.state.actors[path]?.snapshot.status;
    if (!steps)
      this.#unmodelled.add(`Messages to ${path} are dropped: it is not a modelled actor.`);
    const isStale = status !== 'active' && CHILD in eventIn(json);
    if (!steps || isStale || (status === 'done' && restartOf(steps.child) !== 'permanent')) {
      step.remarks.push({ type: 'dead letter', path });
      return;
    }
    if (status !== 'active') await this.#run(step, path, { type: 'start' }, actionsRun);
    if (step.state.actors[path]?.snapshot.status === 'active')
      await this.#run(step, path, { type: 'event', json }, actionsRun);
  }

  async #return(step: Step<World>, call: Call, actionsRun?: number): Promise<void> {
    const { state, remarks } = step;
    const { path, id = '', result: json = '' } = call;
    const { child } = this.#stepsOf(path);
    state.calls = without(state.calls, call);

    const retry = nextAttempt(call, child);
    if (retry) {
      state.calls = [...state.calls, retry];
      remarks.push({ type: 'retry', path });
      return;
    }

    await this.#run(step, path, { type: 'result', id, json }, actionsRun);
    if (!suspends(call, child, state.error)) return;
    delete state.error;
    state.calls = [...state.calls, { ...call, hasFailed: true }];
    remarks.push({ type: 'suspended', path });
  }

  async #crash(step: Step<World>, path: string, actionsRun?: number): Promise<void> {
    step.state.crashes--;
    step.remarks.push({ type: 'crash', path });
    if (step.state.actors[path]?.snapshot.status !== 'active') return;
    const type = resumeOf(this.#stepsOf(path).child) ? 'resume' : 'start';
    await this.#run(step, path, { type }, actionsRun);
  }

  /** Takes one step of an actor, and applies its effects. */
  async #run({ state, remarks }: Step<World>, path: string, cause: Cause, actionsRun = Infinity) {
    const before = cause.type === 'start' ? undefined : state.actors[path];
    const taken = await this.#stepsOf(path).take(before, cause);
    const { next, messages, started, awaited, actions, crash } = taken;
    if (crash !== undefined) {
      state.error ??= `${path} throws: ${crash}`;
      return;
    }
    state.actors = { ...state.actors, [path]: next };
    remarks.push({ type: 'state', path, state: next });
    const sent = messages.map(({ path: to, event: json }) => ({ from: path, to, json }));
    if (sent.length > 0) state.messages = [...state.messages, ...sent];
    const running = cause.type === 'resume' ? state.calls : [];
    const withPolicy = (call: Call): Call => {
      const { child } = this.#stepsOf(path);
      const policy = child.calls?.[call.name];
      if (!policy && !resumeOf(child)) return call;

      const earlier = running.find((other) => other.path === path && other.id === call.id);
      if (policy && earlier) return interrupted(earlier, policy);
      const key = earlier?.key ?? unusedKey(call, contentsOf(state));
      return policy ? { ...call, key, attempt: 1 } : { ...call, key };
    };
    const isAwaited = ({ id = '' }: Call): boolean =>
      awaited.includes(id) && !started.some((one) => one.id === id);
    for (const call of state.calls)
      if (call.path === path && call.id !== undefined && !isAwaited(call))
        state.calls = abandoned(state.calls, call);
    for (const promise of started) {
      const call = withPolicy({ path, ...promise });
      state.calls = [...state.calls, call];
      if (!awaited.includes(promise.id)) state.calls = abandoned(state.calls, call);
    }
    for (const { name, params } of actions)
      if (!this.#outside.hasAction(name))
        this.#unmodelled.add(`The action ${name} has no stand-in, so it is not run.`);
      else if (remarks.filter(({ type }) => type === 'action').length >= actionsRun)
        remarks.push({ type: 'lost action', path, name });
      else {
        remarks.push({ type: 'action', path, name });
        this.#react(state, name, params);
      }
  }

  #react(state: TreeState<World>, name: string, input: string, outcome?: string, call?: Call) {
    const { world, result, sent } = this.#outside.react(state.world, name, input, outcome, call);
    state.world = world;
    if (sent.length > 0) state.arrivals = [...state.arrivals, ...sent];
    return result;
  }
}

function contentsOf<World>({ world, calls, actors, messages, arrivals }: TreeState<World>): string {
  const records = Object.values(actors).map(({ record }) => record);
  return JSON.stringify([world.json, calls, records, messages, arrivals]);
}

const isBusy = <World>({ messages, calls, arrivals }: TreeState<World>): boolean =>
  messages.some(({ to }) => !isSuspended(calls, to)) ||
  calls.some(({ id, path }) => id !== undefined && !isSuspended(calls, path)) ||
  arrivals.some(({ when, isOptional, to }) => !when && !isOptional && !isSuspended(calls, to));

/** Equal abandoned calls count as one, so that a retry loop has a finite number of states. */
function abandoned(calls: readonly Call[], call: Call): Call[] {
  const rest = without(calls, call);
  const isEqual = ({ id, path, name, input }: Call): boolean =>
    id === undefined && path === call.path && name === call.name && input === call.input;
  const isSettled = call.result !== undefined;
  return isSettled || rest.some(isEqual) ? rest : [...rest, { ...call, id: undefined }];
}
