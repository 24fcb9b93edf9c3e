/** The slots that one process owns. It takes and gives up slots until they match `placement`. */
import type { CodedError } from '../../machines/kernel/coded-error.ts';
import type { Attempt } from './admin/operations-store.ts';
import type { OwnerScope } from './commits.ts';
import { clusterError } from './errors.ts';
import { placement, type Kind } from './kind.ts';
import { throttled } from './loop.ts';
import { ALL_INBOXES, SLOTS, type Changes, type Layout, type Slot } from './store.ts';

/** What the owner does when its slots change. */
export interface SlotsHost {
  /** Whether the kind's supervisor is running in this process. */
  runs(kind: Kind): boolean;
  /** Called with the current slots. It begins to put the actors of all other slots to sleep. */
  adopt(owned: ReadonlyMap<number, string>): Promise<void>;
  /** Returns the slots with an actor that is still leaving. */
  busySlots(): ReadonlySet<number>;
  /** Called when a move has been written. */
  moved(): void;
  /** See `CrashIsolation.inherit`. */
  inherit(taken: readonly Slot[], attempts: readonly Attempt[]): void;
}

export class Slots {
  /** The inbox of each slot's owner, as last seen. */
  readonly inboxes: (number | undefined)[] = [];
  /** Has a 1 at the index of each owned slot. */
  mask = new Uint8Array();
  /** The number of the last move. */
  moves = 0;
  isBalanced = true;
  readonly #scope: OwnerScope;
  readonly #host: SlotsHost;
  readonly #reportOlder: (kind: Kind, version: string) => void;
  /** The version of each owned slot. */
  readonly #owned = new Map<number, string>();

  constructor(scope: OwnerScope, host: SlotsHost) {
    this.#scope = scope;
    this.#host = host;
    this.#reportOlder = throttled(scope, versionOlder);
  }

  get isEmpty(): boolean {
    return this.#owned.size === 0;
  }

  /** Whether the slot is owned, and was last written by this version of the machine. */
  isCurrent(slot: number, { tag }: Kind): boolean {
    return this.#owned.get(slot) === (tag.version ?? '');
  }

  /** Adds the machine's version to a commit that writes to the slot, unless the slot has it. */
  stampVersion(changes: Changes, slot: number, { tag: { version = '' } }: Kind): void {
    if (this.#owned.get(slot) === version) return;
    changes.versions.push({ slot, version });
    if (this.#owned.has(slot)) this.#owned.set(slot, version);
  }

  rebalance(): void {
    this.isBalanced = false;
    this.#scope.loop.wake();
  }

  /** Releases slots that belong to other processes, and acquires free slots that belong to this one. */
  async balance(): Promise<void> {
    const { store, loop, commits, processNumber } = this.#scope;
    this.isBalanced = true;
    const layout = await loop.retry('Reading slots', () => store.layout());
    const { take, give: unwanted } = this.#adopt(layout);
    // The next owner of a slot must see the latest state of its actors.
    await this.#host.adopt(this.#owned);
    const busy = this.#host.busySlots();
    const give = unwanted.filter((slot) => !busy.has(slot));
    if (take.length + give.length === 0) return;

    // A suspect is cleared after it has stopped. With the old count, the next owner could suspend it.
    if (give.length > 0) await commits.settled;
    const move = { node: processNumber, number: ++this.moves, take, give };
    await loop.retry('Moving slots', () => store.move(move));
    this.#host.moved();
    store.notify?.(ALL_INBOXES, 'layout');
    if (take.length > 0)
      this.#host.inherit(take, await loop.retry('Moving slots', () => store.attempts()));
    this.rebalance();
  }

  #adopt({ processes, slots }: Layout): { take: Slot[]; give: number[] } {
    const { kinds, processNumber } = this.#scope;
    const inboxes = new Map<number | null, number>(processes.map((one) => [one.node, one.inbox]));
    const take: Slot[] = [];
    const give: number[] = [];
    this.#owned.clear();
    this.mask = new Uint8Array(Math.max(0, ...kinds.map((one) => one.firstSlot)) + SLOTS);
    for (const kind of kinds) {
      const ownerOf = placement(kind, processes);
      const isOffered =
        this.#host.runs(kind) && ownerOf({ slot: 0, owner: null, version: '' }) !== undefined;
      for (const one of slots) {
        const { slot, owner, version } = one;
        if (slot < kind.firstSlot || slot >= kind.firstSlot + SLOTS) continue;
        this.inboxes[slot] = inboxes.get(owner);
        const wanted = ownerOf(one);
        if (wanted === undefined && isOffered) this.#reportOlder(kind, version);
        if (wanted !== processNumber) {
          if (owner === processNumber && inboxes.has(owner)) give.push(slot);
        } else if (owner === processNumber) {
          this.#owned.set(slot, version);
          this.mask[slot] = 1;
        } else if (!inboxes.has(owner)) take.push(one);
      }
    }
    return { take, give };
  }
}

export const versionOlder = ({ path, tag }: Kind, found: string): CodedError =>
  clusterError(
    'MESH_ERR_CLUSTER_VERSION_OLDER',
    `Messages for actors of ${path} are waiting: ${found ? `version ${found}` : 'a newer program'} has ` +
      `written their state, but this process has version ${tag.version ?? 'none'}.`,
    { details: { path } },
  );
