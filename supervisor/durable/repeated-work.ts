/**
 * The steps from `mesh.stop` on are not stored, so a restored actor repeats a promise or a timer that
 * finished during the shutdown. The record therefore lists the messages that this work has sent, and
 * the restored actor leaves those out. They cannot simply be left to it, because some only a stopping
 * actor sends, and some actors are never restored.
 */
import { isPromiseLogic } from '../calls/call-policy.ts';
import type { Cell } from '../delivery/cell.ts';
import { descendantsOf } from '../xstate/child-machines.ts';
import { internals } from '../xstate/shape.ts';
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
  /** The latest step, if it belongs to a chain, and the work that was pending before it. */
  #step:
    | { readonly chain: Chain; readonly name: string; readonly before: Map<Work, string> }
    | undefined;
  /** The record from before `mesh.stop`, and whether its lists have grown since the last write. */
  #shutdown: { readonly text: string; readonly sent: object; isChanged: boolean } | undefined;

  constructor(top: Cell, deadlines: Deadlines, sent: DurableRecord['sent'] = {}) {
    this.#top = top;
    this.#deadlines = deadlines;
    for (const [work, key] of this.#pending())
      if (Array.isArray(sent[key])) this.#chains.set(work, { position: 0, skipped: sent[key] });
  }

  /** Returns each pending promise and timer, with a key that a restore does not change. */
  #pending(): Map<Work, string> {
    const nameOf = ({ path }: Cell): string => path.slice(this.#top.path.length);
    const pending = new Map<Work, string>();
    for (const cell of descendantsOf(this.#top))
      if (isPromiseLogic(internals(cell.actor).logic) || hasCall(cell))
        pending.set(cell, nameOf(cell));
    for (const [cell, deadline] of this.#deadlines.all())
      pending.set(deadline, `${nameOf(cell)} ${deadline.event.type}@${deadline.dueAtMs}`);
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

  beginStep(cause: Work): void {
    this.#endStep();
    const chain = this.#chains.get(cause);
    if (!chain) return;

    const before = this.#pending();
    this.#step = { chain, name: before.get(cause)?.replace(/@[\d.]+$/, '') ?? '', before };
  }

  #endStep(): void {
    if (!this.#step) return;
    const { chain, before } = this.#step;
    this.#step = undefined;

    const next = { ...chain, position: chain.position + 1 };
    if (!next.noted && next.skipped.every(([position]) => position < next.position)) return;
    for (const work of this.#pending().keys()) if (!before.has(work)) this.#chains.set(work, next);
  }

  /** Whether an earlier incarnation has sent this message of the running step. Each entry counts once. */
  takeSent(path: string, type: string): boolean {
    if (!this.#step) return false;
    const { chain, name } = this.#step;
    const at = chain.skipped.findIndex(
      ([position, message]) => position === chain.position && message === `${name} ${path} ${type}`,
    );
    return at >= 0 && chain.skipped.splice(at, 1).length > 0;
  }

  /** Whether a restored actor will repeat the running step. */
  get isNoting(): boolean {
    return this.#step?.chain.noted !== undefined;
  }

  /** Lists a message of the running step in the record. Returns the function that undoes this. */
  note(path: string, type: string, unstoredAt: Cell | undefined): () => void {
    if (unstoredAt) this.#recipients.add(unstoredAt);
    const { chain, name } = this.#step ?? {};
    chain?.noted?.push([chain.position, `${name} ${path} ${type}`]);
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
    this.#endStep();
    const lists = [...this.#pending()].flatMap(([work, key]) => {
      const { position: first = 0, skipped = [] } = this.#chains.get(work) ?? {};
      const left = skipped.filter(([position]) => position >= first);
      const list = left.map(([position, message]): SentMessage => [position - first, message]);
      return list.length > 0 ? [[key, list] as const] : [];
    });
    return lists.length > 0 ? Object.fromEntries(lists) : undefined;
  }
}
