/** Evaluates the text of a program, and defines the names that it can use besides XState's. */
import { compileFunction } from 'node:vm';
import * as xstate from 'xstate';
import type { Bindings } from './bindings.ts';
import { PEER_PATH, keepResponse, peerMachine } from './peer.ts';
import { show, withoutIds } from './show.ts';
import { CALL_KINDS, Money, workIn } from './work.ts';
import type { JobControls, World } from './world.ts';

/** One step of a script. */
export interface Step {
  /** Several events are sent without a pause. */
  readonly send?: readonly xstate.EventObject[];
  readonly ask?: xstate.EventObject;
  /** Milliseconds to let pass. */
  readonly wait?: number;
  /** What happens to the running work that `pick` selects. */
  readonly work?: keyof JobControls;
  readonly pick?: number;
  /** The top machine gets an event that throws. */
  readonly crash?: boolean;
  /** The moment at which the process is killed during this step: see `KillSwitch`. */
  readonly kill?: number;
  /** The tree stops. This is the last step. */
  readonly stop?: boolean;
}

export interface LoadedProgram {
  readonly main: xstate.AnyStateMachine;
  /** Undefined if the program sends no request to the second actor. */
  readonly peer: xstate.AnyStateMachine | undefined;
  readonly hasCalls: boolean;
  /** The program's own error classes, if it uses any. */
  readonly errors: readonly (typeof Declined)[] | undefined;
  readonly script: readonly Step[];
}

/** Ends a loop between machines. No program that is compared comes near this limit in XState. */
export const TRANSITIONS_MAX = 1000;

class Declined extends Error {}

/** XState finds a missing initial state only when it enters the parent, but the shrinker must not keep such a chart. */
const setup = (implementations) => ({
  createMachine(config) {
    const machine = xstate.setup(implementations).createMachine(config);
    for (const node of machine.idMap.values()) void node.initial;
    return machine;
  },
});

/** Lets a machine spawn itself under the name `itself`. */
function recursive(machine: xstate.AnyStateMachine) {
  machine.implementations.actors.itself = machine;
  return machine;
}

/** Higher-order logic, which copies a machine and replaces one method. */
const loggingIn = (world: World) => (logic: xstate.AnyStateMachine) => ({
  // oxlint-disable-next-line typescript/no-misused-spread -- XState binds the methods for this use.
  ...logic,
  transition(snapshot, event, scope) {
    if (event.type.length === 1) world.record(`log of ${snapshot.context.me}`, event.type);
    return logic.transition(snapshot, event, scope);
  },
});

/** The fields that every machine's context starts with. */
const start = (input) => ({
  me: input?.me ?? 'main',
  n: 0,
  log: [],
  cart: { items: [] },
  parent: input?.parent,
  given: input?.data,
});

/** Enough rows to be stored in parts. */
const rows = (length: number) =>
  Array.from({ length }, (_, id) => ({ id, text: 'row '.repeat(20) }));

function peek(ref: xstate.AnyActorRef | undefined): string | undefined {
  if (!ref) return undefined;
  const { status, value, context, output } = snapshotOf(ref);
  return `${status} ${show(value)} ${context?.log?.length} ${show(output)}`;
}

/** During the start there is no snapshot yet, and XState's development build throws. */
function snapshotOf(self: xstate.AnyActorRef) {
  try {
    return self.getSnapshot();
  } catch (error) {
    if (error.message.includes('while the actor initializes itself')) return undefined;
    throw error;
  }
}

const query = (snapshot: Partial<xstate.AnyMachineSnapshot> | undefined) =>
  snapshot?.hasTag && [snapshot.hasTag('busy'), snapshot.can({ type: 'c' }), snapshot.getMeta()];

/** As documented, `*` matches neither the exit of a child nor `mesh.stop`. The rest are this harness's events. */
const NOT_ORDINARY = /^(xstate\.(done|error)\.actor|mesh\.stop|hello|response|crash)/;

/** Fails the step of a `crash` event. Only a stored actor is sent one with `how`. */
const fail = xstate.enqueueActions(({ enqueue, event: { how }, self }) => {
  if (how) enqueue.assign(({ context }) => (context.cart.items.push('spoilt'), {}));
  if (how === 'context') enqueue.assign({ spoilt: Number.NaN });
  else if (how === 'message') enqueue.sendTo(self, { type: 'crash' });
  else
    enqueue.assign(() => {
      throw new Error('The script has asked for a crash.');
    });
});

const GUARDS = {
  isEven: ({ context }) => context.log.length % 2 === 0,
  isBelow: ({ context }, { limit }) => context.log.length < limit,
  isOrdinary: ({ context, event }) => !NOT_ORDINARY.test(event.type) && context.log.length < 14,
};

const DELAYS = { short: 20, growing: ({ context }) => 10 + 5 * context.log.length };

function actionsIn(world: World) {
  const count = (): void => {
    if (++world.transitions > TRANSITIONS_MAX) throw new Error('The program does not end.');
  };
  const logEvent = (label: string, { context, event }) => {
    world.activity++;
    count();

    const { type, data, output, error, snapshot, from } = event;
    const line = `${label} ${type} at ${world.elapsedMs()} ${show({ data, output, error, snapshot, from })}`;
    return [...context.log, withoutIds(line)];
  };

  return {
    record: (actor: string, effect: string) => world.record(actor, effect),
    mayBeRefused: (self: xstate.AnyActorRef) => world.suspects.add(self),
    /** Names a new child. It throws in the parent, so it also ends a loop through the child's `onError`. */
    nameIn(context, site: string): string {
      count();
      return `${context.me}/${site}.${context.log.length}`;
    },
    /** A custom action. */
    note:
      (label: string) =>
      ({ context, event }) =>
        world.record(context.me, `note ${label} on ${event.type}, n=${context.n}`),
    /** Appends the event and its time to the context's log. */
    seen: (label: string) => xstate.assign({ log: (args) => logEvent(label, args) }),
    reached: (features: readonly string[]) => () => {
      for (const feature of features) world.reached.add(feature);
    },
    named: {
      actions: {
        increment: xstate.assign({ n: ({ context }) => context.n + 1 }),
        report: ({ context }, params) => world.record(context.me, `report ${show(params)}`),
      },
      guards: GUARDS,
      delays: DELAYS,
    },
  };
}

export function evaluate(text: string, world: World, bindings: Bindings): LoadedProgram {
  const names = {
    ...xstate,
    ...actionsIn(world),
    work: workIn(world, bindings),
    reply: bindings.reply,
    peer: ({ system }) => bindings.actorAt(system, PEER_PATH),
    Declined,
    Money,
    fail,
    keepResponse,
    peek,
    query,
    recursive,
    rows,
    setup,
    show,
    snapshotOf,
    start,
    withLogging: loggingIn(world),
  };
  const body = `'use strict';\n${text}\nreturn { main, script };`;
  const { main, script } = compileFunction(body, Object.keys(names))(...Object.values(names));

  const peer = text.includes('sendTo(peer') ? peerMachine(bindings) : undefined;
  const hasCalls = CALL_KINDS.some((kind) => text.includes(`'${kind}'`));
  const errors = text.includes('new Declined') ? [Declined] : undefined;
  return { main, peer, hasCalls, errors, script };
}
