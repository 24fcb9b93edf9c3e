/**
 * Stores what XState's persisted snapshot omits about an actor and its descendants: their session IDs,
 * the order of their active states, and which of their objects are one.
 */
import type { AnyMachineSnapshot, EventObject } from 'xstate';
import type { Cell } from '../delivery/cell.ts';
import { activeNodesOf, hasActiveNodes, scopeOf, snapshotOf } from '../xstate/internals.ts';
import { internals, type ActorInternals } from '../xstate/shape.ts';
import type { DurableRecord } from './record.ts';
import { nodesOf, type StateNode } from './releases/chart.ts';
import { joinShared, type Holder, type SharedObjects } from './shared-objects.ts';
import { childrenOf, isErrorEvent } from './stored-refs.ts';

export type FamilyFacts = Pick<DurableRecord, 'sessions' | 'stateOrders' | 'shared'>;

/** An actor with its location in the record, such as `snapshot.children.worker`. */
export interface Member extends Holder {
  readonly actor: ActorInternals;
}

const ROOT_NAME = 'snapshot';
const childName = (parent: string, key: string | undefined): string => `${parent}.children.${key}`;

/** The member's name for an actor that is being restored. XState passes it its key as the option `id`. */
export const restoredNameOf = ({ parent, actor }: Cell): string =>
  parent ? childName(restoredNameOf(parent), internals(actor).options.id) : ROOT_NAME;

const DATA_FIELDS = ['context', 'input', 'output'];

export function membersOf(root: ActorInternals): Member[] {
  const members = [{ name: ROOT_NAME, actor: root, fields: snapshotOf(root), keys: DATA_FIELDS }];
  for (const { name, actor: parent } of members) {
    const children = childrenOf(parent);
    for (const key in children) {
      const actor = internals(children[key]);
      // The children of a thread's proxy are only data.
      const fields = actor && snapshotOf(actor);
      if (fields) members.push({ name: childName(name, key), actor, fields, keys: DATA_FIELDS });
    }
  }
  return members;
}

const NO_HOLDERS: readonly Holder[] = [];

export function eventHolders(
  delayed: readonly EventObject[],
  unread: readonly EventObject[],
): readonly Holder[] {
  if (delayed.length + unread.length === 0) return NO_HOLDERS;
  const holderIn = (list: string) => (event: EventObject, at: number) => ({
    name: `${list}[${at}].event`,
    fields: event,
    // An unread error is stored even if it is not plain.
    keys: isErrorEvent(event) ? [] : Object.keys(event),
  });
  return [...delayed.map(holderIn('deadlines')), ...unread.map(holderIn('mail'))];
}

/** A stored actor's session ID is its path. Each descendant adds a number that the actor uses only once. */
export function setSession(actor: ActorInternals, path: string, session?: number): void {
  const sessionId = session === undefined ? path : `${path}#${session}`;
  if (session !== undefined) actor.session = session;
  if (actor.sessionId === sessionId) return;
  actor.sessionId = sessionId;
  (scopeOf(actor) as { sessionId: string }).sessionId = sessionId;
}

export function factsOf(
  root: ActorInternals,
  events: readonly Holder[],
  objects: SharedObjects,
  isInParts: boolean,
): FamilyFacts {
  const members = membersOf(root);
  let sessions: Record<string, number> | undefined;
  let stateOrders: Record<string, readonly string[]> | undefined;
  for (const { name, actor, fields } of members) {
    if (actor.session !== undefined) (sessions ??= {})[name] = actor.session;
    const order = hasActiveNodes(fields) && stateOrderOf(fields as AnyMachineSnapshot);
    if (order) (stateOrders ??= {})[name] = order;
  }

  const shared = objects.placesIn(events.length > 0 ? [...members, ...events] : members, isInParts);
  return { sessions, stateOrders, shared };
}

/** Whether a machine has both regions and eventless transitions, by its root node. */
const competing = new WeakMap<StateNode, boolean>();

/**
 * XState tries the eventless transitions of regions in the order in which their states were entered,
 * but restores the states in the order of the chart. Returns undefined if that makes no difference.
 */
function stateOrderOf(snapshot: AnyMachineSnapshot): string[] | undefined {
  const { machine, value } = snapshot;
  if (typeof value === 'string') return undefined;
  if (!competing.has(machine.root)) {
    const all = nodesOf(machine);
    const hasRegions = all.some(({ type }) => type === 'parallel');
    competing.set(machine.root, hasRegions && all.some(({ always }) => always));
  }
  if (!competing.get(machine.root)) return undefined;
  return activeNodesOf(snapshot).map(({ id }) => id);
}

/** Applies a record's facts to its restored actor, before that starts. */
export function restoreFacts(
  restored: object,
  path: string,
  { sessions, stateOrders, shared }: FamilyFacts,
): void {
  const members = membersOf(internals(restored));
  for (const { name, actor, fields } of members) {
    // In a tree they have their sessions already, but a copy that is only read does not.
    if (actor === restored || sessions?.[name]) setSession(actor, path, sessions?.[name]);

    const order = stateOrders?.[name];
    if (!order || !hasActiveNodes(fields)) continue;
    // A state that a release has added comes last.
    const rankOf = ({ id }: StateNode): number =>
      order.includes(id) ? order.indexOf(id) : order.length;
    activeNodesOf(fields as AnyMachineSnapshot).sort((a, b) => rankOf(a) - rankOf(b));
  }
  if (shared) joinShared(shared, members);
}
