/** How a file names states, transitions and events. No name has a guard in it, so that harmless edits keep it. */
import type { AnyEventObject, AnyMachineSnapshot, AnyStateMachine, AnyStateNode } from 'xstate';
import { nodesOf } from '../../../../supervisor/durable/releases/chart.ts';
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { eventLabel, transitionIdOf } from '../../charts/chart.ts';
import { accepts } from '../start-with.ts';

/** Forces a step to skip the actions that throw, and to take a guard that throws as false. */
export const PAST_ERRORS = 'past errors';

/** The transitions of one state for one event. */
export interface Choice {
  readonly state: string;
  readonly trigger: string;
  readonly options: readonly Option[];
  /** The name that forces all of their guards to be false. */
  readonly none: string;
}

/** A transition. */
export interface Option {
  readonly name: string;
  readonly choice: Choice;
  readonly isGuarded: boolean;
  readonly guard: unknown;
  readonly actions: readonly unknown[];
}

export const namesIn = ({ options, none }: Choice): string[] => [
  ...options.map(({ name }) => name),
  none,
];

export const oneLine = (text: string): string =>
  text
    .replace(/[\r\n]/g, ' ')
    .trim()
    .toWellFormed();

export function nodeName({ path }: AnyStateNode): string {
  const name = path.join('.') || '(root)';
  return /[#\r\n]|^[\s=]|\s$/.test(name) ? JSON.stringify(name) : name;
}

/** Quotes an event type that could be mistaken for another part of its line. */
const eventTrigger = (type: string): string =>
  /^[^\s(",]+$/.test(type) ? type : JSON.stringify(type);

/** The field that has the data of one of XState's own events. */
export const dataField = (type: string): string | undefined =>
  ({ init: 'input', done: 'output', error: 'error', snapshot: 'snapshot' })[
    /^xstate\.(init$|(?:done|error)(?=\.actor\.)|snapshot)/.exec(type)?.[1] ?? ''
  ];

function unique(name: string, isTaken: (name: string) => boolean): string {
  let numbered = name;
  for (let count = 2; isTaken(numbered); count++) numbered = `${name} (${count})`;
  return numbered;
}

/** Every transition, by its id in the chart. */
export function listOptions(machine: AnyStateMachine): Map<string, Option> {
  const all = new Map<string, Option>();
  const names = new Set<string>();

  for (const node of nodesOf(machine))
    for (const [event, transitions] of [['', node.always ?? []] as const, ...node.transitions]) {
      const state = nodeName(node);
      const trigger = oneLine(eventLabel(event, node));
      const options: Option[] = [];
      const choice = { state, trigger, options, none: `${state}: ${trigger} → (no transition)` };

      for (const transition of transitions) {
        const target = transition.target?.map(nodeName).join(' + ') || '(stays)';
        const name = unique(`${state}: ${trigger} → ${target}`, (other) => names.has(other));
        const { guard, actions } = transition;
        const option = { name, choice, isGuarded: guard !== undefined, guard, actions };
        names.add(name);
        options.push(option);
        all.set(transitionIdOf(transition), option);
      }
    }
  return all;
}

/** The events of a state's actors and timers, by their triggers. */
export function triggersIn(state: AnyMachineSnapshot): Map<string, AnyEventObject> {
  const triggers = new Map<string, AnyEventObject>();

  for (const node of activeNodesOf(state).toSorted((a, b) =>
    a.path.join() < b.path.join() ? -1 : 1,
  )) {
    const ends = node.invoke.flatMap(({ id }) => [
      `xstate.done.actor.${id}`,
      `xstate.error.actor.${id}`,
    ]);
    for (const descriptor of [...ends, ...node.transitions.keys()]) {
      // A wildcard gets the event of the newest child.
      const type = descriptor.replace(/\*$/, () => Object.keys(state.children).at(-1) ?? '*');
      const actorId = /^xstate\.(?:done\.actor|error\.actor|snapshot)\.(.*)/s.exec(type)?.[1];
      const canOccur =
        actorId === undefined ? type.startsWith('xstate.after.') : actorId in state.children;
      if (!canOccur || triggers.values().some((event) => event.type === type)) continue;

      // In a file, "with" introduces the data.
      const label = oneLine(eventLabel(descriptor, node)).replaceAll(' with ', '_with_');
      triggers.set(
        unique(label, (other) => triggers.has(other)),
        { type, ...(actorId && { actorId }) },
      );
    }
  }
  return triggers;
}

/** Undefined if it is the event of an actor or a timer that is not running. */
export const triggerFor = (state: AnyMachineSnapshot, type: string): string | undefined =>
  /^xstate\.(?!route$)/.test(type)
    ? triggersIn(state)
        .entries()
        .find(([, event]) => accepts(type, event.type))?.[0]
    : eventTrigger(type.replace('*', 'other'));
