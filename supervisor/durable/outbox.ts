/**
 * Delivers messages between the durable actors of one journal. A message is written in the commit
 * of the step that sends it, and deleted in the commit of the step that handles it. So it is in the
 * journal exactly while it is unapplied, and any messages found at start-up are redelivered in
 * order.
 */
import type { AnyActor, AnyActorRef, EventObject } from 'xstate';
import { CodedError, codeOf } from '../../machines/kernel/coded-error.ts';
import type { TimerId } from '../../machines/kernel/clock.ts';
import type { Child } from '../child.ts';
import { isSupervisorSpec, resumeOf, type AnyChildSpec } from '../child-spec.ts';
import type { Cell } from '../delivery/cell.ts';
import type { DeadLetterReason } from '../delivery/dead-letters.ts';
import { sendToChild } from '../delivery/mail.ts';
import type { Supervisor } from '../supervisor.ts';
import { pathOfRef } from '../xstate/xstate-durable.ts';
import type { HeldEffect } from './durable-actor.ts';
import { RECORD_CHARS_MAX } from './journal.ts';
import type { Ledger } from './ledger.ts';
import { plainJsonOf } from './plain-json.ts';

/**
 * The maximum number of messages waiting for one child that is not running or has a bounded
 * mailbox.
 */
const WAITING_MAX = 100_000;
/** The delay before resending a message that the keyed actors' store did not accept. */
const RETRY_MS = 1000;
/** The maximum number of event types to warn about, once each. */
const WARNINGS_MAX = 100;

/** Keyed actors commit separately, so their messages are deduplicated by ID. */
export type SendKeyed = (
  path: string,
  event: EventObject,
  options: { id: string },
) => Promise<unknown>;

interface MailNote {
  readonly to: string;
  readonly event: EventObject;
  /** The wall-clock send time. Older releases did not write it. */
  readonly atMs?: number;
  /** The sender's trace context. */
  readonly trace?: string;
  /**
   * The event fields that hold a ref to a child of the tree, such as `sender: self`, and that
   * child's path.
   */
  readonly refs?: Readonly<Record<string, string>>;
}

interface Letter {
  readonly id: string;
  readonly to: string;
  readonly event: EventObject;
  readonly atMs: number;
  readonly trace: string | undefined;
  readonly source?: AnyActorRef | undefined;
  /** Whether the message is in a mailbox, or handled but not yet committed. */
  isSent: boolean;
}

/**
 * `later`: a durable child that does not exist right now. `nobody`: a durable pool has no such
 * member.
 */
type Receiver = Child | 'keyed' | 'later' | 'nobody' | undefined;

export class Outbox {
  readonly #ledger: Ledger;
  readonly #root: Supervisor;
  readonly #sendKeyed: SendKeyed;
  /** Committed but unapplied messages, by recipient, oldest first. */
  readonly #waiting = new Map<string, Set<Letter>>();
  readonly #warned = new Set<string>();
  /** Message IDs have the form `NUMBER-RUN` and are never reused. */
  #number = 0;
  #run: string | undefined;
  #retry: TimerId;

  constructor(ledger: Ledger, root: Supervisor, sendKeyed: SendKeyed) {
    this.#ledger = ledger;
    this.#root = root;
    this.#sendKeyed = sendKeyed;
    const system = root.scope.host.system as AnyActor['system'];
    for (const id of ledger.notes('mail')) {
      this.#number = Math.max(this.#number, Number.parseInt(id) || 0);
      const note = ledger.readNote('mail', id) as MailNote | undefined;
      if (!note) continue;
      const { to, event, atMs = 0, refs = {}, trace } = note;
      for (const [field, path] of Object.entries(refs))
        Object.assign(event, { [field]: system.get(path) });
      this.#waitingFor(to).add({ id, to, event, atMs, trace, isSent: false });
    }
  }

  /**
   * Returns the write for the sender's commit and the effect to run afterwards. Returns undefined
   * if the event must be sent as a plain effect.
   */
  letter(cell: Cell, to: string, event: EventObject, trace?: string): HeldEffect | undefined {
    if (!this.#receiverAt(to)) return undefined;
    const atMs = this.#ledger.clock.now();
    const stamp = trace === undefined ? { atMs } : { atMs, trace };
    const record =
      plainJsonOf({ to, event, ...stamp }) ??
      plainJsonOf({ ...withRefsAsPaths(cell, to, event), ...stamp });
    if (record === undefined || record.length > RECORD_CHARS_MAX) {
      this.#warn(cell, to, event);
      return undefined;
    }
    const id = `${++this.#number}-${(this.#run ??= this.#root.scope.random.hex(8))}`;
    // An event from the actor to itself would also be saved in its record, and so arrive twice.
    const source = cell.top.path === to ? undefined : cell.actor;
    return {
      cell,
      write: { path: this.#ledger.notePath('mail', id), record, ids: [] },
      run: () => this.#committed({ id, to, event, atMs, trace, source, isSent: false }),
    };
  }

  #warn({ path }: Cell, to: string, { type }: EventObject): void {
    if (this.#warned.has(type) || this.#warned.size >= WARNINGS_MAX) return;
    this.#warned.add(type);
    this.#root.scope.logger?.({
      level: 'warn',
      message: `The event ${type} from ${path} to ${to} is not plain data, or is too large for the journal. It is delivered, but a crash can lose it.`,
    });
  }

