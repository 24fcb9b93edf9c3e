/** Warns about values that storage changes, and about calls that do less than they seem to. */
import type { Clock } from '../../machines/kernel/clock.ts';
import { LimitedWarnings } from '../delivery/warnings.ts';
import type { Logger } from '../ports.ts';
import { isMachine, perform, type CustomAction } from '../xstate/shape.ts';
import type { DurableActor } from './durable-actor.ts';
import { familyOf } from './releases/chart.ts';
import { LOST_CLASS, type LossPolicy } from './stored-errors.ts';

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

/** The limit per process, because `enqueueActions` can create new functions in every step. */
const ACTIONS_MAX = 1000;
/** Only this many values of a large context are compared, from the top down. */
const VALUES_MAX = 500;

const checked = new WeakSet<object>();
let checks = 0;

/**
 * Warns about an action that changes the context in place. It runs after the commit, which
 * therefore lacks the change. Only an action's first run is checked, to keep steps cheap.
 */
export function performChecked(actor: DurableActor, action: CustomAction): void {
  const { exec, info, type } = action;
  if (checks === ACTIONS_MAX || exec === undefined || checked.has(exec)) return perform(action);
  checked.add(exec);
  checks++;

  const { context } = info as { context: unknown };
  const before = valuesIn(context);
  perform(action);
  if (valuesIn(context).some((value, index) => !Object.is(value, before[index])))
    actor.lossPolicy.onLoss?.(`${actor.tag.machine} context`, [
      `the changes that the action "${type}" makes without \`assign\``,
    ]);
}

/** Lists the values in a context, and the size of each collection. */
function valuesIn(context: unknown): unknown[] {
  const values = [context];
  for (const value of values) {
    if (values.length >= VALUES_MAX) break;
    const items = itemsOf(value);
    if (items) values.push(items.length, ...items.slice(0, VALUES_MAX));
  }
  return values;
}

function itemsOf(value: unknown): readonly unknown[] | undefined {
  if (Array.isArray(value)) return value as unknown[];
  if (value instanceof Map || value instanceof Set) return Array.from<unknown>(value.values());
  // An actor ref changes by itself.
  if (typeof value !== 'object' || value === null || 'getSnapshot' in value) return undefined;
  return Object.values(value) as unknown[];
}
