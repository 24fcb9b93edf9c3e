/**
 * Keeps the data in a stored actor's contexts its own, although XState lets code share it and change
 * it in place. New data is copied after each transition. What a step changes in place is found with a
 * shadow, so that the step can be undone, and the effects of earlier steps do not see the change.
 */
import type { Cell } from '../delivery/cell.ts';
import { setSnapshot, snapshotOf } from '../xstate/internals.ts';
import { Copier } from '../xstate/own-context.ts';
import { internals } from '../xstate/shape.ts';
import type { DurableActor } from './durable-actor.ts';
import { journalError } from './errors.ts';
import { Shadow, reverse, type Change } from './shadow.ts';

/** Each step gets a shadow of its own up to this size. Above it, a backlog must not cost its length times the size. */
const SMALL_VALUES = 200;
/** A shadow keeps the data of all its steps in memory, so it ends at this size. */
const VALUES_MAX = 2_000_000;

/** A large shadow is used again until replaced data has made it this many times its first size. */
const GROWTH_MAX = 8;

interface StepChanges {
  readonly step: number;
  readonly changes: readonly Change[];
}

type WithContext = { status: string; context?: unknown };

export class OwnData {
  /** Counts the steps. */
  step = 0;
  /** Set if the current step has added a value that may not be storable. */
  isDoubtful = false;
  /** See `Copier.hasBulk`. */
  hasBulk = false;
  readonly #actor: DurableActor;
  #shadow: Shadow | undefined = undefined;
  #shadowStep = 0;
  /** The last shadow, if it is large and still true. It is weak, so that an idle actor's data is not in memory twice. */
  #spare: WeakRef<Shadow> | undefined = undefined;
  /** The changes that a waiting effect must not see, oldest first. */
  #hidden: StepChanges[] = [];
  /** While effects run, the number of `#hidden` that they see. */
  #shown = 0;
  #actions: { readonly shadow: Shadow; readonly cell: Cell; types: Set<string> } | undefined =
    undefined;

  constructor(actor: DurableActor) {
    this.#actor = actor;
  }

  get isLarge(): boolean {
    return this.#shadow !== undefined && this.#shadow.size > VALUES_MAX;
  }

  beginStep(): void {
    this.step++;
    this.isDoubtful = this.hasBulk = false;
  }

  #note({ isDoubtful, hasBulk }: Copier): void {
    this.isDoubtful ||= isDoubtful;
    this.hasBulk ||= hasBulk;
  }

  #newShadow(): Shadow {
    const spare = this.#hidden.length === 0 ? this.#spare?.deref() : undefined;
    return spare ?? new Shadow(this.#actor.serializer.splitter !== undefined);
  }

  /** Returns what has changed in place, if anything has. */
  #changesIn(shadow: Shadow): Change[] | undefined {
    const changes = shadow.changes();
    const { size, firstSize } = shadow;
    if (changes || size <= SMALL_VALUES || size > Math.min(GROWTH_MAX * firstSize, VALUES_MAX))
      this.#spare = undefined;
    else if (this.#spare?.deref() !== shadow) this.#spare = new WeakRef(shadow);
    return changes;
  }

  /** Called for a machine that starts with a context which does not come straight from its record. */
  copyAll({ actor }: Cell): void {
    const snapshot = snapshotOf(actor) as WithContext | undefined;
    if (snapshot?.status !== 'active' || !snapshot.context) return;
    const copier = new Copier(this.#shadow);
    const context = copier.copy(snapshot.context);
    this.#note(copier);
    // Actors may share their initial snapshot.
    setSnapshot(internals(actor), { ...snapshot, context } as never);
  }

  /** Called before a machine handles an event. Returns its context. */
  beforeEvent({ actor }: Cell): unknown {
    const { context } = snapshotOf(actor) as WithContext;
    if (context === undefined) return undefined;
    if (this.#shadow === undefined) {
      this.#shadow = this.#newShadow();
      this.#shadowStep = this.step;
    }
    this.#shadow.add(context);
    return context;
  }

  afterEvent({ actor }: Cell, before: unknown): void {
    const snapshot = snapshotOf(actor) as WithContext;
    if (snapshot.context === before || snapshot.status !== 'active') return;
    const copier = new Copier(this.#shadow);
    // The step's actions keep the original, in which they can find the objects of their event.
    const context = copier.copyContext(snapshot, before);
    if (context !== snapshot.context) Reflect.set(snapshot, 'context', context);
    this.#note(copier);
  }

  /** Whether the shadow must end with the current step. Steps that can be repeated may share one. */
  isDue(canRepeat: boolean): boolean {
    if (this.#shadow === undefined) return false;
    const { commit, persistence, tag } = this.#actor;
    if (this.#shadow.size <= SMALL_VALUES || (!canRepeat && commit.hasWaitingEffects)) return true;
    return persistence.changingInPlace.has(tag.machine);
  }

  /**
   * Ends the shadow. Returns the undo for what has changed in place, if anything has. It is `isShared`
   * if the changes may belong to several steps.
   */
  endShadow(): { readonly undo: () => void; readonly isShared: boolean } | undefined {
    const shadow = this.#shadow;
    const changes = shadow && this.#changesIn(shadow);
    this.#shadow = undefined;
    if (changes === undefined) return undefined;

    const copier = new Copier(shadow);
    for (const { container, contents } of changes) copier.copyItems(container, contents);
    this.#note(copier);

    const entry = { step: this.step, changes };
    if (this.#actor.commit.hasWaitingEffects) this.#hidden.push(entry);
    const undo = (): void => {
      if (this.#hidden.at(-1) === entry) this.#hidden.pop();
      this.#spare = undefined;
      changes.forEach(reverse);
    };
    return { undo, isShared: this.#shadowStep !== this.step };
  }

  get hasShadow(): boolean {
    return this.#shadow !== undefined;
  }

  get hasHiddenChanges(): boolean {
    return this.#hidden.length > 0 || this.hasShadow;
  }

  /** Takes back the changes of all steps that have waiting effects. */
  beforeEffects(): void {
    for (const { changes } of this.#hidden.toReversed()) changes.forEach(reverse);
    this.#shown = 0;
  }

  /** Makes the data what it was at the end of a step. */
  showStep(last: number): void {
    for (let next; (next = this.#hidden[this.#shown]) && next.step <= last; this.#shown++) {
      this.#checkActions();
      next.changes.forEach(reverse);
    }
  }

  afterEffects(): void {
    const passed = this.#shown;
    this.#checkActions();
    if (this.#hidden.length === 0) return;
    this.showStep(Infinity);
    this.#spare = undefined;
    this.#hidden = this.#actor.commit.hasWaitingEffects ? this.#hidden.slice(passed) : [];
  }

  /** The contexts are compared once for all the actions of a commit. */
  beforeAction(cell: Cell, type: string, context: unknown): void {
    const actions = (this.#actions ??= { shadow: this.#newShadow(), cell, types: new Set() });
    actions.types.add(type);
    actions.shadow.add(context);
  }

  /** An action runs after the commit, so its change would be lost or stored by chance. */
  #checkActions(): void {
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
