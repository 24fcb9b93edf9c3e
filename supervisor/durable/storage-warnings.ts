/** Warns about values that storage changes, and about calls that do less than they seem to. */
import type { Clock } from '../../machines/kernel/clock.ts';
import { LimitedWarnings } from '../delivery/warnings.ts';
import type { Logger } from '../ports.ts';
import { REPLY_BUILDERS } from '../reply.ts';
import { isMachine, perform, type CustomAction } from '../xstate/shape.ts';
import type { DurableActor } from './durable-actor.ts';
import { familyOf } from './releases/chart.ts';
import { LOST_CLASS, type LossPolicy } from './stored-errors.ts';
import { isPlainObject } from './verbatim.ts';

/** The maximum number of subjects that a tree warns about, once each. */
const SUBJECTS_MAX = 100;
/** The maximum number of lost parts that one warning names. */
const PARTS_MAX = 12;

export class StorageWarnings {
  readonly #logger: Logger | undefined;
  readonly #reusedIds: LimitedWarnings;
  readonly #subjects = new Set<string>();
  readonly #checkedMachines = new WeakSet<object>();

  constructor(logger: Logger | undefined, clock: Clock) {
    this.#logger = logger;
    this.#reusedIds = new LimitedWarnings(logger, clock);
  }

  once(subject: string, message: string): void {
    if (this.#subjects.has(subject) || this.#subjects.size >= SUBJECTS_MAX) return;
    this.#subjects.add(subject);
    this.#logger?.({ level: 'warn', message });
  }

  /** The policy for the values of the actor at `path`. Its warnings name fields, and never values. */
  policyFor(path: string, classes?: LossPolicy['classes']): LossPolicy {
    const onLoss = (kind: string, lost: readonly string[], isListable = true): void => {
      const more = lost.length > PARTS_MAX ? ` and ${lost.length - PARTS_MAX} more` : '';
      const hint =
        isListable && lost.includes(LOST_CLASS)
          ? ' To restore a class without #private members, list it in `resume.errors`, with every other error class that the actor keeps.'
          : '';
      this.once(
        `loss ${kind}`,
        `A stored ${kind} of ${path} loses ${lost.slice(0, PARTS_MAX).join(', ')}${more}. Keep what the machine needs as plain data.${hint}`,
      );
    };
    return { classes, onLoss };
  }

  /** The policy for the messages that the actor at `path` sends. */
  messagePolicyFor(path: string): LossPolicy {
    return { ...this.policyFor(path), ignoresClasses: true };
  }

  /** A record has one version, so a migration that waits for a child's version never runs. */
  childVersions(logic: unknown): void {
    if (!isMachine(logic) || this.#checkedMachines.has(logic)) return;
    this.#checkedMachines.add(logic);

    for (const { id, version } of familyOf(logic).slice(1))
      if (version !== undefined)
        this.once(
          `version ${id}`,
          `The \`version\` of the child machine ${id} is ignored. To run \`migrate\`, raise the version of ${logic.id}.`,
        );
  }

  newFields(path: string, problems: readonly string[]): void {
    for (const problem of problems)
      this.once(problem, `Check ${path}, ${problem}. To set such fields, use \`migrate\`.`);
  }

  reusedId(path: string, id: string, type: string): void {
    this.#reusedIds.warn(
      `${type} ${path} ${id}`,
      () =>
        `The event ${type} for ${path} was discarded as a duplicate, but its id ${JSON.stringify(id)} belongs to an event of another type. Give each event its own id.`,
    );
  }
}

/** Comparing contexts makes a step about a third slower, so an action that changes none is trusted after a while. */
const RUNS_CHECKED = 100;
/** With a large context, an action is trusted sooner: after this many keys and values. */
const DETAILS_CHECKED = 200_000;
/** The limit per process, for programs that generate the names of their actions. */
const ACTIONS_MAX = 10_000;
/** Deeper nesting is treated as a cycle. */
const DEPTH_MAX = 200;

interface CheckBudget {
  /** Infinite for an action that has changed a context. */
  detailsLeft: number;
}

const TRUSTED: CheckBudget = { detailsLeft: 0 };
const byFunction = new WeakMap<object, CheckBudget>();
/** `enqueueActions` can create new functions in every step, but their source stays the same. */
const bySource = new Map<string, CheckBudget>();

function budgetOf({ exec, type }: CustomAction): CheckBudget {
  if (exec === undefined) return TRUSTED;
  const known = byFunction.get(exec);
  if (known) return known;

  const source = `${type} ${exec.toString()}`;
  if (!bySource.has(source) && bySource.size < ACTIONS_MAX && !REPLY_BUILDERS.has(exec))
    bySource.set(source, { detailsLeft: DETAILS_CHECKED });
  const budget = bySource.get(source) ?? TRUSTED;
  byFunction.set(exec, budget);
  return budget;
}

/** Runs an action after its commit, and tells the actor if the action changes the context in place. */
export function performChecked(actor: DurableActor, action: CustomAction): void {
  const budget = budgetOf(action);
  if (budget.detailsLeft <= 0) return perform(action);
  if (budget.detailsLeft === Infinity && actor.isChangedInPlace) return perform(action);

  const { context } = action.info as { context: unknown };
  const hasParts = actor.splitter !== undefined;
  const before = detailsOf(context, hasParts);
  perform(action);
  const after = detailsOf(context, hasParts);
  budget.detailsLeft -= Math.max(before.length, DETAILS_CHECKED / RUNS_CHECKED);
  if (after.length === before.length && after.every((detail, at) => Object.is(detail, before[at])))
    return;

  budget.detailsLeft = Infinity;
  actor.isChangedInPlace = true;
  actor.lossPolicy.onLoss?.(`${actor.tag.machine} context`, [
    `some of the changes that the action "${action.type}" makes without \`assign\`, because it runs after the commit`,
  ]);
}

/** Lists the keys and values at any depth. Actor refs and the frozen items of parts are not searched. */
function detailsOf(context: unknown, hasParts: boolean): unknown[] {
  const details: unknown[] = [];
  const visit = (value: unknown, depth: number): void => {
    details.push(value);
    if (typeof value !== 'object' || value === null || (hasParts && Object.isFrozen(value))) return;
    if (depth > DEPTH_MAX) throw new RangeError('The context is nested too deeply.');

    if (Array.isArray(value) || value instanceof Set)
      for (const item of value) visit(item, depth + 1);
    else if (isPlainObject(value) || Object.getPrototypeOf(value) === null)
      for (const key in value) {
        details.push(key);
        visit((value as Record<string, unknown>)[key], depth + 1);
      }
    else if (value instanceof Map)
      for (const entry of value) for (const side of entry) visit(side, depth + 1);
    else if (value instanceof Date) details.push(value.getTime());
    // This marks the end of the collection.
    details.push(value);
  };

  try {
    visit(context, 0);
  } catch {
    // The context cannot be stored, which the next step reports.
  }
  return details;
}
