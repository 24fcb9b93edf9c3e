/**
 * Adds the work of keyed actors to the next commit. A step's record, the messages that it consumed
 * and those that it sent always go into the same batch.
 */
import type { EventObject } from 'xstate';
import type { CodedError } from '../../machines/kernel/coded-error.ts';
import type { Asked } from '../delivery/asks.ts';
import type { Journal, JournalLetter, JournalWrite } from '../durable/journal.ts';
import { storedLabel } from '../durable/state-label.ts';
import type { OwnerScope } from './commits.ts';
import { UNSTORED, type DirectRequest } from './direct-request.ts';
import { clusterError } from './errors.ts';
import { wakeTimeOf } from './expiry.ts';
import type { Kind } from './kind.ts';
import { throttled } from './loop.ts';
import { FINISHED, type Target } from './admin/operations-store.ts';
import { MESSAGE_CHARS_MAX, messageTooLarge } from './send-queue.ts';
import type { LoadedActor } from './loaded-actor.ts';
import {
  hasInvalidKey,
  invalidKeyLetter,
  logDeadLetter,
  parseEvent,
  receiptAddressOf,
  storedText,
  type ReceiptTarget,
} from './messages.ts';
import { versionOlder, type Slots } from './slots.ts';
import { indexEntryOf, wakeStateOf } from './records.ts';
import { isSameState } from './same-state.ts';
import { REPLY_SLOT, REFUSAL_SUFFIX, type Changes, type StoredMessage } from './store.ts';

const RECORD_CHARS_WARNED = 64 * 1024;

export interface WriterHost {
  readonly slots: Pick<Slots, 'stampVersion'>;
  actorAt(path: string): LoadedActor | undefined;
  /** Returns undefined for a path whose messages are not stored. */
  slotAt(path: string): number | undefined;
  /** Whether the tree neither has nor declares this path. */
  isUnknown(path: string): boolean;
}

export class RecordWriter {
  /** The request that is being applied without being stored. */
  request: DirectRequest | undefined;
  /** The steps of this turn whose senders wait for a receipt, by the `seq` of their message. */
  readonly receipts = new Map<
    string,
    { readonly to: ReceiptTarget; readonly isHandled: boolean }
  >();
  readonly #scope: OwnerScope;
  readonly #host: WriterHost;
  readonly #reportLarge: (kind: Kind, path: string) => void;

  constructor(scope: OwnerScope, host: WriterHost) {
    this.#scope = scope;
    this.#host = host;
    this.#reportLarge = throttled(scope, recordLarge);
  }

