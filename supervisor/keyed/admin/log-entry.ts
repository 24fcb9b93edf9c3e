/** The stored form of an entry in an actor's event log. */
import type { AnyEventObject, EventObject } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { isHarmless, isSecretEvent, redactField } from '../../../machines/kernel/secret-fields.ts';
import { SECRET, withoutCredentials, withoutPasswords } from '../../../machines/kernel/secrets.ts';
import { temporalTypeOf } from '../../../machines/kernel/temporal.ts';
import { isThenable, notSynchronous } from '../../callbacks.ts';
import { storedLabel } from '../../durable/state-label.ts';
import { senderIn } from '../../durable/stored-sender.ts';
import type { OwnerScope } from '../commits.ts';
import type { LoggedEvent } from '../keyed.types.ts';
import type { Kind } from '../kind.ts';
import { parsed } from '../records.ts';
import { idIn } from './operations-store.ts';

const PAYLOAD_CHARS_MAX = 4096;
/** The number of values that are copied for `redact`, which may still make a large event small. */
const VALUES_MAX = 100_000;
/** Deeper nesting is treated as a cycle. */
const DEPTH_MAX = 50;

export type EntryScope = Pick<OwnerScope, 'clock' | 'tree'>;

export interface Step extends Omit<LoggedEvent, 'seq' | 'atMs' | 'event' | 'isCut'> {
  readonly event: AnyEventObject;
  /** The name of the child that has sent the event. If it suggests a secret, all fields are hidden. */
  readonly sourceName?: string | undefined;
}

/** Reads the ID and the sender of a stored message. */
export function originOf(
  text: string,
  event: EventObject,
  { tree }: EntryScope,
): Pick<Step, 'id' | 'from'> {
  const from = senderIn(text)?.from ?? (tree.host.isRequest(event) ? 'ask' : 'send');
  const { id } = parsed(`{"id":${idIn(text) ?? '""'}}`) as Partial<Step>;
  // A receipt without an ID uses its address as one.
  return { from, id: typeof id === 'string' && id && !id.startsWith('//@') ? id : undefined };
}

/** Returns a copy without secrets, so `redact` cannot change the actor's own data. */
function withoutSecrets(value: unknown, budget: { left: number }, depth = 0): unknown {
  if (--budget.left < 0 || depth > DEPTH_MAX) throw new RangeError('The event is too large.');
  if (typeof value === 'string')
    return value.includes('PRIVATE KEY-----') ? SECRET : withoutPasswords(value);
  if (typeof value === 'bigint' || value instanceof URL) return withoutPasswords(String(value));
  if (typeof value !== 'object' || value === null)
    return typeof value === 'function' ? undefined : value;

  if (value instanceof Date) return new Date(value);
  if (temporalTypeOf(value)) return value;
  if (value instanceof Error)
    return { name: value.name, message: withoutCredentials(errorMessage(value)) };
  if (ArrayBuffer.isView(value)) return `(${value.byteLength} bytes)`;
  if ('send' in value && typeof value.send === 'function' && 'id' in value)
    return `(actor ${String(value.id)})`;

  const copy = (item: unknown) => withoutSecrets(item, budget, depth + 1);
  if (Array.isArray(value) || value instanceof Set) return Array.from(value, copy);
  const entries: [unknown, unknown][] = value instanceof Map ? [...value] : Object.entries(value);
  return Object.fromEntries(
    entries.map(([key, item]) => [key, copy(redactField(String(key), item))]),
  );
}

/** Returns undefined if only the type can be kept. */
function payloadOf(
  { log, path }: Kind,
  { event, sourceName = '' }: Step,
  { tree }: EntryScope,
): string | undefined {
  try {
    const { type, ...fields } = event;
    if (tree.host.isRequest(event)) delete fields['replyTo'];
    if (isSecretEvent(`${type} ${sourceName}`) && !type.startsWith('xstate.error.'))
      for (const key in fields) if (!isHarmless(key, fields[key])) fields[key] = SECRET;
    if (typeof fields['error'] === 'string') fields['error'] = withoutCredentials(fields['error']);

    const copy = withoutSecrets({ type, ...fields }, { left: VALUES_MAX }) as AnyEventObject;
    const visible = log?.redact ? log.redact(copy) : copy;
    if (isThenable(visible)) {
      tree.reportStrayError(path, 1, notSynchronous('redact', visible));
      return undefined;
    }
    const text = JSON.stringify({ type, ...visible });
    return text.length <= PAYLOAD_CHARS_MAX ? text : undefined;
  } catch {
    // The entry says that it is cut.
    return undefined;
  }
}

export function serializeEntry(kind: Kind, step: Step, scope: EntryScope): string {
  const atMs = scope.clock.now();
  const { event, sourceName: _, ...fields } = step;
  const payload = payloadOf(kind, step, scope);
  return payload === undefined
    ? JSON.stringify({ atMs, ...fields, event: { type: storedLabel(event.type) }, isCut: true })
    : `${JSON.stringify({ atMs, ...fields }).slice(0, -1)},"event":${payload}}`;
}

/** The row may be corrupt. */
export function parseEntry({ seq, entry }: { seq: number; entry: string }): LoggedEvent {
  const stored = parsed(entry) as Partial<LoggedEvent>;
  return { seq, atMs: 0, from: '?', ...stored, event: { type: '?', ...stored.event } };
}
