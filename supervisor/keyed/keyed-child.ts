import type { AnyActor, Observer, Snapshot } from 'xstate';
import { childPartOf } from '../child-path.ts';
import type { Cell } from '../delivery/cell.ts';
import { machineText } from '../durable/xstate-durable.ts';
import { ChildMachineRef } from '../xstate/child-machine-ref.ts';
import { childSnapshotAt, machinesTo } from '../xstate/child-machines.ts';
import type { Refs } from '../xstate/tree-actor.ts';
import {
  UnreadSnapshot,
  selectOnceRead,
  type Equality,
  type KeyedActor,
  type Selector,
} from './keyed-actor.ts';

type Next = (snapshot: Snapshot<unknown>) => void;

/** What `tree.actor` returns for a child machine of a keyed actor. It follows the actor's commits. */
export class KeyedChild extends ChildMachineRef {
  readonly #actor: KeyedActor;
  readonly #refs: Refs;

  constructor(path: string, actor: AnyActor, refs: Refs) {
    super(path, actor, refs);
    this.#actor = actor as unknown as KeyedActor;
    this.#refs = refs;
  }

  override getSnapshot(): Snapshot<unknown> {
    return this.#actor.known ? super.getSnapshot() : this.#actor.getSnapshot();
  }

  override select(selector: Selector, equality?: Equality): unknown {
    return selectOnceRead(this.#refs, this, selector, equality);
  }

  override subscribe(to: Observer<Snapshot<unknown>> | Next, _?: unknown, complete?: () => void) {
    const observer = typeof to === 'function' ? { next: to, complete } : to;
    const { exitListeners } = this.#refs.port.root().scope.host;
    const listeners = exitListeners.get(this.id) ?? new Set();
    let last: Snapshot<unknown> = this.#actor.known
      ? this.getSnapshot()
      : new UnreadSnapshot(this.id);
    let lastText: string | undefined;
    let final: Snapshot<unknown> | undefined;

    // A parent usually removes a finished child before the commit, so no record has that snapshot.
    const onExit = ({ actor, durability }: Cell): void => {
      const snapshot = actor?.getSnapshot() as Snapshot<unknown>;
      final = snapshot.status === 'done' ? snapshot : undefined;
      durability?.undo.add(() => (final = undefined));
    };
    const forget = (): void => {
      if (listeners.delete(onExit) && listeners.size === 0) exitListeners.delete(this.id);
    };
    exitListeners.set(this.id, listeners.add(onExit));

    const next = (whole: Snapshot<unknown>): unknown => {
      const machine = machinesTo(whole, childPartOf(this.id)).at(-1);
      const text = machine && machineText(machine, this.id);
      const isNews = machine ? text !== lastText : last.status === 'active' && (lastText ?? final);
      lastText = text;
      if (!isNews) return undefined;

      last =
        childSnapshotAt(this.id, whole) ??
        final ??
        ({ ...last, status: 'stopped' } as Snapshot<unknown>);
      if (last.status !== 'active') final = undefined;
      this.remember(last);
      return observer.next?.(last);
    };
    const own = this.#actor.subscribe({ next, complete: () => (forget(), observer.complete?.()) });
    return { unsubscribe: () => (forget(), own.unsubscribe()) };
  }
}
