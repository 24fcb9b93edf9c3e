/** Repeats a step to see what each of the machine's functions reads, and learns the shapes of invented data from that. */
import type { AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { abandon, isThenable } from '../../../../supervisor/callbacks.ts';
import { transitionIdOf } from '../../charts/chart.ts';
import { forceable, type GuardArgs } from '../behaviour/forcing.ts';
import { isPlain } from '../behaviour/stand-in.ts';
import { entriesOf, partsOf } from '../in-place.ts';
import type { AnyModel } from '../model-paths.ts';
import type { Effect } from '../take-step.ts';
import { constantsOf, type Constants } from './constants.ts';
import { EXTRA, kindOf, type Inventor, type Part, type Shape } from './invented.ts';
import { createWatch, withClonableProxies, type Read } from './reads.ts';
import { Spies, isFieldName } from './spies.ts';
import type { StepStore } from './step-store.ts';
import { pathTo, type Visit } from './steps.ts';
import { valueAt } from './values.ts';
import { EndlessStep } from './watchdog.ts';

const READS_MAX = 300;
const SOURCES_MAX = 12;
/** The steps that are traced for one value in the context, and how often that is repeated for what they read. */
const WRITERS_MAX = 3;

/** One call of a guard, an action, an invariant, or a function for the context, an input or a delay. */
export interface Call {
  readonly code: unknown;
  /** For a guard, the id of its transition. */
  readonly guard?: string;
  readonly isInvariant?: boolean;
  readonly reads: Read[];
  /** The invented objects whose fields it has copied. */
  readonly spreads: object[];
  result?: boolean;
}

/** An invented value, and the step that has it. */
export interface Source extends Part {
  readonly step: Visit;
}

export class Probes {
  readonly #machine: AnyStateMachine;
  readonly #copy: AnyStateMachine;
  readonly #model: AnyModel;
  readonly #steps: StepStore;
  readonly #inventor: Inventor;
  readonly #calls = new WeakMap<Visit, Call[]>();
  readonly #constants = new Map<unknown, Constants>();
  readonly #learned = new WeakMap<Visit, number>();
  #running: Call[] = [];
  #start: unknown;
  #watch = (value: unknown, _path: string[]): unknown => value;

  constructor(machine: AnyStateMachine, model: AnyModel, steps: StepStore, inventor: Inventor) {
    this.#machine = machine;
    this.#model = model;
    this.#steps = steps;
    this.#inventor = inventor;
    this.#copy = forceable(machine, {
      skips: () => false,
      replace: (code, args) => this.#begin({ code }, args),
      guard: (transition, evaluate, args, code) => {
        if (code === undefined) return true;
        const watched = this.#begin({ code, guard: transitionIdOf(transition) }, args);
        return ((this.#running.at(-1) as Call).result = evaluate(watched));
      },
    });
    const code: unknown = machine.config.context;
    const context = (args: object): unknown => {
      const { event } = this.#begin({ code }, { context: {}, event: this.#start });
      const input = { get: () => Object(event).input, enumerable: true };
      return (code as (args: object) => unknown)(Object.defineProperty(args, 'input', input));
    };
    if (typeof code === 'function') this.#copy.config = { ...machine.config, context };
  }

  constantsOf(code: unknown): Constants {
    const constants = this.#constants.get(code) ?? constantsOf(code, this.#machine);
    this.#constants.set(code, constants);
    return constants;
  }

  /** In their order. If the step throws, the last one has thrown. */
  callsOf(visit: Visit): Call[] {
    const calls = this.#calls.get(visit) ?? this.#repeat(visit, ({ value }) => value);
    this.#calls.set(visit, calls);
    return calls;
  }

  isOf(shape: Shape, value: unknown): boolean {
    return this.#inventor.shapeOf(value) === shape;
  }

  /** Whether the read is of an invented object, or looks up a placeholder. */
  isInvented({ owner, key }: Read): boolean {
    return (this.#inventor.shapeOf(owner) ?? this.#inventor.shapeOf(key)) !== undefined;
  }

  /** What one of the step's calls would do if it read `value` in place of `old`. That costs one step, however far back `old` comes from. */
  callWith(visit: Visit, call: Call, old: unknown, value: unknown): Call | undefined {
    const calls = this.#repeat(visit, (read) => (read.value === old ? value : read.value));
    return calls[this.callsOf(visit).indexOf(call)];
  }

  /** For a step that has thrown, the read whose null or undefined it has used as the error says. */
  nullUsedIn(visit: Visit): Read | undefined {
    const calls = this.callsOf(visit);
    const message = errorMessage(visit.fault?.error);
    const [, field] = /(?:reading|setting|property|search for) '([^']*)'/.exec(message) ?? [];
    const used = field ?? (/not iterable/.test(message) ? Symbol.iterator : undefined);
    const [, called] = /([\w$]+) is not a function/.exec(message) ?? [];
    const nulls = calls.at(-1)?.reads.filter(({ value }) => (value ?? null) === null) ?? [];
    return nulls.slice(-4).findLast(({ path, key }) => {
      if (called !== undefined && called !== key) return false;
      const uses: unknown[] = [];
      const use = (_: unknown, name?: unknown): never => {
        uses.push(name);
        throw new TypeError('The use is known.');
      };
      const trap = new Proxy(() => {}, { get: use, set: use, has: use, apply: use, ownKeys: use });
      const isIt = (read: Read) =>
        this.#running.length >= calls.length - 1 && read.path.join() === path.join();
      this.#repeat(visit, (read) => read.value ?? (isIt(read) ? trap : read.value));
      return uses.length > 0 && (used === undefined || uses[0] === used);
    });
  }

  /** Learns how the step uses the placeholders that it reads, and which fields it misses. Returns whether data changes. */
  learn(visit: Visit): boolean {
    const { version } = this.#inventor;
    if (this.#learned.get(visit) !== version) this.#learn(visit);
    this.#learned.set(visit, version);
    return this.#inventor.version !== version;
  }

  #learn(visit: Visit): void {
    const inventor = this.#inventor;
    const { version } = inventor;
    const [start] = pathTo(visit);
    for (const old of [visit.before?.state, start?.state].filter(() => visit.before))
      this.#learnTypes(visit.state?.context, old?.context, ['context']);
    if (inventor.version !== version) return;

    const reads = this.callsOf(visit).flatMap((call) => call.reads);
    for (const { owner, key } of reads)
      if (Array.isArray(owner))
        inventor.shapeOf(key)?.learn({ kind: 'number', length: Math.max(2, owner.length) });
    const texts = reads.map(({ value }) => value).filter((value) => typeof value === 'string');
    const placeholders = new Set(texts.filter((text) => inventor.shapeOf(text)));
    if (placeholders.size === 0 && !reads.some(({ owner }) => inventor.shapeOf(owner))) return;

    // A spy is no text, so it may end a function early, and hide the use of the others.
    const seen = this.#spyOn(visit, placeholders).flatMap((call) => call.reads);
    if (placeholders.size > 1 && seen.length < reads.length)
      for (const one of placeholders.values().take(8))
        if (inventor.version === version) this.#spyOn(visit, new Set([one]));
    if (seen.length < reads.length) this.#spyOn(visit, new Set());
  }

  /** The invented values that a function's reads may depend on, the most direct ones first. */
  sourcesOf(visit: Visit, { reads, spreads }: Pick<Call, 'reads' | 'spreads'>): Source[] {
    const found = new Map<string, Source>();
    const traced = new Set<string>();
    const ids = new Map<Shape, number>();
    const queue = [{ step: visit, reads, spreads, depth: 0 }];
    for (const { step, depth, ...call } of queue) {
      const path = pathTo(step).toReversed();
      const add = (isIt: (part: Part, step: Visit) => boolean): boolean =>
        path.some((one) => {
          const part = one.parts?.find((other) => isIt(other, one));
          if (!part) return false;
          const id = ids.get(part.shape) ?? ids.set(part.shape, ids.size).size - 1;
          if (!found.has(`${one.depth} ${id}`))
            found.set(`${one.depth} ${id}`, { ...part, step: one });
          return true;
        });

      for (const spread of call.spreads)
        add(
          ({ value, shape }, one) =>
            value === spread || (shape === shape.root && one.event === spread),
        );
      for (const { owner, key, path: place, value } of call.reads.toReversed()) {
        const shape = this.#inventor.shapeOf(owner);
        const inner = shape?.fields.get(key) ?? (/^(\d+|\(\))$/.test(key) && shape?.item);
        if (shape) {
          const isOwner = (part: Part, one: Visit) => part.owner === owner || one.event === owner;
          add((part, one) => part.shape === inner && isOwner(part, one));
          if (shape.kind === 'list') add((part) => part.value === owner);
          continue;
        }
        if (this.#inventor.shapeOf(value) && add((part) => part.value === value)) continue;
        const [root] = place;
        const mark = `${step.depth} ${place.join()}`;
        if (root !== 'context' || depth >= WRITERS_MAX || traced.has(mark)) continue;
        if (isPlain(value) || typeof value === 'function') continue;
        traced.add(mark);
        for (const writer of this.#writersOf(path, place.slice(1))) {
          // A value that was only copied has one source.
          const copied = writer.reads.filter(
            (read) =>
              read.value === value && (value ?? null) !== null && read.path.join() !== place.join(),
          );
          queue.push({ ...writer, ...(copied.length > 0 && { reads: copied }), depth: depth + 1 });
          if (copied.length > 0) break;
        }
      }
    }
    return [...found.values()].slice(0, SOURCES_MAX);
  }

  /** The calls that may have set a field, the latest first. One that sets it to its old value only names it. */
  *#writersOf(path: readonly Visit[], place: readonly string[]) {
    const [field = ''] = place;
    let left = WRITERS_MAX;
    for (const step of path) {
      const [old, now] = [step.before?.state?.context, step.state?.context];
      if (old === now && step.state) continue;
      const isChanged =
        !step.before || (step.state && !Object.is(valueAt(old, place), valueAt(now, place)));
      for (const { code, reads, spreads } of this.callsOf(step)) {
        const { assignment = code === this.#machine.config.context && code } = Object(code);
        const isNamed =
          typeof assignment === 'function'
            ? isChanged || this.constantsOf(code).words.has(field)
            : field in Object(assignment);
        if (isNamed && (isChanged || place.length === 1)) {
          left--;
          yield { step, reads, spreads };
        } else if (isNamed || typeof assignment === 'function') yield { step, reads: [], spreads };
      }
      if (left <= 0) return;
    }
  }

  /** A placeholder that is stored in the context gets the type of the value that it replaces. */
  #learnTypes(value: unknown, old: unknown, path: string[]): void {
    if (value === old || path.length > 5) return;
    const shape = this.#inventor.shapeOf(value);
    if (shape) shape.isStored = true;
    // Text that `+` has made from text shows that its other part is no number.
    if (!shape && typeof value === 'string' && typeof old !== 'number')
      for (const [text] of value.matchAll(/[\w$]+-\d+/g))
        this.#inventor.shapeOf(text)?.learn({ isKey: true });
    if (
      typeof value === 'string' &&
      ![...partsOf(old).keys(), old].some((one) => this.#inventor.shapeOf(one))
    )
      shape?.learnFrom(old, path);
    if (!isPlain(value) && !Array.isArray(value)) return;
    for (const [key, item] of entriesOf(value).slice(0, 50))
      this.#learnTypes(item, valueAt(old, [Array.isArray(old) ? '0' : key]), [...path, key]);
  }

  #spyOn(visit: Visit, placeholders: ReadonlySet<unknown>): Call[] {
    const spies = new Spies(() => Object(this.#running.at(-1)?.code).type === 'xstate.stopChild');
    // A value that is only tried as a key names no field.
    const varied = new Set(
      pathTo(visit).flatMap(({ parts = [], stimulus: { guess } }) =>
        parts.flatMap(({ shape, value }) =>
          shape.isKey && guess?.choices.has(shape) ? String(value) : [],
        ),
      ),
    );
    const see = ({ owner, key, value }: Read): unknown => {
      const inner = placeholders.has(value) && this.#inventor.shapeOf(value);
      if (inner) return spies.of(inner);
      const shape = this.#inventor.shapeOf(owner);
      const isKnown =
        shape?.fields.has(key) && (shape.fields.get(key)?.usual !== EXTRA || key in owner);
      if (!shape || isKnown || varied.has(key) || !isFieldName(key) || key === '()') return value;
      if (Array.isArray(owner)) {
        const index = Number(key);
        if (index >= Math.max(2, owner.length) && index < 8) shape.learn({ length: index + 1 });
        return value;
      }
      if (shape === shape.root && (shape.key ? key !== shape.key : key === 'type')) return value;
      if (value === undefined) return spies.of(shape.field(key));
      // An error has a name and a message from the start.
      if (kindOf(value) === 'text' && key !== 'stack')
        shape.field(key, { kind: 'text', isSized: true, usual: { value } });
      return value;
    };

    const calls = this.#repeat(visit, see, (effects) => {
      // XState only passes these on, so no spy sees their use.
      for (const { type, params } of effects.filter((one) => one.type.startsWith('xstate.'))) {
        if (type === 'xstate.stopChild') continue;
        const { to, delay, event } = Object(params);
        spies.shapeOf(to)?.learnRef();
        spies.shapeOf(delay)?.learn({ kind: 'number' });
        spies.shapeOf(event)?.learn({ kind: 'object' }).field('type');
      }
    });
    spies.settle();
    return calls;
  }

  #begin(call: Pick<Call, 'code' | 'guard' | 'isInvariant'>, args: GuardArgs): GuardArgs {
    // A function for `params` runs just before its action, and reads for it.
    const last = this.#running.at(-1);
    const isParams =
      last && !last.guard && !('resolve' in Object(last.code)) && 'resolve' in Object(call.code);
    const { reads = [], spreads = [] } =
      isParams && last.code !== this.#machine.config.context ? last : {};
    this.#running.push({ ...call, reads: [...reads], spreads: [...spreads] });
    const [context, event] = [
      this.#watch(args.context, ['context']),
      this.#watch(args.event, ['event']),
    ];
    return { ...args, context, event };
  }

  #repeat(
    visit: Visit,
    see: (read: Read) => unknown,
    onEffects?: (effects: readonly Effect[]) => void,
  ): Call[] {
    if (visit.fault?.error instanceof EndlessStep) return [];
    const calls: Call[] = (this.#running = []);
    this.#start = visit.event;
    this.#watch = createWatch({
      opens: (value) => typeof value !== 'string' && this.#inventor.shapeOf(value) !== undefined,
      see(read) {
        const { reads = [] } = calls.at(-1) ?? {};
        // The last read tells why a function has thrown.
        reads[Math.min(reads.length, READS_MAX)] = read;
        return see(read);
      },
      onSpread: (owner) => {
        const shape = this.#inventor.shapeOf(owner);
        if (shape && !Array.isArray(owner)) calls.at(-1)?.spreads.push(owner);
        if (!Array.isArray(owner)) shape?.learn({ isSpread: true });
      },
    });

    const { state } = visit;
    const check = (): void => {
      for (const code of state && visit.fault?.kind !== 'NaN'
        ? Object.values(this.#model.always ?? {})
        : []) {
        const { context } = this.#begin(
          { code, isInvariant: true },
          { context: state?.context, event: {} },
        );
        const result: unknown = code({ ...state, context } as never);
        if (isThenable(result)) abandon(result);
        if (!((calls.at(-1) as Call).result = Boolean(result))) return;
      }
    };
    const effects = withClonableProxies(() =>
      this.#steps.repeat(this.#copy, visit, onEffects !== undefined, check),
    );
    onEffects?.(effects);
    this.#steps.cost += calls.reduce((sum, { reads }) => sum + reads.length, 0) / 20;
    return calls;
  }
}
