/**
 * Keeps the first reply or receipt for an event ID of a durable actor that is not keyed. An outcome is
 * stored as one more entry among the actor's IDs. It therefore expires with them, and every journal
 * keeps it.
 */
import type { EventObject } from 'xstate';
import { CodedError, codeOf, errorMessage } from '../../machines/kernel/coded-error.ts';
import type { AskOptions } from '../delivery/asks.ts';
import type { TreeScope } from '../supervisor.ts';
import { ID_REUSED, ID_REUSED_CAUSE, type DurableReceipt } from './acknowledgements.ts';
import { refusalOf } from './outbox.ts';
import { fromPlainJson, plainJsonOf } from './plain-json.ts';
import type { JournalEntry } from './journal.ts';
import type { LossPolicy } from './stored-errors.ts';
import { typeHashesIn, withTypeHashes } from './type-hash.ts';

/** A reply, the `isHandled` of a receipt, or null for a reply that could not be kept. */
export type Outcome = EventObject | boolean | null;

const MARK = '\0outcome\0';
/** An actor's IDs stay in memory, so a longer reply is not kept. */
const REPLY_CHARS_MAX = 64 * 1024;

export const isOutcomeEntry = (id: unknown): boolean =>
  typeof id === 'string' && id.startsWith(MARK);

/** The entry has its own copy of the type hash, because a custom journal may not keep `typeHashes`. */
export function outcomeEntry(
  id: string,
  outcome: Outcome,
  typeHash: number,
  policy: LossPolicy,
): string {
  const text = plainJsonOf(outcome, policy);
  const json = text && text.length <= REPLY_CHARS_MAX ? text : 'null';
  return `${MARK}${JSON.stringify(id)}\0${withTypeHashes(json, [typeHash])}`;
}

/** Returns the type hashes of stored IDs. Later sources take precedence. */
export function typeHashesById(
  ...sources: (Pick<JournalEntry, 'ids' | 'typeHashes'> | undefined)[]
): Map<string, number> {
  const hashes = new Map<string, number>();
  for (const source of sources)
    source?.ids.forEach((id, at) => hashes.set(id, source.typeHashes?.[at] ?? 0));
  return hashes;
}

function outcomeTextIn(entries: Iterable<string>, id: string): string | undefined {
  const prefix = `${MARK}${JSON.stringify(id)}\0`;
  for (const entry of entries)
    if (typeof entry === 'string' && entry.startsWith(prefix)) return entry.slice(prefix.length);
  return undefined;
}

export function outcomeIn(ids: Iterable<string>, id: string): Outcome | undefined {
  const text = outcomeTextIn(ids, id);
  return text === undefined ? undefined : (fromPlainJson(text) as Outcome);
}

export const outcomeTypeHashIn = (ids: Iterable<string>, id: string): number | undefined =>
  typeHashesIn(outcomeTextIn(ids, id) ?? '')[0];

/** The address of an `ask` with an ID ends with the path and the ID, so a reply can follow a restart. */
const suffixOf = (path: string, id: string): string => `//${JSON.stringify([path, id])}`;

export function askedAt(address: string): [path: string, id: string] | undefined {
  if (!address.endsWith('"]')) return undefined;
  try {
    const [path, id] = JSON.parse(address.slice(address.indexOf('//["') + 2)) as unknown[];
    return typeof path === 'string' && typeof id === 'string' ? [path, id] : undefined;
  } catch {
    // It is the path of a child whose id ends in the same way.
    return undefined;
  }
}

/** Handles `ask` with an ID. `send` is `sendDurably` with that ID. */
export function askOnce(
  { asks, persistence }: TreeScope,
  path: string,
  event: EventObject,
  options: AskOptions & { readonly id: string },
  send: (asked: EventObject) => Promise<DurableReceipt>,
): Promise<EventObject> {
  const { id } = options;
  const attempt = async (asked: EventObject, address: string): Promise<void> => {
    if (typeof id !== 'string') return asks.fail(address, 'INVALID', 'its id is not a string');

    // The actor may have finished since its first reply, and would then refuse the event.
    if (persistence?.outcomeOf(path, id) !== undefined)
      await new Promise((resolve) => persistence.afterCommit(resolve));
    if (persistence?.outcomeOf(path, id) === undefined && !(await send(asked)).isDuplicate) return;

    if (persistence?.checkReuse(path, id, event.type))
      return asks.fail(address, 'INVALID', ID_REUSED_CAUSE);
    const outcome = persistence?.outcomeOf(path, id);
    if (outcome && outcome !== true) asks.resolve(address, outcome);
    else if (outcome !== undefined)
      asks.fail(address, 'UNANSWERED', 'its id belongs to an event whose reply was not kept');
  };

  const start = (asked: EventObject & { readonly replyTo?: string }): boolean => {
    const address = asked.replyTo as string;
    attempt(asked, address).catch((error: unknown) => {
      const code = codeOf(error);
      if (code === 'MESH_ERR_JOURNAL_EVENT_TIMED_OUT') return;
      if (refusalOf(error) === ID_REUSED) return asks.fail(address, 'INVALID', ID_REUSED_CAUSE);
      const by = code === 'MESH_ERR_JOURNAL_EVENT_REFUSED' ? 'UNREACHABLE' : 'UNANSWERED';
      asks.fail(address, by, errorMessage(error).replace(/\.$/, ''), {
        message: '',
        hint: error instanceof CodedError ? error.hint : undefined,
      });
    });
    return true;
  };

  return asks.ask(path, event, options, start, suffixOf(path, typeof id === 'string' ? id : ''));
}

/** Keeps a reply to an `ask` with an ID, and delivers it to every attempt. Returns false for other paths. */
export function replyOnce(scope: TreeScope, address: string, reply: EventObject): boolean {
  const asked = askedAt(address);
  if (!asked) return false;

  // The actor may have moved since it was asked.
  const [askedPath, id] = asked;
  const path = scope.host.formerPaths.toCurrent(askedPath);
  if (path === askedPath && !scope.asks.isAddress(address)) return false;
  scope.persistence?.saveOutcome(path, id, reply);
  scope.asks.resolveAll(
    path,
    suffixOf(path, id),
    reply,
    (type) => !scope.persistence?.checkReuse(path, id, type),
  );
  return true;
}
