/** Warns about errors that storage changes, and about secrets that it keeps. */
import type { Cell } from '../delivery/cell.ts';
import type { Logger } from '../ports.ts';
import { snapshotOf } from '../xstate/internals.ts';
import { LOST_CLASS, type LossPolicy } from './stored-errors.ts';
import { secretFieldIn } from './suspect-values.ts';

/** The maximum number of subjects that a tree warns about, once each. */
const SUBJECTS_MAX = 100;
/** The maximum number of lost parts that one warning names. */
const PARTS_MAX = 12;

export class StorageWarnings {
  readonly #logger: Logger | undefined;
  readonly #subjects = new Set<string>();

  constructor(logger: Logger | undefined) {
    this.#logger = logger;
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

  /** A child machine's snapshot has no `input`, and its stored `origin` omits credentials. */
  childInput(machine: string, { path, actor }: Cell): void {
    this.storedInput(machine, path, (snapshotOf(actor) as { input?: unknown }).input);
  }

  /** Warns once for each `owner` and field, however many of its children have that field. */
  storedInput(owner: string, path: string, input: unknown): void {
    const field = secretFieldIn(input);
    if (field !== undefined)
      this.once(
        `secret ${owner} ${field}`,
        `The \`input\` of ${path} is stored unencrypted, including its field ${JSON.stringify(field)}. Read a secret inside the promise that needs it, or from a closure.`,
      );
  }

  newFields(path: string, problems: readonly string[]): void {
    for (const problem of problems)
      this.once(
        problem,
        `Check ${path}, ${problem}. To change the stored actors, use \`migrate\`.`,
      );
  }
}
