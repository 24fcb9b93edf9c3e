/** Keeps track of an app's actors, and gives each running one a path: `ACTOR/CHILD`. */
import type { AnyActorRef, EventObject } from 'xstate';
import { parentOf, snapshotOf } from '../../../../supervisor/xstate/internals.ts';
import { machineOfSnapshot, type KnownChart } from '../recorder/chart-registry.ts';
import { ACTORS_MAX, PATH_LENGTH_MAX } from './frames.types.ts';

const NAME_LENGTH_MAX = 100;

export interface Tracked {
  /** Weak, because a program may drop an actor without stopping it. */
  readonly ref: WeakRef<AnyActorRef>;
  readonly parent: Tracked | undefined;
  /** Its running children. */
  readonly children: Set<Tracked>;
  /** Set at its start, and kept after its end, because its events may still wait. */
  path?: string;
  /** The highest number that another actor with its name has got. */
  namesakes: number;
  startedAtMs?: number;
  src?: string | undefined;
  chart?: KnownChart | undefined;
  /** A copy of its mailbox. */
  readonly mail: { readonly event: EventObject; readonly source: Tracked | undefined }[];
  /** The event that it is handling, and whether its snapshot is already the result. */
  handling?: { readonly type: string; hasResult?: boolean } | undefined;
  taken: string[];
  /** The context that the inspector has, as JSON. */
  context?: string | undefined;
  hasTimers?: boolean;
  /** Takes back the report of its stop. */
  unstop?: (() => boolean) | undefined;
}

export type Running = Tracked & { readonly path: string };

/** Call it only for an actor that is running, or that XState has just reported. */
export const actorOf = ({ ref }: Tracked): AnyActorRef => ref.deref() as AnyActorRef;

/** A program can spawn an actor with a number as its ID. */
const idOf = ({ id }: { readonly id: string | number }): string => String(id);

export class RunningActors {
  readonly #tracked = new WeakMap<object, Tracked>();
  /** Parents come before their children. */
  readonly byPath = new Map<string, Running>();

  find(actor: object | undefined): Tracked | undefined {
    return actor && this.#tracked.get(actor);
  }

  track(actor: object): Tracked {
    // A supervised actor's parent is not an actor, so it is not tracked.
    const parent = this.find(parentOf(actor));
    const ref = new WeakRef(actor as AnyActorRef);
    const one = { ref, parent, children: new Set<Tracked>(), namesakes: 1, mail: [], taken: [] };
    this.#tracked.set(actor, one);
    return one;
  }

  has(one: Tracked): one is Running {
    return this.byPath.get(one.path ?? '') === one && one.ref.deref() !== undefined;
  }

  /** The path that an actor gets if no other has it. */
  wantedPath(one: Tracked): string {
    const actor = actorOf(one);
    const hasOwnId = one.parent !== undefined || actor.id !== actor.sessionId;
    const name = hasOwnId ? idOf(actor) : (machineOfSnapshot(snapshotOf(actor))?.id ?? 'actor');
    const segment = name.slice(0, NAME_LENGTH_MAX).replaceAll('/', '∕') || '(empty)';
    return one.parent ? `${one.parent.path}/${segment}` : segment;
  }

  /** Adds an actor at this path, or else with a number after it. Returns false at a limit. */
  add(one: Tracked, wanted: string): boolean {
    if (this.byPath.size >= ACTORS_MAX || wanted.length > PATH_LENGTH_MAX - 10) return false;
    const first = this.byPath.get(wanted) ?? one;
    let path = wanted;
    while (this.byPath.has(path)) path = `${wanted}~${++first.namesakes}`;

    this.byPath.set(path, Object.assign(one, { path }));
    one.parent?.children.add(one);
    return true;
  }

  remove(one: Running): void {
    this.byPath.delete(one.path);
    one.parent?.children.delete(one);
    one.mail.length = 0;
  }

  removeCollected(): void {
    for (const one of this.byPath.values()) if (one.ref.deref() === undefined) this.remove(one);
  }
}
