/**
 * Keeps the data in a stored actor's contexts its own, although XState lets code share it and change
 * it in place. New data is copied after each transition. What a step changes in place is found with a
 * shadow, so that the step can be undone, and the effects of earlier steps do not see the change.
 */
import type { AnyActorScope } from 'xstate';
import type { Cell } from '../delivery/cell.ts';
import { scopeOf, setSnapshot, snapshotOf } from '../xstate/internals.ts';
import { Copier } from '../xstate/own-context.ts';
import { internals } from '../xstate/shape.ts';
import type { DurableActor } from './durable-actor.ts';
import { journalError } from './errors.ts';
import { Shadow, reverse, type Change } from './shadow.ts';

/** A smaller shadow is rebuilt for each step, which is cheaper than keeping it. */
const KEPT_VALUES_MIN = 200;
/** A shadow is used again until replaced data has made it this many times its first size. */
const GROWTH_MAX = 4;

interface StepChanges {
  readonly step: number;
  readonly changes: readonly Change[];
}

type WithData = { readonly status: string; readonly context?: unknown; readonly input?: unknown };

export class OwnData {
  /** Counts the steps. */
  step = 0;
  /** Copies the new data of the running step, or of the start. */
  #copier: Copier | undefined = undefined;
  readonly #actor: DurableActor;
  #shadow: Shadow | undefined = undefined;
  /** The last shadow, if it is large and nothing had changed. It is weak, so that an idle actor's data is not in memory twice. */
  #spare: WeakRef<Shadow> | undefined = undefined;
  /** The changes that a waiting effect must not see, oldest first. */
  #hidden: StepChanges[] = [];
  /** While effects run, the number of `#hidden` that they see. */
  #shown = 0;
  /** Counts the changes in place that steps have made or undone. */
  #stepChanges = 0;
  #actions: { readonly shadow: Shadow; readonly cell: Cell; types: Set<string> } | undefined =
    undefined;

  constructor(actor: DurableActor) {
    this.#actor = actor;
  }

  has(container: object): boolean {
    return this.#shadow?.has(container) ?? false;
  }

  #newShadow(): Shadow {
    return new Shadow(this.#actor.serializer.splitter !== undefined);
  }

  /** Returns what has changed in place, if anything has. */
  #changesIn(shadow: Shadow): Change[] | undefined {
    const changes = shadow.changes();
    const { size, firstSize } = shadow;
    if (changes || size < KEPT_VALUES_MIN || size > GROWTH_MAX * firstSize) this.#spare = undefined;
    else if (this.#spare?.deref() !== shadow) this.#spare = new WeakRef(shadow);
    return changes;
  }

