/**
 * Keeps a process from ignoring a stored event whose type only another release has. While that release
 * runs, the actor sleeps, and its messages, timers and calls wait in the store for its slot to move.
 * Otherwise the event becomes a dead letter, which can be replayed once the type is back.
 *
 * Any other release counts, because an old process that restarts stores its release as the latest.
 */
import { CHILD, type Addressed } from '../child-path.ts';
import { isNewer } from '../durable/record.ts';
import { familyOf, nodesOf } from '../durable/releases/chart.ts';
import { isMachine } from '../xstate/shape.ts';
import { releaseKey } from './admin/operations-store.ts';
import type { OwnerScope } from './commits.ts';
import { clusterError } from './errors.ts';
import { acceptsEvent, isNewEvent, knownReleases, type Kind } from './kind.ts';
import type { LoadedActor } from './loaded-actor.ts';
import { throttled } from './loop.ts';
import type { Process, StoredRelease } from './store.ts';

/** The time in which a newer release must show up, because its process may be starting or restarting. */
const ABSENCE_MS_MAX = 10_000;
/** A quick rolling release should log nothing, so only a longer wait is reported. */
const QUIET_MS = 10_000;

interface Wait {
  readonly kind: Kind;
  readonly slot: number;
  readonly type: string;
  readonly sinceMs: number;
}

export class ForeignEvents {
  /** The actors that wait to move, by path. */
  readonly waiting = new Map<string, Wait>();
  readonly #scope: OwnerScope;
  readonly #processes: () => readonly Process[] | undefined;
  readonly #report: (kind: Kind, type: string) => void;
  /** Empty if no other process can use the store. */
  readonly #descriptors = new Map<Kind, ReadonlySet<string>>();
  /** The monotonic time at which each newer release was first missed. */
  readonly #absentMs = new Map<string, number>();
  #releases: readonly StoredRelease[] = [];
  #reviewed: readonly Process[] | undefined;

  constructor(scope: OwnerScope, processes: () => readonly Process[] | undefined) {
    this.#scope = scope;
    this.#processes = processes;
    this.#report = throttled(scope, waitsToMove);
    if (scope.pollMs < Infinity)
      for (const kind of scope.kinds) this.#descriptors.set(kind, descriptorsOf(kind));
  }

  /** Whether `fateOf` must decide about the event. It costs no statement. */
  mayBeForeign(kind: Kind, event: Addressed): boolean {
    const own = this.#descriptors.get(kind);
    const name = CHILD in event ? `//${event.type}` : event.type;
    // The library's own events, such as `mesh.left`, are only offered.
    if (!own || own.has(name) || event.type.startsWith('mesh.')) return false;
    if (!acceptsEvent(kind.events, name)) return true;
    // A wildcard may forward it to a child machine that lacks it.
    return this.#running(kind).some((id) => id !== kind.release);
  }

  /** Call it after reading the messages, so that it finds the releases that have sent them. */
  async readReleases(): Promise<void> {
    const { loop, store } = this.#scope;
    this.#releases = await loop.retry('Reading releases', () => store.releases());
  }

  fateOf(kind: Kind, type: string): 'delivered' | 'waits' | 'dead' {
    const releases = knownReleases(this.#releases.find(({ path }) => path === kind.path));
    const having = releases.filter(({ events }) => isNewEvent(events, kind.events, type));
    if (having.length === 0) return 'delivered';

    const nowMs = this.#scope.clock.monotonicNow();
    const running = this.#running(kind);
    const ownAt = releases.findIndex(({ id }) => id === kind.release);
    const mayTakeOver = having.filter((release) => {
      if (running.includes(release.id)) {
        this.#absentMs.delete(release.id);
        return true;
      }
      const isLater = ownAt < 0 || releases.indexOf(release) < ownAt;
      if (!isLater) return false;

      const absentMs = this.#absentMs.get(release.id) ?? nowMs;
      this.#absentMs.set(release.id, absentMs);
      return nowMs - absentMs < ABSENCE_MS_MAX;
    });
    return mayTakeOver.length > 0 ? 'waits' : 'dead';
  }

  add({ path, slot, pool: { kind } }: LoadedActor, type: string): void {
    this.waiting.set(path, { kind, slot, type, sinceMs: this.#scope.clock.monotonicNow() });
  }

  /** Ends the waits for a release that is gone, once per heartbeat. Returns whether one has ended. */
  review(): boolean {
    if (this.waiting.size === 0 || this.#reviewed === this.#processes()) return false;
    this.#reviewed = this.#processes();

    const { size } = this.waiting;
    const nowMs = this.#scope.clock.monotonicNow();
    for (const [path, { kind, type, sinceMs }] of this.waiting)
      if (this.fateOf(kind, type) !== 'waits') this.waiting.delete(path);
      else if (nowMs - sinceMs > QUIET_MS) this.#report(kind, type);
    return this.waiting.size < size;
  }

  /** The releases of the processes that can take over this one's actors. A lower version cannot. */
  #running({ path, tag }: Kind): (string | undefined)[] {
    return (this.#processes() ?? [])
      .filter(({ versions }) => versions?.[path] !== undefined)
      .filter(({ versions }) => !isNewer(tag.version, versions[path] || undefined))
      .map(({ versions }) => versions[releaseKey(path)]);
  }
}

/** Like `Kind.events`, but with the types that an empty transition ignores on purpose. */
function descriptorsOf({ template: { logic } }: Kind): Set<string> {
  const family = isMachine(logic) ? familyOf(logic) : [];
  return new Set(
    family.flatMap((machine, at) =>
      nodesOf(machine)
        .flatMap(({ transitions }) => [...transitions.keys()])
        .map((descriptor) => (at === 0 ? descriptor : `//${descriptor}`)),
    ),
  );
}

const waitsToMove = ({ path }: Kind, type: string) =>
  clusterError(
    'MESH_ERR_CLUSTER_VERSION_OLDER',
    `Messages for actors of ${path} are waiting: another release has the event type ${type}, but this process lacks it.`,
    { hint: 'Finish the rolling release, or stop the other release.', details: { path } },
  );
