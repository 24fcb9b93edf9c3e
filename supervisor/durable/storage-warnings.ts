/** Warns about values that storage changes, and about calls that do less than they seem to. */
import type { Clock } from '../../machines/kernel/clock.ts';
import type { Cell } from '../delivery/cell.ts';
import { LimitedWarnings } from '../delivery/warnings.ts';
import type { Logger } from '../ports.ts';
import { snapshotOf } from '../xstate/internals.ts';
import { isMachine, perform, type CustomAction } from '../xstate/shape.ts';
import type { DurableActor } from './durable-actor.ts';
import { familyOf } from './releases/chart.ts';
import { LOST_CLASS, type LossPolicy } from './stored-errors.ts';
import { secretFieldIn } from './suspect-values.ts';
import { isPlainObject } from './verbatim.ts';

/** The maximum number of subjects that a tree warns about, once each. */
const SUBJECTS_MAX = 100;
/** The maximum number of lost parts that one warning names. */
const PARTS_MAX = 12;

export class StorageWarnings {
  /** Set in a test tree, to warn also of the losses that are harmless in most programs. */
  isStrict = false;
  /** Set in a test tree, and called whenever an actor's state has been serialized. */
  onStored: ((machine: string, cell: Cell) => void) | undefined;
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
    return { ...this.eventPolicyFor(path), ignoresClasses: true };
  }

  /** The policy for the messages that are stored for the actor at `path`. */
  eventPolicyFor(path: string, classes?: LossPolicy['classes']): LossPolicy {
    const policy = this.policyFor(path, classes);
    if (!this.isStrict) return policy;

    const onOmitted = (key: string): void =>
      this.once(
        'omitted',
        `A stored message of ${path} omits the property ${JSON.stringify(key)}, because it is \`undefined\`. To clear a field with a message, send \`null\`.`,
      );
    return { ...policy, onOmitted };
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

  reusedId(path: string, id: string, type: string): void {
    this.#reusedIds.warn(
      `${type} ${path} ${id}`,
      () =>
        `The event ${type} for ${path} was discarded as a duplicate, but its id ${JSON.stringify(id)} belongs to an event of another type. Give each event its own id.`,
    );
  }
}

/** Each action of a backlog has an older context, so beyond this many keys and values, only sizes are compared. */
const OLDER_DETAILS_MAX = 64;
/** Deeper nesting is treated as a cycle. */
const DEPTH_MAX = 200;

/** Detects whether some actions change a context in place. */
export class WatchedContext {
  readonly actions: Set<string>;
  /** The number of keys and values at any depth. */
  #size = 0;
  readonly #actor: DurableActor;
  readonly #context: unknown;
  readonly #detailsMax: number;
  /** The first scan lists the keys and values, and the second compares them. */
  readonly #details: unknown[] = [];
  #isChanged = false;

  constructor(actor: DurableActor, context: unknown, firstAction: string, detailsMax = Infinity) {
    this.#actor = actor;
    this.#context = context;
    this.#detailsMax = detailsMax;
    this.actions = new Set([firstAction]);
    this.#scan();
  }

  /** Returns true, and warns, if the context has changed. */
  checkForChange(): boolean {
    const sizeBefore = this.#size;
    this.#scan();
    if (this.#size === sizeBefore && !this.#isChanged) return false;

    warnOfChange(this.#actor, [...this.actions].join('" or "'));
    return true;
  }

  #scan(): void {
    this.#size = 0;
    try {
      this.#visit(this.#context, 0);
    } catch {
      // The context cannot be stored, which the next step reports.
    }
  }

  #note(detail: unknown): void {
    const at = this.#size++;
    if (at === this.#details.length) this.#details.push(detail);
    else if (detail !== this.#details[at])
      this.#isChanged ||= !Object.is(detail, this.#details[at]);
  }

  #visit(value: unknown, depth: number): void {
    this.#note(value);
    if (typeof value === 'object' && value !== null) this.#visitItems(value, depth + 1);
  }

  /** Actor refs and the frozen items of parts are not searched. */
  #visitItems(value: object, depth: number): void {
    if (this.#actor.serializer.splitter && Object.isFrozen(value)) return;
    if (this.#size + sizeOf(value) > this.#detailsMax) return this.#note(sizeOf(value));
    if (depth > DEPTH_MAX) throw new RangeError('The context is nested too deeply.');

    if (Array.isArray(value)) for (const item of value) this.#visit(item, depth);
    else if (isPlainObject(value) || Object.getPrototypeOf(value) === null)
      for (const key in value) {
        this.#note(key);
        this.#visit((value as Record<string, unknown>)[key], depth);
      }
    else if (value instanceof Set) for (const item of value) this.#visit(item, depth);
    else if (value instanceof Map)
      for (const entry of value) for (const side of entry) this.#visit(side, depth);
    else if (value instanceof Date) this.#note(value.getTime());
    // This marks the end of the collection.
    this.#note(value);
  }
}

type Context = Readonly<Record<string, unknown>>;

/**
 * Runs an action whose own context is an older object, because an `assign` has followed it. The
 * caller watches the `current` context, and so every field that the two share.
 */
export function performOnOlder(actor: DurableActor, action: CustomAction, current: Context): void {
  const { context } = action.info as { context: Context };
  const before = { ...context };
  const replaced: unknown[] = [];
  let keys = 0;
  for (const key in before) {
    keys++;
    if (typeof before[key] === 'object' && before[key] !== current[key]) replaced.push(before[key]);
  }
  const nested =
    replaced.length > 0 && new WatchedContext(actor, replaced, action.type, OLDER_DETAILS_MAX);

  perform(action);

  let isChanged = false;
  for (const key in context) {
    keys--;
    isChanged ||= !Object.is(context[key], before[key]);
  }
  if (isChanged || keys !== 0) warnOfChange(actor, action.type);
  else if (nested) nested.checkForChange();
}

const warnOfChange = (actor: DurableActor, actions: string): void =>
  actor.warn(
    'in place',
    `A stored ${actor.tag.machine} context of ${actor.path} loses some of the changes that the action "${actions}" makes without \`assign\`, because it runs after the commit. Use \`assign\` instead.`,
  );

const sizeOf = (value: object): number =>
  Array.isArray(value)
    ? value.length
    : value instanceof Map || value instanceof Set
      ? value.size
      : 0;