  /** Ends the start. A context that comes straight from its record needs no copy. */
  started(cells: readonly Cell[]): void {
    if (!this.#actor.life.isAsStored) for (const cell of cells) this.#own(cell, true);
    this.#copier = undefined;
  }

  /** Called before a machine handles an event. */
  beforeEvent(cell: Cell): void {
    const { context } = snapshotOf(cell.actor) as WithData;
    if (context === undefined) return;
    cell.ownContext = context;
    (this.#shadow ??= this.#spare?.deref() ?? this.#newShadow()).add(context);
  }

  /** The step's actions keep the original context, in which they can find the objects of their event. */
  afterEvent(cell: Cell): void {
    this.#own(cell, false);
  }

  #own(cell: Cell, mayShareSnapshot: boolean): void {
    const snapshot = snapshotOf(cell.actor) as WithData | undefined;
    const before = cell.ownContext;
    if (snapshot?.status !== 'active' || snapshot.context === before) return;

    const copier = (this.#copier ??= new Copier(this));
    const context = (cell.ownContext = copier.copyContext(snapshot, before));
    if (context === snapshot.context) return;
    if (mayShareSnapshot) setSnapshot(internals(cell.actor), { ...snapshot, context } as never);
    else Reflect.set(snapshot, 'context', context);
  }

  /** Returns what a machine passes on within its actor, with the same objects as its context has. */
  passedOn<Value>(from: Cell, value: Value): Value {
    const { life, isInTurn, defersEffects } = this.#actor;
    if (!isInTurn || (!life.cell && (life.isAsStored || !defersEffects))) return value;
    if (!life.cell || from.ownContext !== undefined) this.#own(from, false);
    return (this.#copier?.withCopies(value) ?? value) as Value;
  }

  /** Called just before a descendant starts. */
  childStarting(cell: Cell): void {
    const snapshot = snapshotOf(cell.actor) as WithData;
    const input = this.passedOn(cell.parent as Cell, snapshot.input);
    if (input !== snapshot.input) Reflect.set(snapshot, 'input', input);
    const { life, defersEffects } = this.#actor;
    if (!life.cell || snapshot.context === undefined) return;
    if (defersEffects) this.#own(cell, true);
    // Its initial actions run when it starts, and may change its context.
    else (scopeOf(cell.actor) as AnyActorScope).defer(() => this.#own(cell, true));
  }

  /** Returns what the step has added and how many values it has watched, and adds its undo to `undoLog`. */
  endStep(undoLog?: (() => void)[]): {
    readonly added?: Copier | undefined;
    readonly size: number;
  } {
    const shadow = this.#shadow;
    const changes = shadow && this.#changesIn(shadow);
    if (changes) this.#keep(changes, undoLog);

    const added = this.#copier;
    this.#shadow = undefined;
    if (this.#actor.life.cell) this.#copier = undefined;
    this.step++;
    return { added, size: shadow?.size ?? 0 };
  }

  #keep(changes: readonly Change[], undoLog: (() => void)[] | undefined): void {
    const copier = (this.#copier ??= new Copier(this));
    for (const { container, contents } of changes) copier.copyNewItems(container, contents);

    const entry = { step: this.step, changes };
    this.#stepChanges++;
    if (this.#actor.commit.hasWaitingEffects) this.#hidden.push(entry);
    undoLog?.push(() => {
      if (this.#hidden.at(-1) === entry) this.#hidden.pop();
      this.#spare = undefined;
      this.#stepChanges++;
      changes.forEach(reverse);
    });
  }

  get hasHiddenChanges(): boolean {
    return this.#hidden.length > 0;
  }

  /** Takes back the changes of all steps that have waiting effects. */
  beforeEffects(): void {
    for (const { changes } of this.#hidden.toReversed()) changes.forEach(reverse);
    this.#shown = 0;
  }

  /** Makes the data what it was at the end of a step. */
  showStep(last: number): void {
    for (let next; (next = this.#hidden[this.#shown]) && next.step <= last; this.#shown++) {
      this.checkActions();
      next.changes.forEach(reverse);
    }
  }

  afterEffects(): void {
    const passed = this.#shown;
    this.checkActions();
    if (this.#hidden.length === 0) return;
    this.showStep(Infinity);
    this.#spare = undefined;
    this.#hidden = this.#actor.commit.hasWaitingEffects ? this.#hidden.slice(passed) : [];
  }

  /** The contexts are compared once for all of a machine's actions that run in a row. */
  beforeAction(cell: Cell, type: string, context: unknown): void {
    if (this.#actions?.cell !== cell) this.checkActions();
    if (this.#actions === undefined) {
      const spare = this.#spare?.deref();
      // Other code may have changed the data since, for which no action is to blame.
      const shadow = spare && !spare.changes() ? spare : this.#newShadow();
      this.#actions = { shadow, cell, types: new Set() };
    }
    this.#actions.types.add(type);
    this.#actions.shadow.add(context);
  }

  /** Checks the rest of an `async` action, unless a step has meanwhile changed the same data itself. */
  checkWhenSettled(action: Promise<unknown>, cell: Cell, type: string): void {
    const shadow = this.#actions?.shadow;
    const stepChanges = this.#stepChanges;
    if (!shadow || this.hasHiddenChanges) return;
    // A rejection stays unhandled.
    void action.finally(() => {
      if (stepChanges !== this.#stepChanges || !shadow.changes()) return;
      const { effects, persistence } = this.#actor;
      persistence.host.run(cell, () => effects.fail(cell, changedInPlace(cell.path, type)));
    });
  }

  /** An action runs after the commit, so its change would be lost or stored by chance. */
  checkActions(): void {
    const actions = this.#actions;
    const changes = actions && this.#changesIn(actions.shadow);
    this.#actions = undefined;
    if (!actions || !changes) return;

    changes.forEach(reverse);
    const { cell, types } = actions;
    this.#actor.effects.fail(cell, changedInPlace(cell.path, [...types].join('" or "')));
  }
}

export const changedInPlace = (path: string, action: string): Error =>
  journalError(
    'MESH_ERR_JOURNAL_CONTEXT_CHANGED',
    `The action "${action}" of ${path} changes the context without \`assign\`.`,
    { details: { path, action } },
  );
