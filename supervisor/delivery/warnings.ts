/** Warns about undeliverable or misdirected events, and suggests the likely recipient. */
import type { EventObject } from 'xstate';
import type { Clock } from '../../machines/kernel/clock.ts';
import { nearest } from '../../machines/kernel/did-you-mean.ts';
import type { Child } from '../child.ts';
import { supervisorError } from '../errors.ts';
import type { Logger } from '../ports.ts';
import type { DeadLetter, DeadLetterReason } from './dead-letters.ts';

/**
 * The maximum number of names warned about per period, once each. `tree.deadLetters` counts
 * everything.
 */
export const WARNINGS_MAX = 20;
const PERIOD_MS = 60_000;
/**
 * The maximum number of children compared with a name, from the top of the tree. Each takes a few
 * microseconds.
 */
const COMPARED_MAX = 1000;
/** Names are truncated to this length for comparison and display. */
const NAME_CHARS_MAX = 200;

/** Why an event was not delivered, and what to do about it. */
const EXPLANATIONS: Readonly<Record<DeadLetterReason, string>> = {
  not_found: 'no actor has that path.',
  not_running: 'that actor is not running.',
  supervisor: 'a supervisor does not accept events.',
  ended: 'that actor, or its tree, had stopped.',
  unhandled: 'that actor exited before it handled the event.',
  rejected: 'its step failed, and was undone.',
  mailbox_full:
    'too many events are waiting. Send more slowly, for example by awaiting `sendDurably` or `ask`. ' +
    '`tree.deadLetters` counts all dropped events.',
  late_answer:
    'it is a reply for which no `ask` is waiting. The `ask` may need a higher `timeoutMs`.',
};

/** Warns about at most WARNINGS_MAX names per period, once each. */
export class LimitedWarnings {
  readonly #logger: Logger | undefined;
  readonly #clock: Clock;
  readonly #warned = new Set<string>();
  #sinceMs = -Infinity;

  constructor(logger: Logger | undefined, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
  }

  warn(about: string, format: (name: string) => string): void {
    const nowMs = this.#clock.monotonicNow();
    if (nowMs - this.#sinceMs >= PERIOD_MS) {
      this.#sinceMs = nowMs;
      this.#warned.clear();
    }
    const name = about.slice(0, NAME_CHARS_MAX);
    if (this.#warned.size >= WARNINGS_MAX || this.#warned.has(name)) return;
    this.#warned.add(name);
    this.#logger?.({ level: 'warn', message: format(name) });
  }
}

export class DeliveryWarnings extends LimitedWarnings {
  readonly #topChildren: () => Iterable<Child>;
  /**
   * Each reason has a limit of its own, so that a flood of one cannot hide another. A wrong path shares
   * this object's limit, because a more specific warning about it may come first.
   */
  readonly #byReason = new Map<string, LimitedWarnings>([['not_found', this]]);

  constructor(logger: Logger | undefined, clock: Clock, topChildren: () => Iterable<Child>) {
    super(logger, clock);
    this.#topChildren = topChildren;
    for (const reason of Object.keys(EXPLANATIONS))
      if (!this.#byReason.has(reason))
        this.#byReason.set(reason, new LimitedWarnings(logger, clock));
  }

  stored(path: string, type: string, reason: string): void {
    const shownType = type.slice(0, NAME_CHARS_MAX);
    this.warn(path, (name) => `The event ${shownType} for ${name} became a dead letter. ${reason}`);
  }

  lost({ path, event, reason }: DeadLetter): void {
    this.#byReason.get(reason)?.warn(path, (name) => {
      const near = reason === 'not_found' ? this.#nearestPath(name) : undefined;
      const hint = near === undefined ? '' : ` Did you mean ${near}?`;
      const type = event.type.slice(0, NAME_CHARS_MAX);
      return `The event ${type} for ${name} was not delivered: ${EXPLANATIONS[reason]}${hint}`;
    });
  }

  misdirected(path: string, { type }: EventObject, id: string | undefined): Error {
    const name = id?.slice(0, NAME_CHARS_MAX);
    const why =
      name === undefined
        ? 'the target of its `sendTo` is undefined.'
        : `system.get('${name}') found no actor. A systemId is visible only within its own child. ` +
          `Address another child by its path: system.get('${this.#nearestPath(name) ?? 'PATH'}').`;
    return supervisorError(
      'MESH_ERR_SUPERVISOR_EVENT_INVALID',
      `${path} cannot send ${type}, because ${why}`,
      {
        hint: 'If the actor is optional, test the ref before you send to it. To answer a request, use `reply`.',
        details: { path, type, id: name },
      },
    );
  }

  /**
   * Returns the path most similar to `name`. Falls back to a child whose ID or `systemId` resembles
   * the last segment.
   */
  #nearestPath(name: string): string | undefined {
    const paths: string[] = [];
    const byId = new Map<string, string>();
    const levels = [this.#topChildren()];
    for (const children of levels)
      for (const { id, path, spec, nested } of children) {
        if (paths.push(path) > COMPARED_MAX) break;
        if (nested) levels.push(nested.children.values());
        if (!byId.has(id)) byId.set(id, path);
        if ('systemId' in spec && spec.systemId !== undefined) byId.set(spec.systemId, path);
      }
    const end = name.slice(name.lastIndexOf('/') + 1);
    return nearest(name, paths) ?? byId.get(nearest(end, [...byId.keys()]) ?? '');
  }
}
