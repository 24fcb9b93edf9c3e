/**
 * The steps from `mesh.stop` on are not stored, so a restored actor repeats a promise that has outlasted
 * its grace period, or a timer, if that finished during the shutdown. The record therefore lists the
 * messages and actions of this work, and the restored actor leaves those out. They cannot simply be left
 * to it, because some come only from a stopping actor, and some actors are never restored.
 */
import type { Cell } from '../delivery/cell.ts';
import { descendantsOf } from '../xstate/child-machines.ts';
import type { Deadline, Deadlines } from './deadlines.ts';
import type { PersistenceHost } from './persistence.ts';
import { storedJsonOf } from './plain-json.ts';
import type { DurableRecord, SentMessage } from './record.ts';
import { hasCall } from './xstate-durable.ts';

type Work = Cell | Deadline;

/** The work that a step starts continues the chain of the work that caused the step. */
interface Chain {
  /** The number of earlier pieces of work in the chain. */
  readonly position: number;
  /** The messages to leave out. */
  readonly skipped: SentMessage[];
  /** During a shutdown, the record's list for the chain's first piece of work. */
  readonly noted?: SentMessage[];
}

export class RepeatedWork {
  readonly #top: Cell;
  readonly #deadlines: Deadlines;
  readonly #chains = new WeakMap<Work, Chain>();
  /** The actors that have got a listed message that is not stored. */
  readonly #recipients = new Set<Cell>();
  /** The latest step, if it belongs to a chain. `cause` names its work, and whether that has failed. */
  #step: { readonly chain: Chain; readonly cause: string } | undefined;
  /** The record from before `mesh.stop`, and whether its lists have grown since the last write. */
  #shutdown: { readonly text: string; readonly sent: object; isChanged: boolean } | undefined;

  constructor(top: Cell, deadlines: Deadlines, sent: DurableRecord['sent'] = {}) {
    this.#top = top;
    this.#deadlines = deadlines;
    deadlines.onSet = (deadline) => this.started(deadline);
    for (const [work, key] of this.#pending())
      if (Array.isArray(sent[key])) this.#chains.set(work, { position: 0, skipped: sent[key] });
  }

  #nameOf({ path }: Cell): string {
    return path.slice(this.#top.path.length);
  }

  /** Returns each pending promise and timer, with a key that a restore does not change. */
  #pending(): Map<Work, string> {
    const pending = new Map<Work, string>();
    for (const cell of descendantsOf(this.#top).filter(hasCall))
      pending.set(cell, this.#nameOf(cell));
    for (const [cell, deadline] of this.#deadlines.all())
      pending.set(deadline, `${this.#nameOf(cell)} ${deadline.event.type} ${deadline.dueAtMs}`);
    return pending;
  }

  /** `serialize` returns the record that a restore will load. */
  beginShutdown(serialize: () => string | undefined): void {
    const pending = this.#pending();
    const text = pending.size > 0 ? serialize() : undefined;
    if (text === undefined) return;

    const sent: Record<string, SentMessage[]> = { ...this.stored() };
    for (const [work, key] of pending) {
      const noted = (sent[key] ??= []);
      this.#chains.set(work, { position: 0, skipped: [...noted], noted });
    }
    this.#shutdown = { text, sent, isChanged: false };
  }

  /** `cell` is the promise that gets an event, or the machine whose `deadline` has sent one. */
  beginStep(cell: Cell, type: string, deadline?: Deadline): void {
    const chain = this.#chains.get(deadline ?? cell);
    const isWork = chain && (deadline || hasCall(cell));
    this.#step = isWork ? { chain, cause: `${this.#nameOf(cell)} ${type}` } : undefined;
  }

  /** Called for each new child and timer. */
  started(work: Work): void {
    const { chain } = this.#step ?? {};
    if (chain?.noted || chain?.skipped.some(([position]) => position > chain.position))
      this.#chains.set(work, { ...chain, position: chain.position + 1 });
  }

  /**
   * Whether an earlier incarnation has sent this message of the running step. Each entry counts once.
   * The fields of the event are not compared, because they often hold a new result or the time.
   */
  takeSent(path: string, type: string): boolean {
    return this.#take(`${path} ${type}`, (rest) => rest === '') !== undefined;
  }

  /** Removes the first entry of the running step that begins with `start`, and returns its rest. */
  #take(start: string, accepts: (rest: string) => boolean): string | undefined {
    if (!this.#step) return undefined;
    const { chain, cause } = this.#step;
    const prefix = `${cause} ${start}`;
    const at = chain.skipped.findIndex(
      ([position, entry]) =>
        position === chain.position &&
        entry.startsWith(prefix) &&
        accepts(entry.slice(prefix.length)),
    );
    return at < 0 ? undefined : chain.skipped.splice(at, 1)[0]?.[1].slice(prefix.length);
  }

  /** Whether an earlier incarnation has run this action or listener of the running step. Lists it if not. */
  hasRun(cell: Cell, effect: string): boolean {
    if (this.takeSent(this.#nameOf(cell), effect)) return true;
    if (this.isNoting) cell.durability?.undo.add(this.note(this.#nameOf(cell), effect, undefined));
    return false;
  }

  /** Gives a promise of the running step the key that it had in an earlier incarnation, or lists `key`. */
  keyFor(promise: Cell, key: string): string {
    const earlier = this.#take(`${this.#nameOf(promise)} key `, () => true);
    if (!earlier && this.isNoting) this.note(this.#nameOf(promise), `key ${key}`, undefined);
    return earlier ?? key;
  }

  /** Whether a restored actor will repeat the running step. */
  get isNoting(): boolean {
    return this.#step?.chain.noted !== undefined;
  }

  /** Lists a message of the running step in the record. Returns the function that undoes this. */
  note(path: string, type: string, unstoredAt: Cell | undefined): () => void {
    if (unstoredAt) this.#recipients.add(unstoredAt);
    const { chain, cause } = this.#step ?? {};
    chain?.noted?.push([chain.position, `${cause} ${path} ${type}`]);
    if (this.#shutdown) this.#shutdown.isChanged = true;
    return () => chain?.noted?.pop();
  }

  /** Called when the actor exits. Its supervisor may stop a recipient next, and would drop its unread events. */
  finishDeliveries(host: PersistenceHost): void {
    for (const cell of this.#recipients)
      host.run(cell, () => {
        for (let left = cell.size; left > 0 && cell.size > 0 && !cell.exit; left--) cell.turn(1);
      });
  }

  /** During a shutdown, returns the record if it has new messages. */
  takeRecord(): string | undefined {
    if (!this.#shutdown?.isChanged) return undefined;
    this.#shutdown.isChanged = false;
    const { text, sent } = this.#shutdown;
    return storedJsonOf({ ...(JSON.parse(text) as object), sent });
  }

  /** Returns the messages that the pending work has yet to leave out. */
  stored(): DurableRecord['sent'] {
    const lists = [...this.#pending()].flatMap(([work, key]) => {
      const { position: first = 0, skipped = [] } = this.#chains.get(work) ?? {};
      const left = skipped.filter(([position]) => position >= first);
      const list = left.map(([position, message]): SentMessage => [position - first, message]);
      return list.length > 0 ? [[key, list] as const] : [];
    });
    return lists.length > 0 ? Object.fromEntries(lists) : undefined;
  }
}