  /** The journal for the owner's `Persistence`. An event's ID is the `seq` of its message. */
  journal(): Journal {
    return {
      load: (path) => {
        const record = this.#host.actorAt(path)?.record;
        return record === undefined ? undefined : { record, ids: [], isSound: true };
      },
      // oxlint-disable-next-line typescript/no-misused-promises -- `Persistence` awaits it; the public type stays `void`.
      commit: (writes) => {
        for (const write of writes) this.write(write);
        return this.#scope.commits.settled;
      },
      carries: (path) =>
        this.#host.slotAt(path) !== undefined ||
        this.#host.isUnknown(path) ||
        hasInvalidKey(this.#scope.kinds, path),
      quarantine: (path, code) => {
        const actor = this.#host.actorAt(path) as LoadedActor;
        // Fail the start instead, so that the messages wait for a process that can read the record.
        if (code === 'MESH_ERR_JOURNAL_SNAPSHOT_NEWER') throw versionOlder(actor.pool.kind, '');
        this.quarantine(path, actor.record ?? '', code);
        actor.record = undefined;
      },
      // A child that leaves its supervisor keeps its row.
      forget: () => {},
      restore: () => false,
      quarantined: () => [],
      close: () => {},
    };
  }

  /** Returns the batch that contains the write. */
  write(
    { path, record, ids, letters: messages = [] }: JournalWrite,
    actor = this.#host.actorAt(path) as LoadedActor,
  ): Changes {
    const { slot } = actor;
    const { kind } = actor.pool;
    // Cleanup may have deleted the row of a finished actor.
    const isSame =
      actor.expiresAtMs === null &&
      typeof record === 'string' &&
      typeof actor.record === 'string' &&
      !actor.wakeState.isFinished &&
      isSameState(actor.record, record, actor.wakeState.wakeAtMs !== null);
    const chars = isSame ? 0 : (record?.length ?? 0);
    if (chars > RECORD_CHARS_WARNED) this.#reportLarge(kind, path);
    const before =
      actor.state ?? (actor.record === undefined ? undefined : indexEntryOf(actor.record).state);
    const state = (actor.state =
      actor.child?.durable?.labelOf(record) ?? indexEntryOf(record).state);
    if (!isSame) {
      actor.record = record;
      actor.wakeState = wakeStateOf(kind, record);
    }
    const wakeAtMs = (actor.wakeAtMs = wakeTimeOf(kind, actor.wakeState, this.#scope.clock));
    const expires = actor.wakeState.isFinished && kind.keepFinishedMs < Infinity;
    const expiresAtMs = expires ? this.#scope.clock.now() + kind.keepFinishedMs : null;

    const changes = this.#consume(
      ids,
      messages.reduce((sum, one) => sum + one.event.length, chars),
    );
    const wasUnchanged = changes.actors.get(path)?.isUnchanged ?? true;
    if (wasUnchanged && !isSame) actor.rev++;
    changes.actors.set(path, {
      path,
      slot,
      record: actor.record ?? null,
      rev: actor.rev,
      wakeAtMs,
      expiresAtMs,
      isUnchanged: wasUnchanged && isSame,
    });
    if (state !== before || expiresAtMs !== actor.expiresAtMs) {
      const sinceMs = this.#scope.clock.now();
      changes.states.set(path, { path, state: storedLabel(state), sinceMs, expiresAtMs });
    }
    actor.expiresAtMs = expiresAtMs;
    if (this.receipts.size > 0)
      for (const { to, isHandled } of ids.flatMap((id) => this.receipts.get(id) ?? [])) {
        const event = JSON.stringify({ type: 'mesh.receipt', isHandled, rev: actor.rev });
        if (typeof to === 'string') changes.messages.push({ slot: REPLY_SLOT, path: to, event });
        else changes.receipts.push({ path, id: to.id, outcome: event });
      }
    for (const message of messages) this.#send(changes, message);
    this.#host.slots.stampVersion(changes, slot, kind);
    return changes;
  }

  #send(changes: Changes, { path, event }: JournalLetter): void {
    const { kinds, tree, report } = this.#scope;
    const slot = this.#host.slotAt(path);

    if (slot === undefined) {
      const letter = invalidKeyLetter(path, event);
      const isInvalid = hasInvalidKey(kinds, path);
      changes.dead.push(isInvalid ? letter : { ...letter, reason: 'No actor has this path.' });
      // Only the first warning about a path is logged, and this one has the reason.
      if (isInvalid) logDeadLetter(tree, letter);
      tree.addDeadLetter(path, parseEvent({ event }, tree) ?? { type: '?' }, 'not_found');
    } else if (event.length > MESSAGE_CHARS_MAX) {
      const error = messageTooLarge(path, event);
      changes.dead.push({ path, event, reason: error.message });
      report(error);
    } else changes.messages.push({ slot, path, event });
  }

  deadLetter(message: StoredMessage, reason: string): void {
    const { seq, path, event } = message;
    const changes = this.#consume([seq], event.length);
    changes.dead.push({ path, event, reason: storedText(reason) });
    const parsed: Asked<EventObject> = parseEvent(message, this.#scope.tree) ?? { type: '?' };
    this.#scope.tree.addDeadLetter(path, parsed, 'unhandled');
    const to = receiptAddressOf(message, this.#scope.tree) ?? parsed.replyTo;
    if (typeof to !== 'string') return;
    const address = to + REFUSAL_SUFFIX;
    const refusal = JSON.stringify({ type: 'mesh.refused', isFinished: reason === FINISHED });
    if (this.#host.slotAt(address) === REPLY_SLOT)
      changes.messages.push({ slot: REPLY_SLOT, path: address, event: refusal });
  }

  quarantine(path: string, record: string, code: string): void {
    this.#scope.commits.next(record.length).quarantined.push({ path, record, code });
  }

  suspend({ path, slot }: Target, code: string, reason: string): void {
    this.#scope.commits.next(0).suspensions.push({ path, slot, code, reason: storedText(reason) });
  }

  /** Returns the batch for a step that consumes these messages. */
  #consume(seqs: readonly (number | string)[], chars: number): Changes {
    if (Number(seqs[0]) === UNSTORED) return this.#scope.commits.next(chars, this.request);
    const changes = this.#scope.commits.next(chars);
    for (const seq of seqs) changes.consumed.push(Number(seq));
    return changes;
  }
}

const recordLarge = (_: Kind, path: string): CodedError =>
  clusterError(
    'MESH_ERR_CLUSTER_RECORD_LARGE',
    `The record of ${path} is larger than ${RECORD_CHARS_WARNED} characters.`,
    { details: { path } },
  );
