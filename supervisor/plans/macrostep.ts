/**
 * Handles one event as XState does: the event's microstep, and then eventless transitions and raised
 * events until the machine is stable. Each microstep follows a cached plan.
 *
 * The loops around actions use an index, because `for…of` catches and rethrows an action's error.
 */
import type { EventObject } from 'xstate';
import { MICROSTEPS_MAX, assertOwnLimit } from '../xstate/microstep-limit.ts';
import { stopChild } from '../xstate/five.ts';
import { CELL } from '../xstate/shape.ts';
import {
  readsHistory,
  type Configuration,
  type Configurations,
  type Option,
  type Plan,
} from './configurations.ts';
import { passes, isTaken } from './guards.ts';
import type { MachineSnapshot, Scope, Transition } from './machine-shape.ts';
import { Run, operationOf, snapshotAfter, type Operation } from './operations.ts';

const NO_TRANSITIONS: readonly Transition[] = [];

/** Each event creates one. Its fields use `declare`, because V8 would otherwise write each of them twice. */
export class Macrostep {
  declare snapshot: MachineSnapshot;
  declare private readonly configurations: Configurations;
  declare private readonly scope: Scope;
  declare private configuration: Configuration;
  declare private raised: EventObject[] | undefined;

  constructor(configurations: Configurations, snapshot: MachineSnapshot, scope: Scope) {
    this.snapshot = snapshot;
    this.configurations = configurations;
    this.scope = scope;
    this.raised = undefined;
    this.configuration = configurations.at(snapshot._nodes, snapshot.value);
  }

  handle(event: EventObject): MachineSnapshot {
    if (event.type === 'xstate.stop') return this.#end(event, 'stopped');
    const transitions = this.#takeEvent(event);
    if (transitions.length === 0 && event.type.startsWith('xstate.error.actor'))
      return this.#end(event, 'error', event as { error?: unknown });
    this.#report(event, transitions);
    return this.settle(event, 1);
  }

  /** Takes eventless transitions and raised events until none is left. `taken` counts the microsteps so far. */
  settle(cause: EventObject, taken = 0): MachineSnapshot {
    let count = taken;
    let event = cause;
    let hasChanged = true;
    while (this.snapshot.status === 'active') {
      const before = this.snapshot;
      let transitions: readonly Transition[] | undefined =
        hasChanged && this.configuration.eventless.length > 0
          ? this.#takeEventless(event)
          : undefined;
      hasChanged = transitions === undefined || this.snapshot !== before;
      if (transitions === undefined) {
        if (this.raised === undefined || this.raised.length === 0) return before;
        event = this.raised.shift() as EventObject;
        transitions = this.#takeEvent(event);
      }
      this.#report(event, transitions);
      if (++count > MICROSTEPS_MAX) assertOwnLimit(this.snapshot, event);
    }
    this.#stopChildren(event);
    return this.snapshot;
  }

  follow({ operations, target, history }: Plan, event: EventObject): void {
    const before = this.snapshot;
    let after = before;
    if (operations.length > 0) {
      const run = new Run(before, event, this.scope, this.raised);
      for (let at = 0; at < operations.length; at++) run.perform(operations[at] as Operation);
      after = run.end(target);
      this.raised = run.raised;
    } else if (target !== undefined)
      after = snapshotAfter(before, before.context, before.children, target);
    this.snapshot =
      history === undefined
        ? after
        : { ...after, historyValue: { ...before.historyValue, ...history } };
    if (target !== undefined) this.configuration = target;
  }

  #takeEvent(event: EventObject): readonly Transition[] {
    const { snapshot } = this;
    const options = this.configurations.optionsOf(this.configuration, event.type);
    if (options === null) {
      const transitions = snapshot.machine.getTransitionData(snapshot, event);
      if (transitions.length > 0) this.follow(this.#planOf(transitions), event);
      return transitions;
    }
    for (let at = 0; at < options.length; at++) {
      const option = options[at] as Option;
      if (option.candidate !== undefined && !isTaken(option.candidate, snapshot, event)) continue;
      this.follow(option.plan ?? this.#learn(option), event);
      return option.transitions;
    }
    return NO_TRANSITIONS;
  }

  #learn(option: Option): Plan {
    const plan = this.#planOf(option.transitions);
    if (!readsHistory(option.transitions)) option.plan = plan;
    return plan;
  }

  /** Returns undefined if no eventless transition is enabled. */
  #takeEventless(event: EventObject): readonly Transition[] | undefined {
    let enabled: Transition[] | undefined;
    for (const candidates of this.configuration.eventless)
      for (const { guard, transition } of candidates) {
        if (guard && !passes(guard, this.snapshot, event)) continue;
        if (!enabled?.includes(transition)) (enabled ??= []).push(transition);
        break;
      }
    if (!enabled) return undefined;
    const plan = this.#planOf(enabled);
    this.follow(plan, event);
    return plan.transitions;
  }

  #planOf(transitions: readonly Transition[]): Plan {
    return this.configurations.planOf(this.configuration, this.snapshot, transitions);
  }

  #end(event: EventObject, status: string, failure?: { error?: unknown }): MachineSnapshot {
    const last = this.#stopChildren(event);
    this.snapshot = { ...last, status, error: failure ? failure.error : last.error };
    this.#report(event, NO_TRANSITIONS);
    return this.snapshot;
  }

  /** Returns the snapshot without its children. */
  #stopChildren(event: EventObject): MachineSnapshot {
    const { machine, children } = this.snapshot;
    const run = new Run(this.snapshot, event, this.scope, undefined);
    for (const child of Object.values(children))
      run.perform(operationOf(machine, stopChild(child as never) as never, undefined));
    return run.end(undefined);
  }

  #report(event: EventObject, transitions: readonly Transition[]): void {
    const { system, self } = this.scope;
    const cell = self[CELL];
    cell?.durability?.stateTimer?.stepped(cell, this.snapshot, transitions);
    if (system._isInspected === false) return;
    const step = {
      type: '@xstate.microstep',
      actorRef: self,
      event,
      snapshot: this.snapshot,
      _transitions: transitions,
    };
    system._sendInspectionEvent(step, 'planned');
  }
}
