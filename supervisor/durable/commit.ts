/**
 * What a durable actor has done that is not yet on disk. Its changes pass through these stages, and
 * later turns can begin the next commit while one is sealed or being written:
 *
 * - clean: nothing has changed.
 * - dirty: turns have changed the live state, and added their outputs to the open batch.
 * - sealed: the state is serialized, so a crash no longer affects the batch.
 * - writing: the journal has the batch. Its receipts and effects are released once that succeeds.
 */
import { CodedError } from '../../machines/kernel/coded-error.ts';
import { codedCause } from '../exit-reason.ts';
import { invariants } from '../invariants.ts';
import { eventRefused, type AwaitedEvent } from './acknowledgements.ts';
import type { DurableActor } from './durable-actor.ts';
import type { DeferredEffect } from './effects.ts';
import { EVENT_IDS_MAX, deletionOf, type JournalLetter } from './journal.ts';
import { outcomeEntry, outcomeIn, type Outcome } from './outcomes.ts';
import type { LoggedWrite } from './step-log.ts';
import { typeHashOf } from './type-hash.ts';

/** One actor's share of a commit. */
export interface Batch {
  receipts: { readonly awaited: AwaitedEvent; readonly isDuplicate: boolean }[];
  effects: DeferredEffect[];
  ids: string[];
  messages: JournalLetter[];
  log?: string[];
  /** Undefined if the record is unchanged. */
  record: string | null | undefined;
}

/** What has happened since the state was last sealed. */
class Dirty {
  turns = 0;
  isChanged = false;
  hasOutsideEvent = false;
  hasResult = false;
  /** The error from serializing a message. The sending step fails as if its state were unwritable. */
  unwritable: unknown = undefined;
  outcomes: [id: string, outcome: Outcome][] | undefined = undefined;
}

/** The sizes of the open batch when a turn began. */
export interface Marks {
  readonly effects: number;
  readonly messages: number;
  readonly outcomes: number;
}

/** The same for a step, which has a receipt and log entries once its first turn has ended. */
export interface StepMarks extends Marks {
  readonly receipts: number;
  readonly ids: number;
  readonly log: number;
  readonly unwritable: unknown;
}

export class PendingCommit {
  /** The most recently applied event IDs, oldest first. */
  ids = new Set<string>();
  /** The hash of the event type for each of `ids`. */
  typeHashes: Map<string, number> | undefined = undefined;
  open = emptyBatch();
  /** Set if the journal has refused the actor's last step, so that the step's effects never run. */
  isDiscarded = false;
  readonly #actor: DurableActor;
  #dirty: Dirty | undefined = undefined;
  /** Undefined while nothing is sealed, which saves an allocation for each commit. */
  #sealed: Batch | undefined = undefined;
  /** The newest batch with effects that the journal is writing, until those effects have run. */
  #writing: Batch | undefined = undefined;
  /** Set if one of several turns left an unwritable state. Sealing after each turn shows which one. */
  #sealsEachTurn = false;

  constructor(actor: DurableActor) {
    this.#actor = actor;
  }

