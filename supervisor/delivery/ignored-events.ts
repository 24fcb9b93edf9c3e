/** Notices the stored events that a machine ignores. Their senders were told that they had arrived. */
import type { AnyMachineSnapshot, EventObject } from 'xstate';
import type { Clock } from '../../machines/kernel/clock.ts';
import { stateText } from '../describe.ts';
import { formatMetric } from '../metric-text.ts';
import type { Logger } from '../ports.ts';
import { whyIgnored } from '../xstate/ignored-event.ts';
import { LimitedWarnings } from './warnings.ts';

/** Senders choose event types, and must not be able to inflate a log line or a row. */
const TEXT_CHARS_MAX = 200;

export interface IgnoredEvent {
  readonly atMs: number;
  readonly type: string;
  readonly state: string;
  /** See `whyIgnored`. */
  readonly why: string;
}

/** An empty transition, as in `on: { ping: {} }`, takes its event on purpose. */
function hasNoTransition(snapshot: AnyMachineSnapshot, event: EventObject): boolean {
  try {
    return snapshot.machine?.getTransitionData(snapshot, event).length === 0;
  } catch {
    // A guard has thrown that did not throw in the step, so nothing is known.
    return false;
  }
}

export class IgnoredEvents {
  readonly #clock: Clock;
  readonly #warnings: LimitedWarnings;
  #count = 0;

  constructor(logger: Logger | undefined, clock: Clock) {
    this.#clock = clock;
    this.#warnings = new LimitedWarnings(logger, clock);
  }

  /** Takes an event that has had no effect. Counts, logs and returns it if the machine has ignored it. */
  check(path: string, event: EventObject, unchanged: object): IgnoredEvent | undefined {
    // The library's own events, such as `mesh.left`, are only offered.
    if (event.type.startsWith('mesh.')) return undefined;
    const snapshot = unchanged as AnyMachineSnapshot;
    const why = hasNoTransition(snapshot, event) && whyIgnored(snapshot, event);
    if (!why) return undefined;

    const type = event.type.slice(0, TEXT_CHARS_MAX);
    const state = stateText(snapshot.value).slice(0, TEXT_CHARS_MAX);
    this.#count++;
    // All actors of a machine share one line, so that a frequent event cannot hide a rare one.
    this.#warnings.warn(
      `${type} ${snapshot.machine.id} ${state}`,
      () =>
        `${path} ignored the stored event ${type}${state && ` in the state ${state}`}: ${why}. If it can come early, keep it in the context. To ignore it on purpose, add an empty transition for it.`,
    );
    return { atMs: this.#clock.now(), type, state, why: why.slice(0, TEXT_CHARS_MAX) };
  }

  get metric(): string {
    const help = 'Stored events for which the machine had no transition, in this process.';
    return formatMetric('mesh_tree_ignored_events_total', 'counter', help, [[this.#count]]);
  }
}
