import type { InstanceRecord } from '../../machines/workload/instance-record.ts';
import type { InstanceChange } from '../../machines/workload/instance-rules.ts';
import type { Reason } from '../../machines/workload/plan.ts';

/** An instance became healthy or exited. `reason` is null if it was stopped on request. */
export interface InstanceEvent extends Pick<
  InstanceRecord,
  'app' | 'node' | 'instance' | 'version'
> {
  readonly type: 'ready' | 'ended';
  readonly atMs: number;
  readonly reason: Reason | null;
}

/** The number of events kept per app. */
const EVENTS_MAX = 200;
const APPS_MAX = 1_000;
/** Lower limits for the events shared with other servers. */
const SHARED_MAX = 20;
const SHARED_APPS_MAX = 100;

/** Recent instance events on this server since the mesh started. The oldest are dropped. */
export class InstanceEvents {
  readonly #events = new Map<string, InstanceEvent[]>();
  /** Called for each unexpected exit. */
  onFailure: ((app: string) => void) | undefined;

  note(
    { app, node, instance, version }: InstanceRecord,
    change: InstanceChange,
    atMs: number,
  ): void {
    const events = this.#events.get(app) ?? [];
    const isEnd = change.type === 'instance.ended';
    const [type, reason] = isEnd ? (['ended', change.reason] as const) : (['ready', null] as const);
    events.push({ app, node, instance, version, type, atMs, reason });
    if (reason !== null) this.onFailure?.(app);
    if (events.length > EVENTS_MAX) events.shift();
    // Move the app to the end, so that the least recently active app is evicted first.
    this.#events.delete(app);
    this.#events.set(app, events);
    for (const oldest of this.#events.keys())
      if (this.#events.size > APPS_MAX) this.#events.delete(oldest);
  }

  forget(app: string): void {
    this.#events.delete(app);
  }

  /**
   * Returns the latest events of each app, to share with other servers. Only the last failure
   * includes its log tail.
   */
  newest(): readonly InstanceEvent[] {
    return [...this.#events.values()].slice(-SHARED_APPS_MAX).flatMap((events) => {
      const last = events.findLast(({ reason }) => reason !== null);
      return events
        .slice(-SHARED_MAX)
        .map((one) =>
          one === last || one.reason === null
            ? one
            : { ...one, reason: { ...one.reason, logTail: [] } },
        );
    });
  }

  /** Oldest first. */
  of(app: string): readonly InstanceEvent[] {
    return this.#events.get(app) ?? [];
  }
}
