/**
 * Maps a stored record onto the current machine, or explains why it is incompatible. No actor runs
 * and nothing is written. The old machine is not needed, because a record lists its waits (timers
 * and invocations, whether running or completed). Each old wait is paired with at most one wait of
 * the new states, including in child machines, so that none is started twice or lost.
 */
import type { AnyStateMachine, StateValue } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import type { DurableRecord, SavedDeadline, SavedEvent } from '../record.ts';
import {
  INLINE,
  TIMER_PREFIX,
  configurationOf,
  isBelow,
  isFinished,
  leavesOf,
  leavesState,
  localName,
  logicOf,
  nodeWithId,
  nodesOf,
  waitsIn,
  withAncestors,
  type StateNode,
  type Wait,
} from './chart.ts';
import { conformed } from './context-schema.ts';
import { detailsOf } from './details.ts';
import { isEqual } from './equal-data.ts';
import { INIT, needsEvent } from './eventless.ts';
import { ANY_INPUT, initialContext } from './initial-context.ts';
import {
  initialFields,
  inputFrom,
  withoutActors,
  type Fields,
  type InitialField,
  type Origin,
} from './new-fields.ts';
import { releaseOf } from './release.ts';
import { entryOf, nodeAtStoredPath, renamedOf, type Renamed } from './renamed.ts';
import { copyOfData } from '../../xstate/own-context.ts';
import { isMachine, runsMachine } from '../../xstate/shape.ts';

/**
 * A change, other than a rename, that resuming makes to an actor. A sleeping actor must be woken to
 * apply it.
 */
interface FitChange {
  /** `evaluates`: an active state has an `always`, which may be new, or a call has got its result. */
  readonly type: 'begins' | 'ends' | 'shifts' | 'evaluates';
  /** For example, `timer xstate.after.500.plan.open of plan`. */
  readonly what: string;
}

export interface Fitted {
  readonly record: DurableRecord;
  readonly changes: readonly FitChange[];
  /** Describes what the release leaves undone, such as `entry` actions. The release check refuses these. */
  readonly losses?: readonly string[];
  /** The losses, and the contexts that fail their schema. */
  readonly warnings?: readonly string[];
  /** The snapshot that was fitted: the result of `migrate`, or else the stored one. */
  readonly migrated?: SavedMachine;
  /** The context fields that got their initial values. The empty name stands for a schema's defaults. */
  readonly added?: readonly string[];
  /**
   * The new ID path of each surviving child, keyed by its old IDs joined with `/`. Absent if
   * nothing was fitted.
   */
  readonly addresses?: ReadonlyMap<string, readonly string[]>;
}

interface FitOptions {
  /** The actor's path, which ends with its `self.id`. */
  readonly path?: string;
  /**
   * The record is from an earlier version of this library, and does not show that the machine has
   * changed. No `always` is evaluated, as after a plain restart.
   */
  readonly isUpgrade?: boolean;
  /**
   * Keeps the state even if the change is ambiguous. The waits, children and history that cannot be
   * matched are dropped, and the new waits start.
   */
  readonly isLenient?: boolean;
  /** Whether a context that fails this machine's schema is a misfit. Otherwise it causes a warning. */
  readonly enforcesSchemaOf?: (machine: string) => boolean;
}

type History = Readonly<Record<string, readonly { readonly id: string }[]>>;

/** A machine's snapshot as XState persists it. */
export interface SavedMachine {
  readonly status: string;
  readonly value: StateValue;
  readonly context?: object;
  readonly origin?: Origin;
  readonly historyValue?: History;
  readonly children?: Readonly<Record<string, SavedChild>>;
}

export interface SavedChild {
  readonly src: string;
  readonly snapshot: SavedMachine;
}

interface OldWait {
  readonly kind: Wait['kind'];
  readonly id: string;
  /** See `localName`. */
  readonly local: string;
  /** Whether the ID was generated from a state's ID. */
  readonly isGenerated: boolean;
  /** That state, if the new machine has it. */
  readonly node: StateNode | undefined;
  /** The current name of the wait's logic, if the record contains its child. */
  readonly src: string | undefined;
  readonly isLive: boolean;
}

/** The results collected from all machines in one record. */
interface Result extends FitOptions {
  readonly stored: DurableRecord;
  readonly changes: FitChange[];
  readonly losses: Set<string>;
  readonly warnings: Set<string>;
  readonly added: string[];
  /** The waits that are running or completed. All others start. */
  readonly waits: Set<string>;
  /** The new form of each surviving deadline. */
  readonly deadlines: Map<SavedDeadline, SavedDeadline>;
  readonly mail: SavedEvent[];
  /** The new address of each surviving actor, keyed by its old address. */
  readonly addresses: Map<string, readonly string[]>;
}

