/**
 * The step of an event from outside is tentative until its state has been serialized. If it throws,
 * or its state cannot be stored, it is undone and the event is rejected, while the actor keeps running.
 *
 * A backlog is serialized once. If that fails, its steps are undone and repeated one by one, which
 * nobody can observe because their effects still wait. What cannot be undone, such as aborting a
 * promise, waits until its step is final. Anything else that happens to the actor ends the backlog.
 */
import type { EventObject } from 'xstate';
import { CHILD, childPartOf, type Addressed } from '../child-path.ts';
import type { Cell, Delivery } from '../delivery/cell.ts';
import { isCommand } from '../delivery/commands.ts';
import { rejectionCause } from '../exit-reason.ts';
import { childPathOf } from '../xstate/child-machines.ts';
import { internals, isMachine, isOwn } from '../xstate/shape.ts';
import type { AwaitedEvent } from './acknowledgements.ts';
import type { StepMarks } from './commit.ts';
import type { DurableActor } from './durable-actor.ts';
import { Shadow, reverse } from './shadow.ts';

/** The undo keeps the data of each step in memory, so a backlog ends after this many values. */
const VALUES_MAX = 2_000_000;

export interface OutsideStep {
  readonly cell: Cell;
  readonly input: Delivery;
  /** A step may change its event in place, and a repeated step must get it as it was. */
  readonly sent: Shadow;
  readonly marks: StepMarks;
  readonly undoLog: (() => void)[];
  /** Set unless nobody waits for the event, or it was refused before the machine got it. */
  awaited: AwaitedEvent | undefined;
  failure: { readonly error: unknown; readonly childPath?: string | undefined } | undefined;
  /** Set if the step must be neither repeated nor left tentative. */
  isLast: boolean;
  /** With periodic durability, work stops at once. After an undo, only a restart brings it back. */
  hasStoppedWork?: boolean;
}

export class OutsideSteps {
  /** The step that is running. */
  open: OutsideStep | undefined = undefined;
  readonly #actor: DurableActor;
  readonly #steps: OutsideStep[] = [];
  readonly #whenFinal: (() => void)[] = [];
  #isRepeating = false;
  #takeBacks = 0;
  #values = 0;

  constructor(actor: DurableActor) {
    this.#actor = actor;
  }

  /** Called before every step. A start has no input. */
  begin(cell: Cell, input: Delivery | undefined): void {
    if (input === undefined || !this.#isOutside(cell.top, input)) this.finalize();
    else {
      const marks = this.#actor.commit.stepMarks;
      const sent = new Shadow(false);
      sent.add(input.event);
      this.open = {
        cell,
        input,
        sent,
        marks,
        undoLog: [],
        awaited: undefined,
        failure: undefined,
        isLast: false,
      };
    }
  }

  /** The steps of a thread happen elsewhere. */
  #isOutside(top: Cell, { source, event }: Delivery): boolean {
    const { life } = this.#actor;
    if (top !== life.cell || !life.storesSteps || top.owner?.threadProxy) return false;
    return !isCommand(event) && !isOwn(source, top.actor);
  }

  /** Called after every step. */
  end(): void {
    const { commit, data, life, defersEffects } = this.#actor;
    const step = this.open;
    const { added, size } = data.endStep(step?.undoLog);
    if (step === undefined) return;

    this.open = undefined;
    this.#steps.push(step);
    if (step.failure) {
      this.#undo(1);
      return this.#reject(step, step.failure);
    }

    // The first undo is that of the snapshot.
    const hasOtherChanges = step.undoLog.length > 1;
    if (added?.hasBulk) this.#values += size;
    step.isLast ||= this.#isRepeating || commit.isUnwritable || added?.isDoubtful === true;
    // A callback could get the event of the next step, which must then not be repeated.
    step.isLast ||= (hasOtherChanges && life.hasCallbacks) || this.#values > VALUES_MAX;
    if (step.isLast) return commit.seal();

    // A state and a few short values can always be stored, and effects that have run must not be repeated.
    const isSafe =
      !hasOtherChanges && !added?.hasBulk && isMachine(internals(step.cell.actor).logic);
    if ((isSafe && this.#steps.length === 1) || !defersEffects) this.sealed();
  }

  /** Runs `task` once the running step can no longer be undone. */
  whenFinal(task: () => void): void {
    if (this.open === undefined) return task();
    this.#whenFinal.push(task);
    this.open.undoLog.push(() => this.#whenFinal.pop());
  }

  /** Like `whenFinal`, for a task that must come before the next step. */
  afterStep(task: () => void): void {
    if (this.open) this.open.isLast = true;
    this.whenFinal(task);
  }

  /** Ends the backlog. Call this before something happens to the actor between its steps. */
  finalize(): void {
    if (this.#steps.length > 0 && this.open === undefined) this.#actor.commit.seal();
  }

  /** Called when the state has been serialized. */
  sealed(): void {
    if (this.#steps.length === 0) return;
    // Setting the length is slower, and would free the array's room.
    while (this.#steps.pop());
    this.#values = 0;
    if (this.#whenFinal.length > 0) for (const task of this.#whenFinal.splice(0)) task();
  }

  /** Called if the state cannot be stored. Returns false if no outside event can be the cause. */
  takeBack(error: unknown): boolean {
    const last = this.#steps.at(-1);
    if (last === undefined) return false;
    const { commit, life } = this.#actor;
    // A step that has ended the backlog is the likely cause, and then no other needs repeating.
    const steps = this.#undo(last.isLast ? 1 : this.#steps.length);
    const takeBacks = ++this.#takeBacks;
    // If the actor's own work cannot be stored, it crashes, and its next incarnation gets the events.
    commit.seal();

    if (steps.length === 1 && takeBacks === this.#takeBacks && !life.writeError)
      this.#reject(last, { error });
    else if (!this.#actor.defersEffects) this.#reject(last, { error });
    else {
      this.#isRepeating = true;
      this.#repeat(steps);
      this.#isRepeating = false;
    }
    return true;
  }

  #undo(count: number): OutsideStep[] {
    const { commit, life } = this.#actor;
    const steps = this.#steps.splice(-count);
    for (const { undoLog, sent } of steps.toReversed()) {
      for (const undo of undoLog.toReversed()) undo();
      sent.changes()?.forEach(reverse);
    }
    commit.truncateSteps((steps[0] as OutsideStep).marks);
    life.failedChildren.length = 0;
    return steps;
  }

  #repeat(steps: readonly OutsideStep[]): void {
    const { acknowledgements, host } = this.#actor.persistence;
    const { top } = (steps[0] as OutsideStep).cell;
    const inputs = steps.map(({ cell, input, awaited }) => {
      if (awaited) acknowledgements.add(input.event, awaited);
      // A repeated step creates new child machines.
      const path = cell.parent && childPathOf(cell);
      if (path) (input.event as Addressed)[CHILD] = childPartOf(path);
      return [path ? top : cell, input] as const;
    });
    host.run(top, () => top.host.deliverAgain(inputs));
  }

  #reject({ cell, input, awaited, hasStoppedWork }: OutsideStep, failure: Failure): void {
    const { path, persistence } = this.#actor;
    persistence.host.reportRejection({ cell, event: input.event, ...failure }, !!awaited);
    awaited?.reject(rejectionCause(path, failure.error));
    if (hasStoppedWork) persistence.host.fail(cell.top, failure.error);
  }
}

type Failure = NonNullable<OutsideStep['failure']>;

export interface Rejection extends Failure {
  readonly cell: Cell;
  readonly event: EventObject;
}
