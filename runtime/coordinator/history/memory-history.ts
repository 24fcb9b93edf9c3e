/** An in-memory history, for a Coordinator that starts from scratch each time. */
import {
  DELIVERIES_MAX,
  isRaised,
  type MinimumGeneration,
  type MinimumGenerationStore,
  type History,
  type StoredDelivery,
} from '../../../actors/coordinator/ports/history.ts';
import { historyError } from '../../../machines/coordinator/errors.ts';
import { decodeLatest, encodeLatest } from '../../../machines/coordinator/transition.ts';
import { Watchers, checkedContent, compareLatest, digestOf } from './content.ts';

/** The storage shared by all handles of one history. */
export interface HistoryDisk {
  readonly content: Map<string, Uint8Array>;
  latest: Uint8Array | null;
  deliveries: StoredDelivery[];
  readonly handles: Set<Watchers>;
}

export const createDisk = (): HistoryDisk => ({
  content: new Map(),
  latest: null,
  deliveries: [],
  handles: new Set(),
});

/**
 * Opens a handle on a history. With `notifies: false` it misses all change events, as can happen on a
 * network.
 */
export function createMemoryHistory(
  disk: HistoryDisk = createDisk(),
  { notifies = true }: { readonly notifies?: boolean } = {},
): History {
  const watchers = new Watchers();
  if (notifies) disk.handles.add(watchers);
  let isClosed = false;
  const open = (): HistoryDisk => {
    if (isClosed) throw historyError('MESH_ERR_HISTORY_UNAVAILABLE', 'The history is closed.');
    return disk;
  };
  const latest = () => {
    const bytes = open().latest;
    return bytes === null ? null : decodeLatest(bytes);
  };
  return {
    put: async (kind, bytes) => {
      const digest = digestOf(kind, bytes);
      open().content.set(`${kind}/${digest}`, Uint8Array.from(bytes));
      return digest;
    },
    get: async (kind, digest) =>
      checkedContent(kind, digest, open().content.get(`${kind}/${digest}`)),
    latest: async () => latest(),
    compareAndSwap: async (expected, next) => {
      try {
        const { isExpected, found } = compareLatest(expected, open().latest ?? undefined);
        if (!isExpected) return { type: 'mismatch', found };
        disk.latest = encodeLatest(next);
      } catch (cause) {
        return { type: 'unavailable', cause };
      }
      for (const handle of disk.handles) handle.changed();
      return { type: 'swapped' };
    },
    watch: (listener) => watchers.add(listener),
    saveDelivery: async (id, bytes) => {
      digestOf('deliveries', bytes);
      const others = open().deliveries.filter((one) => one.id !== id);
      disk.deliveries = [{ id, bytes }, ...others].slice(0, DELIVERIES_MAX);
    },
    deliveries: async () => open().deliveries,
    dropDelivery: async (id) => {
      disk.deliveries = open().deliveries.filter((one) => one.id !== id);
    },
    close: async () => {
      isClosed = true;
      disk.handles.delete(watchers);
      watchers.clear();
    },
  };
}

/** An in-memory minimum generation. Like a file, it can outlive the Coordinator that raised it. */
export function createMemoryMinimum(): MinimumGenerationStore {
  let stored: MinimumGeneration | null = null;
  return {
    read: async () => stored,
    raise: async (minimum) => {
      if (isRaised(stored, minimum)) stored = minimum;
    },
  };
}
