/**
 * Checks a user's access just before the step, in the process that runs the actor. The stored event
 * names its check in an extra `type` field, so no release passes that name to a machine. See `withId`.
 */
import type { EventObject } from 'xstate';
import { withTimeout, type Clock } from '../../machines/kernel/clock.ts';
import type { Cluster } from './keyed.types.ts';
import { hashOf } from './kind.ts';
import type { StoredMessage } from './store.ts';

/**
 * A program adds its checks after its tree has started, so a stored event waits this long for its
 * check. Other events wait with it, so this is less than the default timeout of `ask`.
 */
const ADDED_WITHIN_MS = 3000;

const NAME =
  /^\{"type":\[[^\t]*\t[^\]]*\],(?:"type":\{"trace":"[^"]*"\},)?"type":\{"check":"([\w-]+)"\}/;

const nameIn = ({ event }: StoredMessage): string | undefined => NAME.exec(event)?.[1];

/** Adds the name after the trace, in a message that has no ID yet. */
export function withCheck(event: string, name: string | undefined): string {
  if (name === undefined) return event;
  const at = event.startsWith('{"type":{"trace":') ? event.indexOf('"},') + 3 : 1;
  return `${event.slice(0, at)}"type":{"check":"${name}"},${event.slice(at)}`;
}

export interface AccessCheck {
  readonly supervisor: string;
  /** The event types to which it applies. */
  readonly types: readonly string[];
  /** The source text of the rule. It tells apart the checks of one supervisor. */
  readonly source: string;
  /** It must not throw. */
  admits(snapshot: unknown, event: EventObject): boolean;
}

export const accessChecksOf = new WeakMap<Cluster, AccessChecks>();

export class AccessChecks {
  readonly #clock: Clock;
  readonly #checks = new Map<string, AccessCheck>();
  /** The monotonic time at which the tree's start ended, or at which an event first waited. */
  #sinceMs: number | undefined;
  #onAdded: (() => void) | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns a name that is the same in every process of this program. */
  add(check: AccessCheck): string {
    const { supervisor, types, source } = check;
    const hash = hashOf(JSON.stringify([supervisor, types, source])).toString(36);
    let name = hash;
    for (let n = 2; this.#checks.has(name); n++) name = `${hash}-${n}`;
    this.#checks.set(name, check);
    this.#onAdded?.();
    return name;
  }

  treeStarted(): void {
    this.#sinceMs = this.#clock.monotonicNow();
  }

  get #leftMs(): number {
    const nowMs = this.#clock.monotonicNow();
    return (this.#sinceMs ?? nowMs) + ADDED_WITHIN_MS - nowMs;
  }

  /** Whether one of these messages names a check that the program may still add. */
  isDue(messages: readonly StoredMessage[]): boolean {
    const isMissing = (name: string | undefined) => name !== undefined && !this.#checks.has(name);
    return this.#leftMs > 0 && messages.some((message) => isMissing(nameIn(message)));
  }

  async waitFor(messages: readonly StoredMessage[]): Promise<void> {
    this.#sinceMs ??= this.#clock.monotonicNow();
    while (this.isDue(messages)) {
      const added = new Promise<void>((resolve) => (this.#onAdded = resolve));
      await withTimeout(this.#clock, Math.ceil(this.#leftMs), added);
    }
  }

  /** Returns undefined if the message names no check, or this process has none for it. */
  find(supervisor: string, message: StoredMessage, event: EventObject) {
    const name = this.#checks.size > 0 ? nameIn(message) : undefined;
    if (name === undefined) return undefined;

    // Another release may have named it. Any of the rules that this one has for the event then admits.
    const named = this.#checks.get(name);
    const applies = (check: AccessCheck): boolean =>
      check.supervisor === supervisor && check.types.includes(event.type);
    const checks = named ? [named] : [...this.#checks.values()].filter(applies);
    if (checks.length === 0) return undefined;
    return (snapshot: unknown): boolean => checks.some((check) => check.admits(snapshot, event));
  }
}