  markDirty(): Dirty {
    return (this.#dirty ??= new Dirty());
  }

  /** Whether an effect waits for a commit that has yet to begin. */
  get hasUnwrittenEffects(): boolean {
    return this.open.effects.length + (this.#sealed?.effects.length ?? 0) > 0;
  }

  /** Whether an effect waits outside the open batch. */
  get hasEarlierEffects(): boolean {
    return this.#writing !== undefined || (this.#sealed?.effects.length ?? 0) > 0;
  }

  get hasWaitingEffects(): boolean {
    return this.open.effects.length > 0 || this.hasEarlierEffects;
  }

  get marks(): Marks {
    const { effects, messages } = this.open;
    const outcomes = this.#dirty?.outcomes?.length ?? 0;
    return { effects: effects.length, messages: messages.length, outcomes };
  }

  /** Drops what a turn that crashes has added. */
  truncate({ effects, messages, outcomes }: Marks): void {
    this.open.effects.splice(effects);
    this.open.messages.splice(messages);
    this.#dirty?.outcomes?.splice(outcomes);
  }

  get stepMarks(): StepMarks {
    const { effects, messages, receipts, ids, log } = this.open;
    return {
      effects: effects.length,
      messages: messages.length,
      outcomes: this.#dirty?.outcomes?.length ?? 0,
      receipts: receipts.length,
      ids: ids.length,
      log: log?.length ?? 0,
      unwritable: this.#dirty?.unwritable,
    };
  }

  truncateSteps(marks: StepMarks): void {
    this.truncate(marks);
    this.open.receipts.splice(marks.receipts);
    for (const id of this.open.ids.splice(marks.ids)) this.ids.delete(id);
    this.open.log?.splice(marks.log);
    if (this.#dirty) this.#dirty.unwritable = marks.unwritable;
  }

  get isUnwritable(): boolean {
    return this.#dirty?.unwritable !== undefined;
  }

  /** Drops everything since the last seal. */
  discardOpen(): void {
    this.open = emptyBatch();
    this.#dirty = undefined;
  }

  addTurn(isAwaited: boolean): void {
    this.markDirty().turns++;
    const { steps } = this.#actor;
    if (this.#sealsEachTurn && steps.open) steps.open.isLast = true;
    else if (this.#sealsEachTurn) this.seal();
    this.#actor.persistence.markChanged(this.#actor, isAwaited);
  }

  addToLog(entries: string[]): void {
    if (entries.length === 0 || !this.#actor.life.storesSteps) return;
    this.open.log = joined(this.open.log ?? [], entries);
    this.markDirty().isChanged = true;
  }

  addReceipt(awaited: AwaitedEvent, isDuplicate: boolean): void {
    this.open.receipts = joined(this.open.receipts, [{ awaited, isDuplicate }]);
  }

  /** A keyed actor keeps no IDs, and a lookup would hash the text for nothing. */
  hasId(id: string): boolean {
    return this.ids.size > 0 && this.ids.has(id);
  }

  addId(id: string, type?: string): void {
    this.open.ids = joined(this.open.ids, [id]);
    // A keyed actor's ID is the number of a stored message, which is never delivered twice.
    if (this.#actor.persistence.isKeyed) return;
    this.ids.add(id);
    if (type !== undefined) (this.typeHashes ??= new Map()).set(id, typeHashOf(type));
    if (this.ids.size <= EVENT_IDS_MAX) return;

    const oldest = this.ids.values().next().value ?? '';
    this.ids.delete(oldest);
    this.typeHashes?.delete(oldest);
  }

  typeHashesOf(ids: readonly string[]): number[] | undefined {
    const { typeHashes } = this;
    return typeHashes && ids.map((id) => typeHashes.get(id) ?? 0);
  }

  /** Saves the outcome of an event, unless the event has one or is not applied. */
  addOutcome(id: string, outcome: Outcome): void {
    if (!this.#actor.life.storesSteps || outcomeIn(this.ids, id) !== undefined) return;
    this.#actor.steps.finalize();
    (this.markDirty().outcomes ??= []).push([id, outcome]);
    this.#actor.changed();
  }

  /** Serializes the current state. */
  seal(): void {
    const { steps, serializer } = this.#actor;
    const dirty = this.#dirty;
    let record: Batch['record'];
    try {
      if (dirty?.unwritable) throw dirty.unwritable;
      if (dirty?.isChanged) record = serializer.record();
    } catch (error) {
      if (steps.takeBack(error)) this.seal();
      else this.#refuse(dirty as Dirty, this.#takeOpen() ?? emptyBatch(), error);
      return;
    }

    const open = this.#takeOpen();
    if (open && this.#sealed) append(this.#sealed, open);
    else this.#sealed ??= open;
    if (record !== undefined) this.#sealedBatch().record = record;
    if (record !== undefined && dirty?.hasResult) this.#actor.refusals = 0;
    steps.sealed();
  }

  #takeOpen(): Batch | undefined {
    const outcomes = this.#dirty?.outcomes;
    this.#dirty = undefined;
    if (outcomes) this.#sealOutcomes(outcomes);

    // An empty batch stays open, because replacing it is a large part of starting an actor.
    const open = isEmpty(this.open) ? undefined : this.open;
    if (open) this.open = emptyBatch();
    return open;
  }

  #sealedBatch(): Batch {
    return (this.#sealed ??= emptyBatch());
  }

  /** Only the first outcome of each event counts. */
  #sealOutcomes(outcomes: NonNullable<Dirty['outcomes']>): void {
    for (const [id, outcome] of new Map(outcomes.toReversed())) {
      if (!this.ids.has(id)) continue;
      const typeHash = this.typeHashes?.get(id) ?? 0;
      this.addId(outcomeEntry(id, outcome, typeHash, this.#actor.messagePolicy));
    }
  }

  #refuse({ turns, hasOutsideEvent, hasResult }: Dirty, open: Batch, error: unknown): void {
    const { life } = this.#actor;
    if (hasResult || (turns > 0 && !hasOutsideEvent)) life.source = 'unstorable';
    else if (hasOutsideEvent) life.source ??= 'action';

    this.#sealsEachTurn = turns > 1;
    this.#sealedBatch().receipts.push(...this.#fail(open, error, turns > 1));
  }

  /** Lets `edit` change the newest record. An older one would undo steps whose effects have already run. */
  editRecord(edit: (text: string) => string): void {
    const { record: text = this.#actor.life.stored } = this.#sealed ?? {};
    if (!text) return;
    this.#sealedBatch().record = edit(text);
    this.#actor.persistence.markChanged(this.#actor, true);
  }

  /** Seals the changes, and adds their writes: the record, the messages sent and the messages handled. */
  beginWrite(writes: LoggedWrite[]): Batch {
    const { path, life, serializer, turns } = this.#actor;
    invariants.check(!turns.isOpen, 'A commit begins within a turn.', path);
    this.seal();
    const batch = this.#takeSealed();
    const { record, ids, messages: letters, effects, receipts, log } = batch;
    if (receipts.length > 0 && !life.writeError) this.#sealsEachTurn = false;
    if (effects.length > 0) this.#writing = batch;

    if (record !== undefined) {
      if (life.isResumed) life.stored = record;
      const typeHashes = this.typeHashesOf(ids);
      const write = typeHashes ? { path, record, ids, typeHashes } : { path, record, ids };
      const split = serializer.serializedAs(record)?.split;
      if (log || split) writes.push({ ...write, letters, log, split });
      else writes.push(letters.length > 0 ? { ...write, letters } : write);
    }
    for (const { write } of effects) if (write) writes.push(write);
    for (const { awaited } of receipts)
      if (awaited.storedMessage) writes.push(deletionOf(awaited.storedMessage.note));
    return batch;
  }

  #takeSealed(): Batch {
    const batch = this.#sealedBatch();
    this.#sealed = undefined;
    return batch;
  }

  /** Runs the effects of a batch that is on disk. */
  release(batch: Batch): void {
    if (batch.effects.length === 0) return;
    const { effects, path, steps, data } = this.#actor;
    const isTaken = batch !== this.open && batch !== this.#sealed;
    invariants.check(isTaken, 'Effects run before their commit.', path);
    steps.finalize();
    if (data.hasHiddenChanges) this.seal();
    if (!this.isDiscarded) effects.runAll(batch.effects.splice(0));
    if (this.#writing === batch) this.#writing = undefined;
    effects.afterBatch();
  }

  /** Discards a batch that could not be written, and notifies its waiters. */
  abandon(batch: Batch, error: unknown): void {
    if (this.#writing === batch) this.#writing = undefined;
    this.#actor.steps.finalize();
    // Later changes depend on the batch, so they are discarded too.
    append(batch, this.#takeSealed());
    append(batch, this.open);
    this.discardOpen();
    this.#actor.life.stored = undefined;
    for (const { awaited } of this.#fail(batch, error, true))
      awaited.resolve({ isDuplicate: true });
  }

  /** Crashes the actor. Returns the receipts that remain valid: those for IDs applied before this batch. */
  #fail({ receipts, ids }: Batch, error: unknown, keepsMessages: boolean): Batch['receipts'] {
    const { path, life, persistence } = this.#actor;
    for (const id of ids) this.ids.delete(id);
    const coded = error instanceof CodedError ? error : codedCause(path, error);
    life.writeError = coded;

    const valid: Batch['receipts'] = [];
    for (const { awaited, isDuplicate } of receipts)
      if (isDuplicate && this.ids.has(awaited.id ?? '')) valid.push({ awaited, isDuplicate });
      else if (awaited.storedMessage && keepsMessages) awaited.storedMessage.requeue();
      // The message stays in the store.
      else if (persistence.isKeyed && keepsMessages)
        awaited.reject(eventRefused(path, 'unhandled'));
      else awaited.reject(coded);

    const { cell } = life;
    if (cell && !cell.exit && life.storesSteps) persistence.host.fail(cell, coded);
    else persistence.host.reportStrayError(path, coded);
    return valid;
  }
}

const emptyBatch = (): Batch => ({
  receipts: [],
  effects: [],
  ids: [],
  messages: [],
  record: undefined,
});

const isEmpty = ({ receipts, effects, ids, messages, log }: Batch): boolean =>
  !log && receipts.length + effects.length + ids.length + messages.length === 0;

/** Moves the contents of `later` to `batch`. `later` must not be used afterwards. */
function append(batch: Batch, later: Batch): void {
  batch.receipts = joined(batch.receipts, later.receipts);
  batch.effects = joined(batch.effects, later.effects);
  batch.ids = joined(batch.ids, later.ids);
  batch.messages = joined(batch.messages, later.messages);
  if (later.log) batch.log = joined(batch.log ?? [], later.log);
}

/** Most lists get one item, for which `push` would reserve room for seventeen. */
function joined<Item>(items: Item[], later: Item[]): Item[] {
  if (items.length === 0) return later;
  for (const item of later) items.push(item);
  return items;
}