/** One machine within a record. */
interface FitTarget {
  readonly machine: AnyStateMachine;
  /** `before` is the stored snapshot, and `saved` is the result of `migrate`. */
  readonly before: SavedMachine;
  readonly saved: SavedMachine;
  /** The machine's old and new ID paths. */
  readonly from: readonly string[];
  readonly to: readonly string[];
  /** The input as this release computes it. It is undefined for a spawned child. */
  readonly input: () => unknown;
}

const CHILD_EVENT = /^(xstate\.(?:done\.actor|error\.actor|snapshot)\.)(.*)/s;
/**
 * A placeholder for `self` and for children when an input or delay is computed without an actor.
 */
const NO_ACTOR = { id: '', getSnapshot: () => ({ context: {} }), system: { get: () => undefined } };

/**
 * `migrated` is the result of `resume.migrate`, or the record's own snapshot. If the record is
 * incompatible, throws an error whose message gives the reason.
 */
export function fit(
  machine: AnyStateMachine,
  stored: DurableRecord,
  migrated: unknown,
  input: () => unknown,
  options: FitOptions = {},
): Fitted {
  const addresses = new Map<string, readonly string[]>();
  const result: Result = {
    ...options,
    stored,
    changes: [],
    losses: new Set(),
    warnings: new Set(),
    added: [],
    waits: new Set(),
    deadlines: new Map(),
    mail: [],
    addresses,
  };

  const before = stored.snapshot as SavedMachine;
  const saved = migrated as SavedMachine;
  const target = { machine, before, saved, from: [], to: [], input };
  const snapshot = new MachineFit(result, target).run();

  // Keep the stored order, which breaks ties between timers that are due at the same time.
  const deadlines = (stored.deadlines ?? []).flatMap((old) => {
    const deadline = result.deadlines.get(old);
    if (!deadline) return [];
    const to = typeof deadline.to === 'string' ? deadline.to : addresses.get(deadline.to.join('/'));
    return to === undefined ? [] : [{ ...deadline, to }];
  });

  const { changes, mail, added } = result;
  const waits = [...result.waits];
  const release = releaseOf(machine) as string;
  const details = detailsOf(machine);
  const record = { ...stored, snapshot, release, details, waits, deadlines, mail };
  const losses = [...result.losses];
  const warnings = [...losses, ...result.warnings];
  return { record, changes, losses, warnings, migrated: saved, added, addresses };
}

class MachineFit {
  readonly #result: Result;
  readonly #target: FitTarget;
  readonly #machine: AnyStateMachine;
  readonly #renamed: Renamed;
  readonly #self: typeof NO_ACTOR;
  /** Keyed by old ID. */
  readonly #children: Map<string, SavedChild>;
  /** Maps old IDs to new ones, or to null for a wait or child that is stopped. */
  readonly #ids: Map<string, string | null>;
  /** New waits, keyed by the ID of the old wait that they continue. */
  readonly #pairs = new Map<string, { readonly old?: OldWait; readonly wait: Wait }>();
  /** The old IDs of the children that the context refers to. */
  readonly #referenced = new Set<string>();
  readonly #deadlines: readonly SavedDeadline[];
  readonly #unread: readonly SavedEvent[];

  constructor(result: Result, target: FitTarget) {
    this.#result = result;
    this.#target = target;
    this.#machine = target.machine;
    this.#renamed = renamedOf(target.machine) ?? {};
    this.#self = { ...NO_ACTOR, id: target.to.at(-1) ?? result.path?.split('/').at(-1) ?? '' };
    this.#children = new Map(Object.entries(target.saved.children ?? {}));
    this.#ids = new Map(Object.entries(this.#renamed.ids ?? {}));
    const { deadlines = [], mail: unread = [] } = result.stored;
    this.#deadlines = deadlines.filter(({ of }) => of.join('/') === target.from.join('/'));
    this.#unread = unread.filter(({ to }) => to.join('/') === target.from.join('/'));
  }

