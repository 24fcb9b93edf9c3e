/** Reads what a stored message contains. */
import type { AnyActor, EventObject } from 'xstate';
import { fromEventJson } from '../durable/plain-json.ts';
import type { TreeScope } from '../supervisor.ts';
import { receiptToIn } from './admin/operations-store.ts';
import { BATCH_CHARS_MAX, MESSAGES_MAX, type StoredMessage } from './store.ts';

/** Returns undefined for a corrupt row. */
export function parseEvent(
  { event }: Pick<StoredMessage, 'event'>,
  { host }: TreeScope,
): EventObject | undefined {
  try {
    const system = host.system as AnyActor['system'];
    const found = fromEventJson(event, (path) => system.get(path)) as EventObject;
    return typeof found.type === 'string' ? found : undefined;
  } catch {
    // The caller turns the message into a dead letter.
    return undefined;
  }
}

/** Returns the address to which the sender wants a receipt, if any. */
export function receiptAddressOf({ path, event }: StoredMessage): string | undefined {
  const local = receiptToIn(event);
  return local && path.slice(0, path.indexOf('/')) + local;
}

/** Whether more messages may be waiting. A store may count bytes, and one character takes up to three. */
export const fillsBatch = (messages: readonly StoredMessage[]): boolean =>
  messages.length === MESSAGES_MAX ||
  3 * messages.reduce((sum, { event }) => sum + event.length, 0) >= BATCH_CHARS_MAX;
