/** What a spec needs to put itself between a keyed tree and its store. */
import type { ClusterStore } from '../../../supervisor/keyed/store.ts';

/** The membership of a process that has the store to itself. It needs no lease, and never polls. */
export const ONLY_PROCESS = { name: 'local', leaseMs: Infinity, owns: true, replaces: true };

/** These methods are synchronous, and the only process needs no notifications. */
const NOTIFICATIONS = new Set(['listen', 'isListening', 'notify', 'unlisten']);

/** Passes every call of the store to `around`, which must make the call. */
export function intercepted(
  store: ClusterStore,
  around: (name: string, call: () => Promise<unknown>) => Promise<unknown>,
): ClusterStore {
  const members = Object.entries(store)
    .filter(([name]) => !NOTIFICATIONS.has(name))
    .map(([name, member]) => [
      name,
      typeof member === 'function' ? (...args) => around(name, () => store[name](...args)) : member,
    ]);
  return Object.fromEntries(members) as ClusterStore;
}
