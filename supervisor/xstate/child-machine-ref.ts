import type { AnyActor, EventObject, Observer, Snapshot } from 'xstate';
import { childPartOf } from '../child-path.ts';
import { childSnapshotAt, machinesTo } from './child-machines.ts';
import { PathRef } from './shape.ts';
import { ABSENT, type Refs } from './tree-actor.ts';

type Next = (snapshot: Snapshot<unknown>) => void;

/** What `tree.actor` returns for a child machine. It follows whichever machine is at the path. */
export class ChildMachineRef extends PathRef {
  readonly #actor: AnyActor;
  readonly #refs: Refs;
  #last = ABSENT;

  constructor(path: string, actor: AnyActor, refs: Refs) {
    super(path, refs.port.root().scope.host);
    this.#actor = actor;
    this.#refs = refs;
  }

  override send = (event: EventObject): void => {
    const { port } = this.#refs;
    port.tree.send(this.id, event);
    port.root().scope.queue.flush();
  };

  getSnapshot(): Snapshot<unknown> {
    const snapshot = childSnapshotAt(this.id, this.#actor.getSnapshot());
    if (snapshot) this.#last = snapshot;
    else if (this.#last.status === 'active') this.#last = { ...this.#last, status: 'stopped' };
    return this.#last;
  }

  /** Sets what `getSnapshot` returns once the machine is gone. */
  protected remember(snapshot: Snapshot<unknown>): void {
    this.#last = snapshot;
  }

  /** `error` and `complete` are called when the whole actor ends. */
  subscribe(to: Observer<Snapshot<unknown>> | Next, error?: () => void, complete?: () => void) {
    const observer = typeof to === 'function' ? { next: to, error, complete } : to;
    const followed = new Map<unknown, { unsubscribe(): void }>();
    let shown: Snapshot<unknown> | undefined;

    // A parent has no new snapshot when its child takes a step, so each level needs a subscription.
    const follow = (machines = machinesTo(this.#actor.getSnapshot(), childPartOf(this.id))) => {
      for (const [machine, subscription] of followed)
        if (!machines.includes(machine as never) && followed.delete(machine))
          subscription.unsubscribe();
      for (const machine of machines as (AnyActor | undefined)[])
        if (machine && !followed.has(machine))
          followed.set(machine, machine.subscribe({ next, error: () => {} }));
      return machines.at(-1)?._snapshot;
    };
    const next = this.#refs.guardListener((): unknown => {
      const snapshot = follow();
      if (!snapshot || snapshot === shown || snapshot.status === 'error') return undefined;
      return observer.next?.((this.#last = shown = snapshot));
    });

    follow();
    const own = this.#actor.subscribe({
      next,
      error: (cause) => observer.error?.(cause),
      complete: () => observer.complete?.(),
    });
    return { unsubscribe: () => (follow([]), own.unsubscribe()) };
  }

  on(type: string, listener: (emitted: EventObject) => void) {
    return { unsubscribe: this.#refs.port.tree.on(this.id, type, listener) };
  }

  select(selector: never, equality?: never): unknown {
    return this.#refs.select(this, selector, equality);
  }
}