  #committed(letter: Letter): void {
    const receiver = this.#receiverAt(letter.to);
    const { size } = this.#waitingFor(letter.to).add(letter);
    const isUnbounded = typeof receiver === 'object' && receiver.cell && !receiver.mailbox;
    if (size > WAITING_MAX && !isUnbounded) this.#giveUp(letter, 'mailbox_full');
    else this.#send(letter, receiver);
  }

  #waitingFor(path: string): Set<Letter> {
    let letters = this.#waiting.get(path);
    if (!letters) this.#waiting.set(path, (letters = new Set()));
    return letters;
  }

  /** Sends the waiting messages once the child at `path` has started or has exited permanently. */
  deliver(path: string): void {
    const letters = this.#waiting.get(path);
    if (!letters) return;
    const receiver = this.#receiverAt(path);
    for (const letter of letters) if (!letter.isSent) this.#send(letter, receiver);
  }

  deliverAll(): void {
    for (const path of this.#waiting.keys()) this.deliver(path);
  }

  #send(letter: Letter, receiver: Receiver): void {
    const { tracer } = this.#ledger;
    if (tracer) tracer.within(letter.trace, () => this.#route(letter, receiver));
    else this.#route(letter, receiver);
  }

  #route(letter: Letter, receiver: Receiver): void {
    if (receiver === 'later') return;
    if (receiver === 'keyed') void this.#sendToKeyed(letter);
    else if (receiver === 'nobody' || !receiver) this.#giveUp(letter, 'not_found');
    else if (receiver.member?.isFinished) this.#giveUp(letter, 'not_running');
    else this.#sendToChild(letter, receiver);
  }

  #sendToChild(letter: Letter, child: Child): void {
    const { cell, status, mailbox } = child;
    if (!cell || cell.exit || status === 'stopping' || (status === 'starting' && mailbox?.isStash))
      return;
    child.durable?.fireOverdue(letter.atMs);
    // Copy the event, because it is tracked by object identity.
    const event = { ...letter.event };
    const again = (): void => void (letter.isSent = false);
    letter.isSent = true;
    this.#ledger.acknowledgements.add(event, {
      path: letter.to,
      id: undefined,
      deadlineMs: Infinity,
      letter: { note: this.#ledger.notePath('mail', letter.id), again },
      resolve: () => this.#remove(letter),
      reject: (error) => {
        const reason = refusalOf(error);
        if (reason === 'dropped') this.#delete(letter);
        else if (reason) again();
        else this.#giveUp(letter, 'unhandled');
      },
    });
    // A full mailbox may drop the message if its spec says so. It cannot refuse it, because the
    // sender has already committed.
    if (mailbox && mailbox.overflow !== 'refuse') sendToChild(child, event, letter.source);
    else cell.post(letter.source, event);
  }

  async #sendToKeyed(letter: Letter): Promise<void> {
    const root = this.#root;
    if (root.status === 'starting' || root.isEnding || this.#retry !== undefined) return;
    letter.isSent = true;
    try {
      await this.#sendKeyed(letter.to, letter.event, { id: `mail-${letter.id}` });
      this.#delete(letter);
    } catch (error) {
      letter.isSent = false;
      if (root.isEnding) return;
      if (error instanceof CodedError && (error.retryable || refusalOf(error) === 'too_many'))
        this.#retry ??= root.scope.clock.setTimeout(() => {
          this.#retry = undefined;
          this.deliverAll();
        }, RETRY_MS);
      else {
        this.#ledger.host.stray(letter.to, error);
        this.#giveUp(letter, 'unhandled');
      }
    }
  }

  #giveUp(letter: Letter, reason: DeadLetterReason): void {
    const { scope } = this.#root;
    this.#delete(letter);
    scope.asks.lost(letter.event);
    scope.letter(letter.to, letter.event, reason);
  }

  #delete(letter: Letter): void {
    this.#remove(letter);
    this.#ledger.writeNote('mail', letter.id, undefined);
  }

  #remove(letter: Letter): void {
    const letters = this.#waiting.get(letter.to);
    letters?.delete(letter);
    if (letters?.size === 0) this.#waiting.delete(letter.to);
  }

  /**
   * Resolves the path through running supervisors, and through the specs of those that are not
   * running.
   */
  #receiverAt(path: string): Receiver {
    let supervisor: Supervisor | undefined = this.#root;
    let spec: AnyChildSpec | undefined = supervisor.spec;
    let child: Child | undefined;
    let above = supervisor.path;
    let isMissing = false;
    if (!path.startsWith(`${above}/`)) return undefined;
    for (const id of path.slice(above.length + 1).split('/')) {
      if (!spec || !isSupervisorSpec(spec)) return undefined;
      if (spec.keyed) return 'keyed';
      child = supervisor?.table.get(id);
      if (child) spec = child.spec;
      else if (!isMissing && this.#ledger.roster?.has(above, id)) return 'later';
      else if (spec.strategy === 'simple_one_for_one') {
        spec = spec.children?.[0];
        isMissing = true;
      } else if (supervisor && !supervisor.isEnding) return undefined;
      else spec = spec.children?.find((one) => one.id === id);
      supervisor = child?.nested;
      above = `${above}/${id}`;
    }
    if (!spec || isSupervisorSpec(spec) || !resumeOf(spec) || spec.placement === 'thread')
      return undefined;
    return child ?? (isMissing ? 'nobody' : 'later');
  }

  close(): void {
    if (this.#retry !== undefined) this.#root.scope.clock.clearTimeout(this.#retry);
  }
}

const refusalOf = (error: unknown): unknown =>
  codeOf(error) === 'MESH_ERR_JOURNAL_EVENT_REFUSED'
    ? (error as CodedError).details?.['reason']
    : undefined;

function withRefsAsPaths(sender: Cell, to: string, event: EventObject): MailNote {
  const rest: EventObject & Record<string, unknown> = { ...event };
  const refs: Record<string, string> = {};
  for (const field in rest) {
    const path = pathOfRef(rest[field], sender.host);
    if (path === undefined) continue;
    refs[field] = path;
    rest[field] = undefined;
  }
  return { to, event: rest, refs };
}
