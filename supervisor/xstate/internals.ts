/**
 * XState's private members, for the code outside `xstate/` and `plans/`. This module imports only
 * types, so the test tools and the inspector can use it with any XState 5 and without the supervisor.
 */
import type {
  AnyActorRef,
  AnyMachineSnapshot,
  EventObject,
  InspectionEvent,
  Snapshot,
} from 'xstate';
import type { ActorInternals as Actor } from './shape.ts';

/** The active state nodes, including the root. A snapshot that was copied as data has none. */
export const activeNodesOf = (snapshot: AnyMachineSnapshot) => snapshot._nodes;
export const hasActiveNodes = (value: object): boolean => '_nodes' in value;

export const transitionsIn = (seen: InspectionEvent & { type: '@xstate.microstep' }) =>
  seen._transitions;

/** Unlike `getSnapshot`, this returns undefined while the actor is being constructed. */
export const snapshotOf = (actor: unknown): Snapshot<unknown> => (actor as Actor)._snapshot;
export const setSnapshot = (actor: Actor, snapshot: Snapshot<unknown>): void =>
  void (actor._snapshot = snapshot);

/** The parent of a supervised actor is a `ParentPort`, which has no parent. */
export const parentOf = (actor: unknown) => (actor as Actor)._parent as Actor | undefined;
export const setParent = <Child extends object>(child: Child, parent: object): Child =>
  Object.assign(child, { _parent: parent });

/** Gives an event to XState's own mailbox. */
export const handleEvent = (actor: unknown, event: EventObject): void =>
  (actor as Actor)._send(event);

/** Calls `before` whenever the actor is about to be stopped. */
export function wrapStop(actor: Actor, before: () => unknown): void {
  const stop = actor._stop.bind(actor);
  actor._stop = () => (before(), stop());
}

/** Calls `check` before the actor finishes. If that throws, the step fails as if its transition had. */
export function checkBeforeFinish(actor: Actor, check: () => void): void {
  const { update } = actor;
  actor.update = (snapshot, event) => {
    if (snapshot.status === 'done') {
      const before = actor._snapshot;
      try {
        actor._snapshot = snapshot;
        check();
      } catch (error) {
        actor._snapshot = { ...before, status: 'error', output: undefined, error };
        return actor._error(error);
      }
    }
    update.call(actor, snapshot, event);
  };
}

interface ScheduledEvent {
  readonly source: object;
  readonly event: EventObject;
  readonly startedAt: number;
  readonly delay: number;
}

/** The delayed events of the actor's whole system. A tree keeps its timers elsewhere. */
export const scheduledEventsOf = (actor: AnyActorRef): ScheduledEvent[] =>
  Object.values(actor.system.getSnapshot?.()._scheduledEvents ?? {});

export const processingStatusOf = (actor: unknown): number => (actor as Actor)._processingStatus;
export const scopeOf = (actor: unknown): unknown => (actor as Actor)._actorScope;
export const currentEventOf = (actor: unknown): EventObject | undefined =>
  (actor as Actor).mailbox._current?.value;

/** Returns what XState reads from a child when it persists the parent. */
export function persistableChild({ systemId, _syncSnapshot }: Actor, src: unknown, stored: object) {
  return { src, systemId, _syncSnapshot, getPersistedSnapshot: () => stored };
}

export const hasSubscriptionField = (snapshot: object): boolean => '_subscription' in snapshot;

/** Separates an observable's snapshot into its subscription and its data. */
export function splitSubscription({ _subscription, ...data }: Record<string, unknown>) {
  return { subscription: _subscription as { readonly unsubscribe?: unknown } | undefined, data };
}

export const generateId = ({ system }: Actor): string => system._bookId();
export const setIdGenerator = ({ system }: Actor, next: () => string): void =>
  void (system._bookId = next);

/** Frees the `systemId` of an actor. */
export const unregister = (actor: Actor): void => actor.system._unregister(actor);

/** Makes `inspect` the only receiver of a system's inspection events. */
export const setInspector = (system: object, inspect: (seen: InspectionEvent) => void): void =>
  void Object.assign(system, { _sendInspectionEvent: inspect });
