/**
 * Maps a stored record onto the current machine, or explains why it is incompatible. No actor runs
 * and nothing is written. The old machine is not needed, because a record lists its waits (timers
 * and invocations, whether running or completed). Each old wait is paired with at most one wait of
 * the new states, including in child machines, so that none is started twice or lost.
 */
import type { AnyStateMachine, StateValue } from 'xstate';
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import type { DurableRecord, SavedDeadline, SavedLetter } from '../durable/record.ts';
import {
  INLINE,
  TIMER_PREFIX,
  configurationOf,
  isFinished,
  leavesOf,
  localName,
  logicOf,
  nodeAt,
  nodeWithId,
  nodesOf,
  waitsIn,
  withAncestors,
  type StateNode,
  type Wait,
} from './xstate-chart.ts';
import { releaseOf } from './xstate-release.ts';
import { entryOf, renamedOf, type Renamed } from './xstate-renamed.ts';
import { isMachine } from './xstate-shape.ts';

/**
 * A change, other than a rename, that resuming makes to an actor. A sleeping actor must be woken to
 * apply it.
 */
interface FitChange {
  /** `evaluates`: an active state has an `always`, which may be new. */
  readonly type: 'begins' | 'ends' | 'shifts' | 'evaluates';
  /** For example, `timer xstate.after.500.plan.open of plan`. */
  readonly what: string;
}

export interface Fitted {
  readonly record: DurableRecord;
  readonly changes: readonly FitChange[];
  /**
   * The new ID path of each surviving child, keyed by its old IDs joined with `/`. Absent if
   * nothing was fitted.
   */
  readonly addresses?: ReadonlyMap<string, readonly string[]>;
}

type History = Readonly<Record<string, readonly { readonly id: string }[]>>;

/** A machine's snapshot as XState persists it. */
export interface SavedMachine {
  readonly status: string;
  readonly value: StateValue;
  readonly context?: object;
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
interface Result {
  readonly stored: DurableRecord;
  readonly changes: FitChange[];
  readonly waits: string[];
  /** The new form of each surviving deadline. */
  readonly deadlines: Map<SavedDeadline, SavedDeadline>;
  readonly mail: SavedLetter[];
  /** The new address of each surviving actor, keyed by its old address. */
  readonly addresses: Map<string, readonly string[]>;
}

/** One machine within a record. */
interface Place {
  readonly machine: AnyStateMachine;
  /** `before` is the stored snapshot, and `saved` is the result of `migrate`. */
  readonly before: SavedMachine;
  readonly saved: SavedMachine;
  /** The machine's old and new ID paths. */
  readonly from: readonly string[];
  readonly to: readonly string[];
  readonly input: () => unknown;
}

/** XState evaluates only eventless transitions for this event; not even `*` matches it. */
const INIT = { type: 'xstate.init' };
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
): Fitted {
  const addresses = new Map<string, readonly string[]>();
  const result: Result = {
    stored,
    changes: [],
    waits: [],
    deadlines: new Map(),
    mail: [],
    addresses,
  };
  const [before, saved] = [stored.snapshot, migrated] as [SavedMachine, SavedMachine];
  const place = { machine, before, saved, from: [], to: [], input };
  const snapshot = new MachineFit(result, place).run();
  // Keep the stored order, which breaks ties between timers that are due at the same time.
  const deadlines = (stored.deadlines ?? []).flatMap((old) => {
    const deadline = result.deadlines.get(old);
    if (!deadline) return [];
    const to = typeof deadline.to === 'string' ? deadline.to : addresses.get(deadline.to.join('/'));
    return to === undefined ? [] : [{ ...deadline, to }];
  });
  const { changes, waits, mail } = result;
  const release = releaseOf(machine) as string;
  return { record: { ...stored, snapshot, release, waits, deadlines, mail }, changes, addresses };
}

