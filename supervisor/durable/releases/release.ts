/**
 * Fingerprints the release of a machine for its records, and starts the timers and invocations that
 * a new release adds to a resumed actor's states. XState itself starts them only on entering a
 * state.
 */
import type { AnyActorLogic, AnyStateMachine } from 'xstate';
import type { DurableRecord } from '../record.ts';
import type { BuiltinAction, MachineSnapshot, Scope } from '../../plans/machine-shape.ts';
import { actorNamesOf, familyOf, logicOf, nodesOf, waitsIn } from './chart.ts';
import { checksum } from './checksum.ts';
import { spawnChild } from '../../xstate/five.ts';
import { renamedOf } from './renamed.ts';
import { activeNodesOf, scopeOf, setSnapshot, snapshotOf } from '../../xstate/internals.ts';
import { beforeCrash, internals, isMachine, type ActorInternals } from '../../xstate/shape.ts';

interface Invocation {
  readonly id: string;
  readonly src: string;
  readonly onSnapshot?: unknown;
}

interface Node {
  readonly id: string;
  readonly entry: readonly Partial<BuiltinAction & { readonly id: unknown }>[];
  readonly invoke: readonly Invocation[];
  readonly config: { readonly after?: object };
}

/** The action that sets a delayed transition's timer. */
type Timer = BuiltinAction & { readonly id: string };

const isTimer = (action: Node['entry'][number]): action is Timer =>
  action.type === 'xstate.raise' &&
  typeof action.id === 'string' &&
  action.id.startsWith('xstate.after.');

const timersOf = ({ entry, config }: Node): readonly Timer[] =>
  config.after === undefined ? [] : entry.filter(isTimer);

const waitsOfNode = new WeakMap<Node, readonly string[]>();

function namesOf(node: Node): readonly string[] {
  let names = waitsOfNode.get(node);
  if (!names) {
    names = [...timersOf(node), ...node.invoke].map(({ id }) => id);
    waitsOfNode.set(node, names);
  }
  return names;
}

/** Calls `visit` for the actor and each descendant machine, with its ID path. */
function visitMachines(
  actor: ActorInternals,
  visit: (machine: ActorInternals, address: string) => void,
  address = '',
): void {
  // The last record of a crashing actor holds its state from before the crash.
  const snapshot = address === '' ? beforeCrash(snapshotOf(actor)) : snapshotOf(actor);
  if (!isMachine(actor.logic) || snapshot?.status !== 'active') return;
  visit(actor, address);
  const { children } = snapshotOf(actor) as unknown as MachineSnapshot;
  for (const id in children) {
    const child = children[id];
    if (child) visitMachines(internals(child), visit, `${address}${id}/`);
  }
}

const statesOf = (machine: ActorInternals) =>
  activeNodesOf(snapshotOf(machine) as never) as unknown as readonly Node[];

/**
 * Lists the timers and invocations of the active states of the actor and its descendant machines.
 */
export function waitsOf(actor: ActorInternals): string[] {
  const waits: string[] = [];
  visitMachines(actor, (machine, address) => {
    for (const node of statesOf(machine))
      for (const name of namesOf(node)) waits.push(address + name);
  });
  return waits;
}

const releases = new WeakMap<object, string>();

/**
 * Returns a fingerprint of everything that `fit` examines, including child machines. Undefined for
 * non-machine logic. Records store it, so it is a storage format: if you change it, add the old
 * formula to `matchesEarlierFormat`.
 */
export function releaseOf(logic: AnyActorLogic): string | undefined {
  let release = releases.get(logic);
  if (release === undefined && isMachine(logic))
    releases.set(logic, (release = checksum(JSON.stringify(familyOf(logic).map(outlineOf)))));
  return release;
}

const earlierReleases = new WeakMap<object, string>();

/**
 * Whether an earlier version of this library gave the machine this fingerprint. The first versions
 * stored none. Until 0.2.0, it covered only the context fields, states and waits of the machine
 * itself, so a match says nothing about its child machines or the names of its actors.
 */
export function matchesEarlierFormat(machine: AnyStateMachine, stored?: string): boolean {
  let release = earlierReleases.get(machine);
  if (release === undefined) {
    const waits = (nodesOf(machine) as unknown as Node[]).map((one) => [one.id, ...namesOf(one)]);
    earlierReleases.set(machine, (release = checksum(JSON.stringify([fieldsOf(machine), waits]))));
  }
  return stored === undefined || stored === release;
}

function fieldsOf(machine: AnyStateMachine): unknown {
  const { context } = machine.config as { readonly context?: unknown };
  return typeof context === 'function' ? String(context) : Object.keys(context ?? {});
}

function outlineOf(machine: AnyStateMachine): unknown {
  return [
    fieldsOf(machine),
    renamedOf(machine),
    actorNamesOf(machine).map((name) => {
      const logic = logicOf(machine, name);
      return [name, isMachine(logic) ? logic.id : logic !== undefined];
    }),
    nodesOf(machine).map((node) => [
      node.id,
      node.path,
      node.type,
      node.always?.length,
      node.config.onDone !== undefined,
      waitsIn(node).map(({ id, invocation: one }) => [
        id,
        one?.src,
        one?.systemId,
        !one?.onSnapshot,
      ]),
    ]),
  ];
}

/**
 * Starts the timers and invocations that were added to a resumed actor's active states after its
 * record was written.
 */
export function beginNewWaits(actor: unknown, { release, waits = [] }: DurableRecord): void {
  const root = internals(actor);
  if (release === undefined) return;
  if (waitsOf(root).every((wait, at) => wait === waits[at])) return;

  const known = new Set(waits);
  // List the machines first, because one that is invoked below starts its own waits.
  const resumed = new Map<ActorInternals, string>();
  visitMachines(root, (machine, address) => resumed.set(machine, address));
  for (const [machine, address] of resumed)
    for (const node of statesOf(machine)) {
      for (const timer of timersOf(node))
        if (!known.has(address + timer.id))
          resolve(machine, timer, ({ event, delay, id }) => {
            const { scheduler } = machine.system;
            scheduler.schedule(machine, machine, event as never, Number(delay ?? 0), id as string);
          });
      for (const invocation of node.invoke)
        if (!known.has(address + invocation.id)) invoke(machine, invocation);
    }
}

function invoke(machine: ActorInternals, { onSnapshot, ...invocation }: Invocation): void {
  const options = { ...invocation, syncSnapshot: onSnapshot !== undefined };
  const action = spawnChild(invocation.src as never, options as never) as unknown as BuiltinAction;
  resolve(machine, action, ({ actorRef }) => (actorRef as { start(): void } | undefined)?.start());
}

/** Lets XState resolve a built-in action, and passes the result to `perform`. */
function resolve(
  machine: ActorInternals,
  action: BuiltinAction,
  perform: (params: Readonly<Record<string, unknown>>) => void,
): void {
  const scope = scopeOf(machine) as Scope;
  const snapshot = snapshotOf(machine) as unknown as MachineSnapshot;
  const { context } = snapshot;
  const info = { context, event: { type: 'xstate.init' }, self: machine, system: machine.system };
  const extra = { internalQueue: [], deferredActorIds: undefined };
  const [next, params] = action.resolve(scope, snapshot, info, undefined, action, extra);
  setSnapshot(machine, next as never);
  perform(params as Readonly<Record<string, unknown>>);
}
