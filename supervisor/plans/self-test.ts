/**
 * Checks whether plans and the lean actor are compatible with the installed XState, whatever its
 * version. XState's objects must have no unknown fields, which could be features that plans would
 * skip, and a sample machine must behave the same with and without plans.
 */
import { createActor, createMachine, type AnyActorRef, type AnyStateMachine } from 'xstate';
import type { Logger } from '../ports.ts';
import type { Plans } from '../xstate/adapter.ts';
import {
  XSTATE_VERSION,
  assign,
  emit,
  fromCallback,
  raise,
  sendTo,
  spawnChild,
  stopChild,
} from '../xstate/five.ts';
import { ParentPort, internals } from '../xstate/shape.ts';
import { createLeanActor, isLean } from './lean-actor.ts';
import { isOrdinaryMachine, planned, plannedIfBusy, sharedStartOf } from './planned-machine.ts';

const KNOWN_FIELDS = {
  machine:
    'config version schemas implementations options __xstatenode idMap root id states events ' +
    'transition getInitialSnapshot getPersistedSnapshot restoreSnapshot start',
  state:
    'config key id type path states history entry exit parent machine meta output order ' +
    'description tags transitions always',
  transition: 'target actions guard source reenter eventType toJSON',
  action:
    'type assignment to event id delay resolve retryResolve execute systemId src input syncSnapshot actorRef',
  /** In addition to the fields of a lean actor. */
  actor: '_doneEvent _syncSnapshot systemId',
};

/**
 * The specs run the self-test on this version, so it is skipped at run time. That saves time and
 * keeps call sites monomorphic.
 */
export const XSTATE_PROVED = '5.33.5';

let tested: { readonly incompatibility: string | undefined } | undefined;

const PLANS: Plans = {
  planned,
  plannedIfBusy,
  isOrdinaryMachine,
  sharedStartOf,
  createLeanActor,
  isLean,
};

/** With `plans: true`, a machine is planned from its first use. */
const EAGER_PLANS: Plans = { ...PLANS, plannedIfBusy: planned };

/** Returns the plans if they work with the installed XState, and otherwise logs why not. */
export function loadPlans(logger: Logger | undefined, isEager = false): Plans | undefined {
  const incompatibility = findIncompatibility();
  if (incompatibility === undefined) return isEager ? EAGER_PLANS : PLANS;
  const message =
    `Precomputed steps are off, because XState ${XSTATE_VERSION} ${incompatibility}. Machines still work, ` +
    "at XState's normal speed. Update this package, or set `plans: false` to silence this warning.";
  logger?.({ level: 'warn', message });
  return undefined;
}

/**
 * Returns the reason why plans cannot be used, worded to follow "XState VERSION". The test runs
 * once per process.
 */
function findIncompatibility(): string | undefined {
  if (XSTATE_VERSION === XSTATE_PROVED) return undefined;
  try {
    tested ??= { incompatibility: compare() };
  } catch (error) {
    tested = { incompatibility: `fails the self-test with ${String(error)}` };
  }
  return tested.incompatibility;
}

export function compare(): string | undefined {
  const seen: unknown[] = [];
  const note = (args: { readonly context: unknown }): boolean =>
    seen.push(Object.keys(args).toSorted(), args.context) > 0;
  const count = assign((args) => ({ count: Number(note(args)) + Number(args.context['count']) }));
  const back = sendTo(({ self }) => self, { type: 'back' });
  const machine: AnyStateMachine = createMachine({
    context: () => ({ count: 0 }),
    initial: 'a',
    states: {
      a: { exit: note, on: { go: { guard: note, target: 'b', actions: [count, back] } } },
      b: {
        tags: 'busy',
        entry: [emit({ type: 'entered' }), raise({ type: 'more.work' })],
        invoke: { src: fromCallback(() => () => seen.push('stopped')), input: note },
        on: { 'more.*': { actions: [count, note] }, back: 'c' },
      },
      c: {
        initial: 'd',
        states: { d: { always: { guard: note, target: 'e' } }, e: { type: 'final', output: note } },
        onDone: { target: 'a', actions: count },
      },
    },
  } as never);
  const run = (actor: AnyActorRef): string => {
    actor.on('*', (event) => seen.push(event));
    actor.subscribe({
      next: (snapshot: object) => seen.push(Object.keys(snapshot).toSorted(), snapshot),
      error: (error) => seen.push(String(error)),
    });
    actor.start?.();
    actor.send({ type: 'go' });
    internals(actor)._stop();
    seen.push(actor.getSnapshot(), Object.keys(internals(actor)._actorScope as object).toSorted());
    return JSON.stringify(seen.splice(0));
  };

  const parent = new ParentPort('', '', createActor(fromCallback(() => {})).system);
  const options = { id: 'sample', parent, input: undefined, snapshot: undefined };
  const plain = createActor(machine, options as never);
  const expected = run(plain);
  // Prevent a fallback to XState from hiding a plan that could not be built.
  machine.transition = (snapshot: never) => snapshot;
  const lean = createLeanActor(planned(machine), options);
  const unknown = [
    ...unknownOf('machine', Object.keys(machine)),
    ...unknownOf('state', Object.keys(machine.root)),
    ...unknownOf('transition', Object.keys(machine.states['a']?.transitions.get('go')?.[0] ?? {})),
    ...unknownOf(
      'action',
      [count, back, spawnChild('none'), stopChild('none')].flatMap(Object.keys),
    ),
    ...unknownOf(
      'actor',
      Object.keys(plain).filter((field) => !(field in lean)),
    ),
  ];
  if (unknown.length > 0) return `has unknown fields (${unknown.join(', ')})`;
  return run(lean) === expected ? undefined : 'runs a sample machine differently';
}

const unknownOf = (kind: keyof typeof KNOWN_FIELDS, fields: readonly string[]): string[] =>
  fields
    .filter((field) => !KNOWN_FIELDS[kind].split(' ').includes(field))
    .map((field) => `${kind}.${field}`);