class MachineFit {
  readonly #result: Result;
  readonly #place: Place;
  readonly #machine: AnyStateMachine;
  readonly #renamed: Renamed;
  /** Keyed by old ID. */
  readonly #children: Map<string, SavedChild>;
  /** Maps old IDs to new ones, or to null for a wait or child that is stopped. */
  readonly #ids: Map<string, string | null>;
  /** New waits, keyed by the ID of the old wait that they continue. */
  readonly #pairs = new Map<string, { readonly old?: OldWait; readonly wait: Wait }>();
  readonly #deadlines: readonly SavedDeadline[];
  readonly #mail: readonly SavedLetter[];

  constructor(result: Result, place: Place) {
    this.#result = result;
    this.#place = place;
    this.#machine = place.machine;
    this.#renamed = renamedOf(place.machine) ?? {};
    this.#children = new Map(Object.entries(place.saved.children ?? {}));
    this.#ids = new Map(Object.entries(this.#renamed.ids ?? {}));
    const { deadlines = [], mail = [] } = result.stored;
    this.#deadlines = deadlines.filter(({ of }) => of.join('/') === place.from.join('/'));
    this.#mail = mail.filter(({ to }) => to.join('/') === place.from.join('/'));
  }

  run(): SavedMachine {
    const { before, saved, to } = this.#place;
    if (saved.value === undefined || (before.context && !saved.context))
      this.#refuse('its snapshot has no `value` or no `context`');
    const isActive = saved.status === 'active';
    const { value, nodes } = this.#states(isActive);
    const historyValue = this.#history();
    this.#followMigratedChildren();
    const fresh = isActive ? this.#pairWaits(nodes) : [];
    const context = {
      ...this.#defaults(),
      ...(withRefs(saved.context, (ref) => ({ ...ref, id: this.#idOf(ref.id) })) as object),
    };
    for (const wait of fresh) this.#begin(wait, context);
    this.#moveDeadlines();
    this.#moveMail();
    const eventless = isActive && nodes.find(({ always }) => always?.length);
    if (eventless) {
      this.#result.mail.push({ to, event: INIT });
      this.#note('evaluates', `always in ${eventless.id}`);
    }
    return { ...saved, value, context, historyValue, children: this.#fitChildren(context) };
  }

  #refuse(reason: string): never {
    throw new Error(`machine ${this.#machine.id}: ${reason}`);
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

  /** The longest matching entry applies, so renaming a parent also moves its substates. */
  #nodeAt(path: string): StateNode | undefined {
    for (const old of withAncestors(path)) {
      const now = entryOf(this.#renamed.states, old);
      if (now !== undefined) return nodeAt(this.#machine, now + path.slice(old.length));
    }
    return nodeAt(this.#machine, path);
  }

  #nodeWithId(id: string): StateNode | undefined {
    const prefix = `${this.#machine.id}.`;
    const byPath = id.startsWith(prefix) ? this.#nodeAt(id.slice(prefix.length)) : undefined;
    return nodeWithId(this.#machine, id) ?? byPath;
  }

  #states(isActive: boolean): { value: StateValue; nodes: StateNode[] } {
    const leaves = leavesOf(this.#place.saved.value).map((path) => {
      const node = this.#nodeAt(path);
      return node && node.type !== 'history' ? node : this.#refuse(`state ${path} does not exist`);
    });
    const configuration = configurationOf(this.#machine, leaves);
    const { value, nodes } = configuration;
    const lost = leaves.find((leaf) => !nodes.includes(leaf));
    const activeIn = (node: StateNode) => nodes.filter(({ parent }) => parent === node);
    const torn = lost?.parent ?? nodes.find((one) => one.type === 'compound' && activeIn(one)[1]);
    if (torn) this.#refuse(`${torn.id} would be in two states at once`);
    if (isActive && isFinished(configuration))
      this.#refuse(`state ${leavesOf(value).join(', ')} has become final`);
    return { value, nodes };
  }

  #history(): History {
    const saved = Object.entries(this.#place.saved.historyValue ?? {}).map(([id, kept]) => ({
      id,
      node: this.#nodeWithId(id),
      kept: kept.map((one) => ({ id: one.id, node: this.#nodeWithId(one.id) })),
    }));
    const history: Record<string, { id: string }[]> = {};
    for (const { id, node, kept } of saved) {
      if (node?.type === 'history') {
        history[node.id] = kept.map((one) =>
          one.node && isBelow(one.node, node.parent)
            ? { id: one.node.id }
            : this.#refuse(`history ${id} remembers state ${one.id}, which does not exist there`),
        );
        continue;
      }
      const rival = nodesOf(this.#machine).find(
        (one) =>
          one.type === 'history' &&
          !saved.some((other) => other.node === one) &&
          kept.every((state) => !state.node || isBelow(state.node, one.parent)),
      );
      if (rival) this.#refuse(`history ${id} is gone, and ${rival.id} may be the same one`);
    }
    return history;
  }

  /** A child that `migrate` moved to another id is treated like a declared rename. */
  #followMigratedChildren(): void {
    const before = this.#place.before.children ?? {};
    const gone = Object.keys(before).filter((id) => !this.#children.has(id));
    const added = [...this.#children].filter(([id]) => !Object.hasOwn(before, id));
    for (const [id, child] of added) {
      const isOnly = gone.length === 1 && added.length === 1;
      const [old, other] = gone.filter((one) => isOnly || before[one]?.src === child.src);
      if (old === undefined || other !== undefined || this.#children.has(old)) continue;
      this.#children.delete(id);
      this.#children.set(old, child);
      this.#ids.set(old, id);
    }
    // If `migrate` removed an invocation's running child, the invocation restarts instead of
    // counting as completed.
    for (const id of gone)
      if (!this.#children.has(id) && before[id]?.snapshot.status === 'active')
        this.#ids.set(id, null);
  }

  #oldWaits(): OldWait[] {
    const { before, from } = this.#place;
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
        .filter((one) => isGenerated(id) && id.endsWith(`.${one}`))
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
          this.#mail.some(({ event }) => CHILD_EVENT.exec(event.type)?.[2] === id),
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
      // The state now invokes different logic. The running call finishes on its original logic.
      (old, wait) => samePlace(old, wait) && logicOf(this.#machine, old.src ?? '') !== undefined,
      // `migrate` renamed the wait's state.
      (old, wait) => old.isGenerated && !old.node && sameName(old, wait) && sameLogic(old, wait),
      (old, wait) => old.node === wait.node && !Number.isNaN(shiftMsOf(old, wait)),
    ];
  }

  /**
   * Pairs old and new waits, stops the unmatched old ones, and returns the new ones that must
   * start.
   */
  #pairWaits(nodes: readonly StateNode[]): Wait[] {
    const all = this.#oldWaits();
    const old = new Set(all.filter(({ id }) => this.#ids.get(id) !== null));
    const fresh = new Set(nodes.flatMap(waitsIn));
    for (const rule of this.#rules(nodes))
      for (const one of old) {
        const matches = (a: OldWait, b: Wait): boolean => a.kind === b.kind && rule(a, b);
        const [wait, second] = [...fresh].filter((candidate) => matches(one, candidate));
        if (!wait || second || [...old].some((other) => other !== one && matches(other, wait)))
          continue;
        this.#pairs.set(one.id, { old: one, wait });
        old.delete(one);
        fresh.delete(wait);
      }
    // A child that was spawned, or added by `migrate`, can take the place of the invocation with
    // the same ID.
    const listsWaits = this.#result.stored.release !== undefined;
    for (const [id, child] of this.#children) {
      const wait = [...fresh].find((one) => one.id === this.#idOf(id));
      if (!wait || all.some((one) => one.id === id)) continue;
      if (listsWaits && this.#srcOf(child) !== wait.invocation?.src)
        this.#refuse(`the new ${describe(wait)} has the id of a spawned actor ${child.src}`);
      this.#pairs.set(id, { wait });
      fresh.delete(wait);
    }
    for (const one of old) {
      const rival = [...fresh].find(({ kind }) => kind === one.kind);
      if (rival && !isLeft(one, nodes))
        this.#refuse(
          `${describe(one, one.src)} is gone and ${describe(rival, rival.invocation?.src)} is new, ` +
            'and `meta.renamed` does not say whether they are the same',
        );
    }
    const ended = all.filter(({ id }) => !this.#pairs.has(id));
    for (const one of ended) {
      this.#ids.set(one.id, null);
      if (one.isLive) this.#note('ends', describe(one, one.src));
    }
    const pairs = [...this.#pairs.values()];
    const isWaiting = fresh.size > 0 || pairs.some((pair) => pair.old?.isLive !== false);
    const lastWay = ended.find(({ isLive }) => isLive);
    if (lastWay && !isWaiting && !this.#hasWayOut(nodes))
      this.#refuse(
        `${describe(lastWay, lastWay.src)} is gone, and was the only way out of its state`,
      );
    // Without a list of waits, a new wait cannot be distinguished from a completed one, so none is
    // started.
    const spent = listsWaits ? [] : [...fresh];
    for (const { id } of [...pairs.map(({ wait }) => wait), ...spent])
      this.#result.waits.push([...this.#place.to, id].join('/'));
    return listsWaits ? [...fresh] : [];
  }

  /** Whether an event can lead to another state. A machine that has no other state needs no way out. */
  #hasWayOut(nodes: readonly StateNode[]): boolean {
    const leaves = ({ always, transitions }: StateNode): boolean =>
      Boolean(always?.length) ||
      [...transitions].some(
        ([type, all]) => !type.startsWith('xstate.') && all.some(({ target }) => target),
      );
    return nodes.some(leaves) || nodes.length === nodesOf(this.#machine).length;
  }

  /** Checks that `beginNewWaits` can start the wait without the event that entered its state. */
  #begin(wait: Wait, context: object): void {
    const { id, node, invocation } = wait;
    const what = describe(wait, invocation?.src);
    if (invocation && !logicOf(this.#machine, invocation.src))
      this.#refuse(`actor ${invocation.src} does not exist`);
    try {
      const { delays } = this.#machine.implementations;
      evaluate(invocation ? invocation.input : delays[localName(id, node.id)], context);
    } catch (error) {
      this.#refuse(`the new ${what} cannot begin: ${errorMessage(error)}`);
    }
    this.#note('begins', what);
  }

  /** Returns the initial values for new context fields. */
  #defaults(): object {
    const { context } = this.#machine.config as { readonly context?: unknown };
    // A child's input is not stored, but an empty input still yields the fields that do not depend
    // on it.
    const inputs = [this.#place.input, ...(this.#place.to.length > 0 ? [() => ({})] : [])];
    for (const input of inputs)
      try {
        // Do not spawn actors just to read the defaults.
        const initial: unknown =
          typeof context === 'function' ? context({ input: input(), spawn: () => {} }) : context;
        return Object.fromEntries(
          Object.entries(initial ?? {}).filter(
            ([, one]) => one !== undefined && !Number.isNaN(one),
          ),
        );
      } catch {
        // The context needs more than this input, so the actor keeps only its existing fields.
      }
    return {};
  }

  #moveDeadlines(): void {
    const { to } = this.#place;
    for (const deadline of this.#deadlines) {
      const { id = '', dueAtMs, leftMs } = deadline;
      const { old, wait } = this.#pairs.get(id) ?? {};
      if (old?.kind !== 'timer' || !wait) {
        if (this.#idOf(id) !== null) this.#result.deadlines.set(deadline, { ...deadline, of: to });
        continue;
      }
      const shiftMs = shiftMsOf(old, wait) || 0;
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

  #moveMail(): void {
    for (const { event } of this.#mail) {
      const [, head = '', old = event.type] = CHILD_EVENT.exec(event.type) ?? [];
      const id = head !== '' || old.startsWith(TIMER_PREFIX) ? this.#idOf(old) : old;
      if (id === null) continue;
      const moved = {
        ...event,
        type: head + id,
        ...('actorId' in event && head && { actorId: id }),
      };
      this.#result.mail.push({ to: this.#place.to, event: moved });
    }
  }

  #fitChildren(context: object): Record<string, SavedChild> {
    const { before, from, to } = this.#place;
    const children: Record<string, SavedChild> = {};
    this.#result.addresses.set(from.join('/'), to);
    for (const [old, child] of this.#children) {
      const id = this.#idOf(old);
      const { old: wait, wait: { invocation } = {} } = this.#pairs.get(old) ?? {};
      if (id === null) continue;
      if (Object.hasOwn(children, id)) this.#refuse(`two actors would have the id ${id}`);
      const named = this.#srcOf(child);
      const takesOver = wait && (INLINE.test(named) || !logicOf(this.#machine, named));
      const src = takesOver && invocation ? invocation.src : named;
      const logic = logicOf(this.#machine, src) ?? this.#refuse(`actor ${src} does not exist`);
      if (isMachine(logic) !== 'value' in child.snapshot)
        this.#refuse(`actor ${src} has become another kind of logic`);
      const address = { from: [...from, old], to: [...to, id] };
      this.#result.addresses.set(address.from.join('/'), address.to);
      const snapshot = isMachine(logic)
        ? new MachineFit(this.#result, {
            ...address,
            machine: logic,
            before: before.children?.[old]?.snapshot ?? child.snapshot,
            saved: child.snapshot,
            input: () => evaluate(invocation?.input, context),
          }).run()
        : child.snapshot;
      const options = invocation && {
        systemId: invocation.systemId,
        syncSnapshot: invocation.onSnapshot !== undefined,
      };
      children[id] = { ...child, ...options, src, snapshot };
    }
    return children;
  }
}

const isGenerated = (id: string): boolean => id.startsWith(TIMER_PREFIX) || /^\d+\./.test(id);

/** Whether the wait's state still exists but the actor was moved out of it. */
const isLeft = ({ node }: OldWait, nodes: readonly StateNode[]): boolean =>
  node !== undefined && !nodes.includes(node);

const isBelow = ({ parent }: StateNode, above: StateNode | undefined): boolean =>
  parent !== undefined && (parent === above || isBelow(parent, above));

/** NaN unless both are timers with a numeric delay. */
const shiftMsOf = ({ kind, local }: OldWait, { id, node }: Wait): number =>
  kind === 'timer' ? Number(localName(id, node.id)) - Number(local) : Number.NaN;

const describe = ({ kind, id }: Pick<Wait, 'kind' | 'id'>, src?: string): string =>
  `${kind} ${id}${src === undefined || INLINE.test(src) ? '' : ` (${src})`}`;

/** Computes an `input` or a delay. */
const evaluate = (given: unknown, context: object): unknown =>
  typeof given === 'function'
    ? given({ context: withRefs(context, () => NO_ACTOR), event: INIT, self: NO_ACTOR })
    : given;

/** Replaces the references to children that XState has written into a context. */
export function withRefs(
  value: unknown,
  replace: (ref: { readonly id: string }) => object,
): unknown {
  if (Array.isArray(value)) return value.map((one) => withRefs(one, replace));
  if (typeof value !== 'object' || value === null) return value;
  if (Object.getPrototypeOf(value) !== Object.prototype) return value;
  if ('xstate$$type' in value) return replace(value as never);
  return Object.fromEntries(
    Object.entries(value).map(([key, one]) => [key, withRefs(one, replace)]),
  );
}