  run(): SavedMachine {
    const { before, saved, to } = this.#target;
    if (saved.value === undefined || (before.context && !saved.context))
      this.#refuse('its snapshot has no `value` or no `context`');

    const isActive = saved.status === 'active';
    const { value, nodes } = this.#states(isActive);
    // A finished machine returns to no state.
    const historyValue = isActive ? this.#history() : {};
    this.#followMigratedChildren();
    const fresh = isActive ? this.#pairWaits(nodes) : [];

    const kept = withRefs(saved.context, (ref) => {
      this.#referenced.add(ref.id);
      return { ...ref, id: this.#idOf(ref.id) };
    });
    const context = this.#conformed({ ...this.#defaults(), ...(kept as object) });
    this.#noteEntries(nodes);

    for (const wait of fresh) this.#begin(wait, context);
    this.#moveDeadlines();
    this.#moveUnread();

    const eventless = isActive && nodes.find(({ always }) => always?.length);
    if (eventless && !this.#result.isUpgrade) {
      const shown = withRefs(context, () => NO_ACTOR);
      if (!needsEvent(this.#machine, value, shown)) this.#result.mail.push({ to, event: INIT });
      this.#note('evaluates', `always in ${eventless.id}`);
    }
    return { ...saved, value, context, historyValue, children: this.#fitChildren(context) };
  }

  #refuse(reason: string): never {
    throw new Error(`machine ${this.#machine.id}: ${reason}`);
  }

  /** Refuses the record, unless the fit is lenient. */
  #ambiguous(reason: string): void {
    if (!this.#result.isLenient) this.#refuse(reason);
  }

  #note(type: FitChange['type'], what: string): void {
    this.#result.changes.push({ type, what: `${what} of machine ${this.#machine.id}` });
  }

  #idOf(old: string): string | null {
    const id = this.#pairs.get(old)?.wait.id ?? this.#ids.get(old);
    return id === undefined ? old : id;
  }

  #srcOf({ src }: SavedChild): string {
    return entryOf(this.#renamed.actors, src) ?? src;
  }

  #nodeAt(path: string): StateNode | undefined {
    return nodeAtStoredPath(this.#machine, path);
  }

  #nodeWithId(id: string): StateNode | undefined {
    const prefix = `${this.#machine.id}.`;
    const byPath = id.startsWith(prefix) ? this.#nodeAt(id.slice(prefix.length)) : undefined;
    return nodeWithId(this.#machine, id) ?? byPath;
  }

  #leaves(): StateNode[] {
    return leavesOf(this.#target.saved.value).map((path) => {
      const node = this.#nodeAt(path);
      return node && node.type !== 'history' ? node : this.#refuse(`state ${path} does not exist`);
    });
  }

  #states(isActive: boolean, leaves = this.#leaves()): { value: StateValue; nodes: StateNode[] } {
    const configuration = configurationOf(this.#machine, leaves);
    const { value, nodes } = configuration;
    const lost = leaves.find((leaf) => !nodes.includes(leaf));
    const activeIn = (node: StateNode) => nodes.filter(({ parent }) => parent === node);
    const conflicting =
      lost?.parent ?? nodes.find((node) => node.type === 'compound' && activeIn(node)[1]);
    if (conflicting) {
      this.#ambiguous(`${conflicting.id} would be in two states at once`);
      return this.#states(isActive, leaves.slice(0, -1));
    }
    if (isActive && isFinished(configuration))
      this.#ambiguous(
        `state ${leavesOf(value).join(', ')} has become final, and no \`onDone\` would run. Move the actor to the target of that \`onDone\`, or keep its state and give its running call the status "done"`,
      );
    return { value, nodes };
  }

  /** A release puts the actor into the states that it adds, but runs none of their actions. */
  #noteEntries(nodes: readonly StateNode[]): void {
    const paths = leavesOf(this.#target.saved.value).flatMap(withAncestors);
    const stored = new Set(paths.map((path) => this.#nodeAt(path)));
    for (const node of nodes)
      if (node.parent && !stored.has(node) && [node.config.entry ?? []].flat().length > 0)
        this.#noteLoss(
          `it is put into the new state ${node.id}, whose \`entry\` actions do not run`,
        );
  }

  /** Returns the context with the defaults of its schema. A finished machine is never refused. */
  #conformed(context: object): object {
    const { added, warnings, enforcesSchemaOf } = this.#result;
    const machine = this.#machine.id;
    const result = conformed(this.#machine, context);
    const isActive = this.#target.saved.status === 'active';
    if (result.type === 'invalid' && isActive && enforcesSchemaOf?.(machine))
      this.#refuse(
        `${result.problem}. Give the field a default, or raise \`version\` and convert it in \`migrate\``,
      );
    if (result.problem) warnings.add(`machine ${machine}: ${result.problem}`);
    if (result.type !== 'valid') return context;

    if (result.context !== context) added.push('');
    return result.context;
  }

  #history(): History {
    const saved = Object.entries(this.#target.saved.historyValue ?? {}).map(([id, kept]) => ({
      id,
      node: this.#nodeWithId(id),
      kept: kept.map((state) => ({ id: state.id, node: this.#nodeWithId(state.id) })),
    }));

    const history: Record<string, { id: string }[]> = {};
    for (const { id, node, kept } of saved) {
      if (node?.type === 'history') {
        for (const state of kept)
          if (state.node && isBelow(state.node, node.parent))
            (history[node.id] ??= []).push({ id: state.node.id });
          else
            this.#ambiguous(
              `history ${id} remembers state ${state.id}, which does not exist there`,
            );
        continue;
      }

      const lookalike = nodesOf(this.#machine).find(
        (candidate) =>
          candidate.type === 'history' &&
          !saved.some((other) => other.node === candidate) &&
          kept.every((state) => !state.node || isBelow(state.node, candidate.parent)),
      );
      if (lookalike)
        this.#ambiguous(`history ${id} is gone, and ${lookalike.id} may be the same one`);
    }
    return history;
  }

  /** A child that `migrate` moved to another id is treated like a declared rename. */
  #followMigratedChildren(): void {
    const before = this.#target.before.children ?? {};
    const removed = Object.keys(before).filter((id) => !this.#children.has(id));
    const added = [...this.#children].filter(([id]) => !Object.hasOwn(before, id));
    for (const [id, child] of added) {
      const isOnly = removed.length === 1 && added.length === 1;
      const [old, other] = removed.filter((oldId) => isOnly || before[oldId]?.src === child.src);
      if (old === undefined || other !== undefined || this.#children.has(old)) continue;
      this.#children.delete(id);
      this.#children.set(old, child);
      this.#ids.set(old, id);
    }
    // If `migrate` removed an invocation's running child, the invocation restarts instead of
    // counting as completed.
    for (const id of removed)
      if (!this.#children.has(id) && before[id]?.snapshot.status === 'active')
        this.#ids.set(id, null);
  }

  #oldWaits(): OldWait[] {
    const { before, from } = this.#target;
    const { release, waits = [] } = this.#result.stored;
    const children = Object.keys(before.children ?? {});
    const prefix = from.map((id) => `${id}/`).join('');
    // The oldest records have no list of waits, so only the running ones are known.
    const ids =
      release === undefined
        ? [...this.#deadlines.map(({ id = '' }) => id), ...children].filter(isGenerated)
        : waits
            .filter((name) => name.startsWith(prefix))
            .map((name) => name.slice(prefix.length))
            .filter((id) => !children.some((child) => id.startsWith(`${child}/`)));

    const stateIds = [
      ...leavesOf(before.value)
        .flatMap(withAncestors)
        .map((path) => `${this.#machine.id}.${path}`),
      ...nodesOf(this.#machine).map(({ id }) => id),
    ];

    return [...new Set(ids)].map((id) => {
      const child = this.#children.get(id);
      const [stateId] = stateIds
        .filter((candidate) => isGenerated(id) && id.endsWith(`.${candidate}`))
        .sort((a, b) => b.length - a.length);
      const guess = isGenerated(id) ? id.replace(TIMER_PREFIX, '').replace(/\..*/s, '') : id;
      return {
        kind: id.startsWith(TIMER_PREFIX) ? 'timer' : 'invocation',
        id,
        local: stateId === undefined ? guess : localName(id, stateId),
        isGenerated: isGenerated(id),
        node: stateId === undefined ? undefined : this.#nodeWithId(stateId),
        src: child && this.#srcOf(child),
        isLive:
          before.children?.[id]?.snapshot.status === 'active' ||
          this.#deadlines.some((deadline) => deadline.id === id) ||
          this.#unread.some(({ event }) => CHILD_EVENT.exec(event.type)?.[2] === id),
      };
    });
  }

  /** The rules for matching an old wait to a new one, most reliable first. */
  #rules(nodes: readonly StateNode[]): ((old: OldWait, wait: Wait) => boolean)[] {
    const nameOf = ({ kind, local }: OldWait): string =>
      (kind === 'timer' ? entryOf(this.#renamed.delays, local) : undefined) ?? local;
    const sameName = (old: OldWait, { id, node }: Wait): boolean =>
      nameOf(old) === (old.isGenerated ? localName(id, node.id) : id);
    const samePlace = (old: OldWait, wait: Wait): boolean =>
      old.id === wait.id || (old.node === wait.node && sameName(old, wait));
    const sameLogic = ({ src }: OldWait, { invocation }: Wait): boolean =>
      src === undefined ||
      src === invocation?.src ||
      (INLINE.test(src) && INLINE.test(invocation?.src ?? ''));

    return [
      (old, wait) => this.#ids.get(old.id) === wait.id,
      (old, wait) => samePlace(old, wait) && sameLogic(old, wait),
      // The invocation was reordered, or moved to another state.
      (old, { invocation }) =>
        old.src !== undefined && old.src === invocation?.src && (old.isLive || !isLeft(old, nodes)),
      // The state now invokes different logic. A running call finishes on its original logic, and a
      // completed one is not repeated.
      (old, wait) =>
        samePlace(old, wait) &&
        (!old.isLive || logicOf(this.#machine, old.src ?? '') !== undefined),
      // `migrate` renamed the wait's state.
      (old, wait) => old.isGenerated && !old.node && sameName(old, wait) && sameLogic(old, wait),
      // A numeric delay was changed.
      (old, wait) =>
        old.kind === 'timer' &&
        old.node === wait.node &&
        !Number.isNaN(Number(localName(wait.id, wait.node.id)) - Number(old.local)) &&
        mayBeSame(old, wait),
      // The timer was moved to the state's parent or substate.
      (old, wait) =>
        old.kind === 'timer' && sameName(old, wait) && !isLeft(old, nodes) && mayBeSame(old, wait),
    ];
  }

  /** The delay of a timer, or NaN if it is computed. */
  #delayMsOf({ id, node }: Wait): number {
    const name = localName(id, node.id);
    return Number(Number.isNaN(Number(name)) ? this.#machine.implementations.delays[name] : name);
  }

  /**
   * Pairs the numeric timers that a state has lost with those that it has gained, from the longest
   * down. They all count from entering the state, so the order matters only if some have fired.
   */
  #changedDelays(old: readonly OldWait[], fresh: readonly Wait[]): [OldWait, Wait][] {
    const lost = old
      .filter(({ local }) => !Number.isNaN(Number(local)))
      .sort((a, b) => Number(b.local) - Number(a.local));
    const gained = fresh.toSorted((a, b) => this.#delayMsOf(b) - this.#delayMsOf(a));
    const isComputed = gained.some((wait) => Number.isNaN(this.#delayMsOf(wait)));
    if (lost.length < old.length || (isComputed && lost.length * gained.length > 1)) return [];
    // If timers were also added or removed, it is not known which of the new ones has fired.
    const candidates = lost.length === gained.length ? lost : lost.filter(({ isLive }) => isLive);
    return candidates.flatMap((oldWait, at): [OldWait, Wait][] => {
      const wait = gained[at];
      return wait && mayBeSame(oldWait, wait) ? [[oldWait, wait]] : [];
    });
  }

  /**
   * Pairs old and new waits, stops the unmatched old ones, and returns the new ones that must
   * start.
   */
  #pairWaits(nodes: readonly StateNode[]): Wait[] {
    const all = this.#oldWaits();
    const old = new Set(all.filter(({ id }) => this.#ids.get(id) !== null));
    const fresh = new Set(nodes.flatMap(waitsIn));
    const pair = (oldWait: OldWait, wait: Wait): void => {
      this.#pairs.set(oldWait.id, { old: oldWait, wait });
      old.delete(oldWait);
      fresh.delete(wait);
    };

    for (const rule of this.#rules(nodes))
      for (const oldWait of old) {
        const matches = (a: OldWait, b: Wait): boolean => a.kind === b.kind && rule(a, b);
        const [wait, second] = [...fresh].filter((candidate) => matches(oldWait, candidate));
        if (wait && !second && ![...old].some((other) => other !== oldWait && matches(other, wait)))
          pair(oldWait, wait);
      }

    for (const node of nodes) {
      const isOwn = (wait: OldWait | Wait): boolean => wait.kind === 'timer' && wait.node === node;
      for (const [oldWait, wait] of this.#changedDelays(
        [...old].filter(isOwn),
        [...fresh].filter(isOwn),
      ))
        pair(oldWait, wait);
    }

    // A child that was spawned, or added by `migrate`, can take the place of the invocation with
    // the same ID.
    const listsWaits = this.#result.stored.release !== undefined;
    for (const [id, child] of this.#children) {
      const wait = [...fresh].find((candidate) => candidate.id === this.#idOf(id));
      if (!wait || all.some((oldWait) => oldWait.id === id)) continue;
      if (listsWaits && this.#srcOf(child) !== wait.invocation?.src)
        this.#ambiguous(`the new ${describe(wait)} has the id of a spawned actor ${child.src}`);
      this.#pairs.set(id, { wait });
      fresh.delete(wait);
    }

    for (const oldWait of old) {
      if (isLeft(oldWait, nodes)) continue;
      // If the old actor still has its name, an invocation of another actor is not a rename.
      const isKept = Object.hasOwn(this.#machine.implementations.actors, oldWait.src ?? '');
      const lookalike = [...fresh].find(
        (wait) => mayBeSame(oldWait, wait) && (!isKept || wait.invocation?.src === oldWait.src),
      );
      if (lookalike)
        this.#ambiguous(
          `${withActor(oldWait, oldWait.src)} is gone and ${withActor(lookalike, lookalike.invocation?.src)} is new, ` +
            'and `meta.renamed` does not say whether they are the same',
        );
    }

    for (const oldWait of all.filter(({ id }) => !this.#pairs.has(id))) {
      this.#ids.set(oldWait.id, null);
      if (oldWait.isLive) this.#note('ends', describe(oldWait, oldWait.src));
    }

    // Without a list of waits, a new wait cannot be distinguished from a completed one, so none is
    // started.
    const spent = listsWaits ? [] : [...fresh];
    for (const wait of [...this.#pairs.values().map((paired) => paired.wait), ...spent])
      this.#result.waits.add(this.#addressOf(wait));
    return listsWaits ? [...fresh] : [];
  }

  #addressOf({ id }: Wait): string {
    return [...this.#target.to, id].join('/');
  }

  /** Checks that `beginNewWaits` can start the wait without the event that entered its state. */
  #begin(wait: Wait, context: object): void {
    const { id, node, invocation } = wait;
    const what = describe(wait, invocation?.src);
    try {
      if (invocation && !logicOf(this.#machine, invocation.src))
        throw new Error(`actor ${invocation.src} does not exist`);
      const { delays } = this.#machine.implementations;
      evaluate(invocation ? invocation.input : delays[localName(id, node.id)], context);
      this.#note('begins', what);
    } catch (error) {
      this.#ambiguous(`the new ${what} cannot begin: ${errorMessage(error)}`);
      this.#result.waits.add(this.#addressOf(wait));
    }
  }

  /** Returns the initial values for new context fields. */
  #defaults(): object {
    const { isUpgrade, stored } = this.#result;
    // Every fingerprint covers the context fields of the top machine.
    if (isUpgrade && stored.release !== undefined && this.#target.to.length === 0) return {};

    const fields = this.#initialFields().map(({ name, value: initial, isNew }) => {
      const value = isNew ? withoutActors(initial, [NO_ACTOR, this.#self]) : initial;
      return { name, value, isNew, lacksActor: !Object.is(value, initial) };
    });
    const lacking = fields.filter(({ lacksActor }) => lacksActor).map(({ name }) => name);
    if (lacking.length > 0)
      this.#noteLoss(
        `its new context fields (${lacking.join(', ')}) lack their actors, because resuming spawns nothing`,
      );

    const known = fields.filter(({ value }) => value !== undefined && !Number.isNaN(value));
    for (const { name, isNew } of known) if (isNew) this.#result.added.push(name);
    return Object.fromEntries(known.map(({ name, value }) => [name, value]));
  }

  #noteLoss(problem: string): void {
    if (this.#target.saved.status === 'active' && !this.#result.isUpgrade)
      this.#result.losses.add(`machine ${this.#machine.id}: ${problem}`);
  }

  #initialFields(): InitialField[] {
    const { context } = this.#machine.config as { readonly context?: unknown };
    const stored = this.#target.saved.context;
    if (typeof context !== 'function')
      return initialFields(() => copyOfData(context) as Fields, stored);

    for (const { input, isOriginal } of this.#inputs())
      try {
        const value = input();
        let isExact = true;
        const args = {
          self: this.#self,
          spawn: () => NO_ACTOR,
          get input(): unknown {
            isExact = isOriginal;
            return value;
          },
        };
        const fields = initialFields(() => context(args) as Fields, stored);
        if (!isExact) this.#noteGuesses(fields.filter(({ isNew }) => isNew));
        return fields;
      } catch {
        // The context needs more than this input. The error may quote user data, so it is not logged.
      }

    // The release check knows whether the function has new fields.
    return [];
  }

  /** A field that is the same for any input does not need the original one. */
  #noteGuesses(fields: readonly InitialField[]): void {
    const other = fields.length > 0 ? initialContext(this.#machine, () => ANY_INPUT) : undefined;
    const guessed = fields.filter(({ name, value }) => !other || !isEqual(value, other[name]));
    if (guessed.length > 0)
      this.#noteLoss(
        `its new context fields (${guessed.map(({ name }) => name).join(', ')}) are computed without its whole input, which is not stored`,
      );
  }

  /** The inputs to try, best first. An empty one still gives the fields that do not depend on it. */
  #inputs(): { readonly input: () => unknown; readonly isOriginal: boolean }[] {
    const { to, input, saved } = this.#target;
    if (to.length === 0) return [{ input, isOriginal: true }];

    const { origin, context } = saved;
    const fallbacks = [
      { input, isOriginal: false },
      { input: () => ({}), isOriginal: false },
    ];
    if (!origin) return fallbacks;

    let current: unknown;
    try {
      current = input();
    } catch {
      // The invocation's `input` needs the event that entered its state.
    }
    const stored = {
      input: () => inputFrom(origin, current, context),
      isOriginal: !origin.omitted,
    };
    return [stored, ...fallbacks];
  }

  #moveDeadlines(): void {
    const { to } = this.#target;
    for (const deadline of this.#deadlines) {
      const { id = '', dueAtMs, leftMs } = deadline;
      const { old, wait } = this.#pairs.get(id) ?? {};
      if (old?.kind !== 'timer' || !wait) {
        if (this.#idOf(id) !== null) this.#result.deadlines.set(deadline, { ...deadline, of: to });
        continue;
      }
      const name = localName(wait.id, wait.node.id);
      const isRenamed = entryOf(this.#renamed.delays, old.local) === name || this.#ids.has(id);
      const shiftMs = (isRenamed ? Number(name) : this.#delayMsOf(wait)) - Number(old.local) || 0;
      if (shiftMs !== 0) this.#note('shifts', `${describe(old)} by ${shiftMs} ms`);
      this.#result.deadlines.set(deadline, {
        ...deadline,
        of: to,
        id: wait.id,
        event: { type: wait.id },
        dueAtMs: dueAtMs + shiftMs,
        leftMs: Math.max(0, leftMs + shiftMs),
      });
    }
  }

  #moveUnread(): void {
    for (const { event } of this.#unread) {
      const [, head = '', old = event.type] = CHILD_EVENT.exec(event.type) ?? [];
      const id = head !== '' || old.startsWith(TIMER_PREFIX) ? this.#idOf(old) : old;
      if (id === null || (head !== '' && this.#hasNewResult(old))) continue;
      const moved = {
        ...event,
        type: head + id,
        ...('actorId' in event && head && { actorId: id }),
      };
      this.#result.mail.push({ to: this.#target.to, event: moved });
    }
  }

  #fitChildren(context: object): Record<string, SavedChild> {
    const { from, to } = this.#target;
    const { addresses, waits, isLenient } = this.#result;
    const children: Record<string, SavedChild> = {};
    addresses.set(from.join('/'), to);

    for (const [old, child] of this.#children) {
      const id = this.#idOf(old);
      if (id === null) continue;
      if (Object.hasOwn(children, id)) this.#refuse(`two actors would have the id ${id}`);
      try {
        children[id] = this.#fitChild(old, id, child, context);
        addresses.set([...from, old].join('/'), [...to, id]);
      } catch (error) {
        // A finished child that nothing refers to is not needed any more.
        const isRunning = child.snapshot.status === 'active';
        if (!isLenient && (isRunning || this.#referenced.has(old))) throw error;
        if (!isRunning) continue;
        this.#note('ends', `actor ${old}`);
        const wait = this.#pairs.get(old)?.wait;
        if (wait && waits.delete(this.#addressOf(wait))) this.#begin(wait, context);
      }
    }
    return children;
  }

  #fitChild(old: string, id: string, child: SavedChild, context: object): SavedChild {
    const { before, from, to } = this.#target;
    const { old: wait, wait: { invocation } = {} } = this.#pairs.get(old) ?? {};
    const named = this.#srcOf(child);
    const takesOver = wait && (INLINE.test(named) || !logicOf(this.#machine, named));
    const src = takesOver && invocation ? invocation.src : named;
    const logic = logicOf(this.#machine, src) ?? this.#refuse(`actor ${src} does not exist`);
    if (runsMachine(logic) !== 'value' in child.snapshot)
      this.#refuse(`actor ${src} has become another kind of logic`);

    const snapshot = isMachine(logic)
      ? new MachineFit(this.#result, {
          from: [...from, old],
          to: [...to, id],
          machine: logic,
          before: before.children?.[old]?.snapshot ?? child.snapshot,
          saved: child.snapshot,
          input: () => evaluate(invocation?.input, context, { self: this.#self }),
        }).run()
      : child.snapshot;
    if (!isMachine(logic) && runsMachine(logic)) {
      const gone = leavesOf(snapshot.value).find((at) => !nodeAtStoredPath(logic.root.machine, at));
      if (gone !== undefined) this.#refuse(`state ${gone} of actor ${src} does not exist`);
      this.#moveUnfitted(snapshot, [...from, old], [...to, id]);
    }
    if (this.#hasNewResult(old)) this.#deliverResult(id, snapshot);

    const options = invocation && {
      systemId: invocation.systemId,
      syncSnapshot: invocation.onSnapshot !== undefined,
    };
    const path = isMachine(logic) && id !== old && { pathId: old };
    return { ...child, ...options, src, snapshot: { ...path, ...snapshot } };
  }

  /** A wrapped machine and its descendants keep their timers and unread events as they are. */
  #moveUnfitted({ children = {} }: SavedMachine, from: string[], to: string[]): void {
    const { stored, addresses, deadlines, mail } = this.#result;
    const address = from.join('/');
    addresses.set(address, to);
    for (const deadline of stored.deadlines ?? [])
      if (deadline.of.join('/') === address) deadlines.set(deadline, { ...deadline, of: to });
    for (const unread of stored.mail ?? [])
      if (unread.to.join('/') === address) mail.push({ ...unread, to });

    for (const [id, { snapshot }] of Object.entries(children))
      this.#moveUnfitted(snapshot, [...from, id], [...to, id]);
  }

  /** A repair or `migrate` can end a running call, or replace a result that its machine has not handled. */
  #hasNewResult(old: string): boolean {
    const before = this.#target.before.children?.[old]?.snapshot;
    const now = this.#children.get(old)?.snapshot;
    if (!before || !now || now.value !== undefined || !['done', 'error'].includes(now.status))
      return false;
    if (before.status === 'active') return true;

    const type = `xstate.${before.status}.actor.${old}`;
    return this.#unread.some(({ event }) => event.type === type) && !isEqual(before, now);
  }

  #deliverResult(actorId: string, snapshot: SavedMachine): void {
    const { status, output, error } = snapshot as Partial<Record<string, unknown>> & SavedMachine;
    const type = `xstate.${status}.actor.${actorId}`;
    const event = status === 'done' ? { type, output, actorId } : { type, error, actorId };
    this.#result.mail.push({ to: this.#target.to, event });
    this.#note('evaluates', `result of ${actorId}`);
  }
}

const isGenerated = (id: string): boolean => id.startsWith(TIMER_PREFIX) || /^\d+\./.test(id);

/** Whether the wait's state still exists but the actor was moved out of it. */
const isLeft = ({ node }: OldWait, nodes: readonly StateNode[]): boolean =>
  node !== undefined && !nodes.includes(node);

/** False for timers in different regions, and for a completed wait that would have left its state. */
function mayBeSame({ kind, node, isLive }: OldWait, wait: Wait): boolean {
  if (kind !== wait.kind || (!isLive && leavesState(wait))) return false;
  return (
    kind !== 'timer' ||
    !node ||
    node === wait.node ||
    isBelow(node, wait.node) ||
    isBelow(wait.node, node)
  );
}

/** Also names inline logic, as `meta.renamed.actors` expects it. */
const withActor = ({ kind, id }: Pick<Wait, 'kind' | 'id'>, src?: string): string =>
  `${kind} ${id}${src === undefined ? '' : ` (${src})`}`;

const describe = (wait: Pick<Wait, 'kind' | 'id'>, src?: string): string =>
  withActor(wait, INLINE.test(src ?? '') ? undefined : src);

/** Computes an `input` or a delay. */
export const evaluate = (expression: unknown, context: object, known?: object): unknown =>
  typeof expression === 'function'
    ? expression({
        context: withRefs(context, () => NO_ACTOR),
        event: INIT,
        self: NO_ACTOR,
        ...known,
      })
    : expression;

/** Replaces the references to children that XState has written into a context. */
export function withRefs(
  value: unknown,
  replace: (ref: { readonly id: string }) => object,
): unknown {
  if (Array.isArray(value)) return value.map((item) => withRefs(item, replace));
  if (typeof value !== 'object' || value === null) return value;
  if (Object.getPrototypeOf(value) !== Object.prototype) return value;
  if ('xstate$$type' in value) return replace(value as never);
  return Object.fromEntries(
    Object.entries(value).map(([key, field]) => [key, withRefs(field, replace)]),
  );
}
