/** Decides whether a failure is the machine's own, or may be due to the shape of invented data. */
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { OTHER_KINDS, candidatesFor, seenBy } from './candidates.ts';
import type { GraphParts } from './graph.ts';
import {
  EXTRA,
  isDoubtful,
  kindOf,
  usualChoice,
  type Choice,
  type Part,
  type Shape,
} from './invented.ts';
import type { Call, Probes, Source } from './probes.ts';
import { faultKey, faultText, hasDoubtfulData, pathTo, type Visit } from './steps.ts';
import { valueAt } from './values.ts';
import { WRONG_TYPE, extrasFor, lacksData, replay, settled } from './variants.ts';
import { EndlessStep } from './watchdog.ts';

/** The methods with which code takes text apart. */
const PARSERS = ['test', 'exec', 'match', 'matchAll', 'split', 'startsWith', 'endsWith', 'parse'];

/** Errors that no value causes. */
const WRONG_CODE = /constant variable|not extensible|read only|before initialization/;

/** `likely`: no other data avoids it on this path, but what avoids it on another path counts too. */
type Verdict = 'own' | 'likely' | 'data';

export class Evidence {
  readonly #parts: GraphParts;
  readonly #probes: Probes;
  /** By failure, the shapes in which other text has avoided it on some path. */
  readonly #culprits = new Map<string, Set<Shape>>();

  constructor(parts: GraphParts) {
    this.#parts = parts;
    this.#probes = parts.probes;
  }

  /** Keeps the failures that data of the right shape would not avoid. */
  filter(visits: readonly Visit[], isWorthIt = (_visit: Visit) => true): Visit[] {
    const verdicts = visits.map((visit) => isWorthIt(visit) && this.#judge(visit));
    // An id that matches no item is at fault also where there are no items to try.
    const hasCulprit = (visit: Visit): boolean =>
      pathTo(visit).some(({ parts }) =>
        parts?.some(({ shape }) => this.#culprits.get(faultKey(visit))?.has(shape)),
      );
    return visits.filter(
      (visit, at) => verdicts[at] === 'own' || (verdicts[at] === 'likely' && !hasCulprit(visit)),
    );
  }

  /** For a step that has broken an asynchronous invariant, which no variant can await. */
  isTrusted(visit: Visit): boolean {
    const reads = this.#probes
      .callsOf(visit)
      .flatMap((call) => (call.isInvariant ? call.reads : []));
    return (
      !hasDoubtfulData(visit) ||
      (!this.#probes.sourcesOf(visit, { reads, spreads: [] }).some(isDoubtful) &&
        this.#withoutDoubts(visit).every(
          (other) => other.depth < visit.depth || other.taken.join() !== visit.taken.join(),
        ))
    );
  }

  #judge(visit: Visit): Verdict {
    const { kind, error } = visit.fault ?? {};
    const missing = kind === 'exception' && lacksData(visit) && this.#probes.nullUsedIn(visit);
    // The lookup of another actor gives undefined here.
    if (kind === 'exception' && visit.missingActor !== undefined && Object(missing).value !== null)
      return 'data';
    if (this.#parts.model.guess === false || faultText(visit).endsWith(' is not defined'))
      return visit.stimulus.isInvented ? 'data' : 'own';
    if (error instanceof EndlessStep) return hasDoubtfulData(visit) ? 'data' : 'own';
    if (kind !== 'stuck' && faultKey(settled(this.#parts, visit)) !== faultKey(visit))
      return 'data';

    const call = this.#failedCall(visit);
    if (missing && !this.#probes.isInvented(missing))
      return this.#judgeNull(visit, { ...call, reads: [missing], spreads: [] });

    // A spread may never be given such a field, so the machine may be in a state that cannot occur.
    const isExtra = ({ shape, value }: Part) => shape.usual === EXTRA && value !== undefined;
    const isOwnError =
      kind === 'exception' && !lacksData(visit) && !faultText(visit).startsWith('Unable to send');
    if (!isOwnError && pathTo(visit).some(({ parts }) => parts?.some(isExtra))) return 'data';

    const sources = this.#probes.sourcesOf(visit, call);
    const others = this.#withoutDoubts(visit);
    // A placeholder in place of a union's member gets the chance to be repaired.
    const isSuspect = (one: Source) =>
      isDoubtful(one) && !(isOwnError && one.choice.kind === 'text');
    if (sources.some(isSuspect) || others.some((one) => this.#differs(visit, one))) return 'data';
    const plainer = others.find(
      (one) => faultKey(one) === faultKey(visit) && doubtsIn(one) < doubtsIn(visit),
    );
    if (plainer) return this.#judge(plainer);
    if (kind === 'exception' || kind === 'NaN') return this.#judgeCrash(visit, call, sources);

    // Other data that keeps an invariant would hide that it can be broken, so only the type may change.
    const types = kind === 'invariant' ? OTHER_KINDS.slice(1, 5) : [];
    const isAtFault = (one: Source): boolean =>
      this.#lacksField(visit, call, one) ||
      (one.shape.kind === undefined && isText(one) && this.#differsWith(visit, one.shape, types));
    return sources.some(isAtFault) ? 'data' : 'own';
  }

  #judgeCrash(visit: Visit, call: Call, sources: readonly Source[]): Verdict {
    const text = faultText(visit);
    if (visit.stimulus.isInvented && call.reads.some(({ key }) => key === 'type')) return 'data';
    const [, method] = /([\w$]+) is not a function/.exec(text) ?? [];
    const used = call.reads.findLast(({ key }) => method === undefined || key === method);
    if (WRONG_TYPE.test(text) && used && this.#probes.isInvented(used)) return 'data';
    if (this.#hasCulprit(visit, call, sources, false)) return 'data';

    // The machine may parse or look up text in a way that no known value satisfies.
    const { words } = this.#probes.constantsOf(call.code);
    const takesApart = PARSERS.some((one) => words.has(one));
    const isRefused = Object(visit.fault?.error).name !== 'Error' || lacksData(visit);
    const isParsed = (one: Source): boolean =>
      isText(one) &&
      one.choice !== one.shape.usual &&
      (takesApart ? one.shape.isKey || one.shape.isSized : one.shape.isKey && isRefused);
    return !WRONG_TYPE.test(text) && !WRONG_CODE.test(text) && sources.some(isParsed)
      ? 'data'
      : 'likely';
  }

  /** The function has found null in the context. Invented data may have selected the branch that left it there, which is no excuse. */
  #judgeNull(visit: Visit, call: Call): Verdict {
    const place = call.reads[0]?.path.slice(1) ?? [];
    const hasValue = ({ before, state }: Visit): boolean =>
      [before?.state, state].some((one) => (valueAt(one?.context, place) ?? null) !== null);
    if (this.#withoutDoubts(visit).some((other) => this.#differs(visit, other) && hasValue(other)))
      return 'data';

    const writers = this.#probes.sourcesOf(visit, call);
    const isCause = (one: Source): boolean =>
      isDoubtful(one)
        ? one.value !== false
        : isText(one) && one.shape.isKey && one.step.before !== undefined;
    if (writers.length === 0) return 'own';
    if (writers.some(isCause) && !this.#isInitial(visit, place)) return 'data';
    return this.#hasCulprit(visit, call, writers, true) ? 'data' : 'likely';
  }

  /** Whether the place has held null since the start. */
  #isInitial(visit: Visit, place: readonly string[]): boolean {
    const path = pathTo(visit).slice(0, -1);
    return path.length > 0 && path.every(({ state }) => valueAt(state?.context, place) === null);
  }

  /** The path with the usual value in place of each doubtful one in turn. */
  #withoutDoubts(visit: Visit): Visit[] {
    return pathTo(visit).flatMap(({ parts = [], depth }) =>
      [...new Set(parts.filter(isDoubtful).map(({ shape }) => shape))].map((shape) =>
        replay(this.#parts, visit, [{ depth, shape, choice: usualChoice(shape) }]),
      ),
    );
  }

  /** A number that is not one may come from any action, and a state is stuck because of all its guards. */
  #failedCall(visit: Visit): Call {
    const all = this.#probes.callsOf(visit);
    const calls = /NaN|stuck/.test(visit.fault?.kind ?? '') ? all : all.slice(-1);
    return {
      code: calls.length === 1 ? calls[0]?.code : calls.map(({ code }) => code),
      reads: calls.flatMap(({ reads }) => reads),
      spreads: calls.flatMap(({ spreads }) => spreads),
    };
  }

  #hasCulprit(visit: Visit, call: Call, sources: readonly Source[], mayBeBranch: boolean): boolean {
    const culprit = sources.find(
      (one) => this.#lacksField(visit, call, one) || this.#isAvoided(visit, call, one, mayBeBranch),
    );
    const known = this.#culprits.get(faultKey(visit)) ?? new Set();
    if (culprit && isText(culprit)) this.#culprits.set(faultKey(visit), known.add(culprit.shape));
    return culprit !== undefined;
  }

  /** A spread may be meant to supply a field. It is not meant to replace a value that the machine has no trouble using. */
  #lacksField(visit: Visit, call: Call, source: Source): boolean {
    const isSet = (key: string): boolean =>
      !lacksData(visit) &&
      call.reads.some((read) => read.key === key && (read.value ?? null) !== null);
    return extrasFor(source, call, this.#probes, visit)
      .filter(({ key }) => !isSet(key))
      .some((shape) => this.#differsWith(visit, shape, [{ kind: shape.kind ?? 'text' }]));
  }

  /** Whether other data in one place changes the failure. False and null only skip code, so they repair nothing. */
  #isAvoided(visit: Visit, call: Call, source: Source, mayBeBranch: boolean): boolean {
    const { shape, choice, step, value } = source;
    const differs = (choices: readonly Choice[]) => this.#differsWith(visit, shape, choices);
    const lists = (...lengths: number[]) =>
      lengths.map((items): Choice => ({ kind: 'list', items }));
    if (shape === shape.root) return false;
    // A list that fails with one item too is a tuple.
    if (Array.isArray(value))
      return (value.length > 0 || !differs(lists(1))) && differs(lists(2, 3, 4));
    if (WRONG_TYPE.test(errorMessage(visit.fault?.error)) && differs(OTHER_KINDS)) return true;

    const calls = [call, ...(step === visit ? [] : this.#probes.callsOf(step))];
    const seen = seenBy(calls).filter((one) => !one.isOdd && typeof one.value === typeof value);
    // Only an index or an argument with a range rules numbers out.
    const hasRange = !shape.isCounted || visit.fault?.error instanceof RangeError;
    if (shape.kind === 'number') return hasRange && differs([...seen, { value: 0 }, { value: 1 }]);
    const others = candidatesFor(source, calls, this.#probes, faultText(visit));
    if (shape.kind !== undefined && shape.kind !== 'text')
      return !mayBeBranch && differs(others.filter(({ prototype }) => prototype));
    if (mayBeBranch || (choice !== shape.usual && shape.literals.has(value))) return differs(seen);
    const isOfKind = (one: Choice) => !shape.kind || (one.kind ?? kindOf(one.value)) === 'text';
    return differs(others.filter((one) => (one.kind ?? one.value) && isOfKind(one)));
  }

  /** The value changes in all steps, so that equal values stay equal. */
  #differsWith(visit: Visit, shape: Shape, choices: readonly Choice[]): boolean {
    const steps = pathTo(visit).filter(({ stimulus }) => stimulus.guess?.root === shape.root);
    return choices.some((choice) => {
      const varied = replay(
        this.#parts,
        visit,
        steps.flatMap(({ depth }) => [
          { depth, shape, choice },
          ...(choice.items ? [{ depth, shape: shape.item, choice: usualChoice(shape.item) }] : []),
        ]),
      );
      const other = shape.usual === EXTRA ? settled(this.#parts, varied) : varied;
      // With a field that the spread may have, the machine does not even get here.
      if (shape.usual === EXTRA && other.depth < visit.depth) return true;
      if (!this.#differs(visit, other)) return false;
      // Another error shows that the machine judges the value, unless the value has only broken earlier code.
      const reads = (one: Visit) => this.#probes.callsOf(one).flatMap((call) => call.reads).length;
      return !lacksData(other) || reads(other) > reads(visit) || shape.usual === EXTRA;
    });
  }

  /** Whether `other` takes the same transitions, and does not fail as `visit` does. */
  #differs(visit: Visit, other: Visit): boolean {
    const message = faultText(visit);
    if (other.depth !== visit.depth || faultText(other) === message) return false;
    // A guard that threw has not chosen a transition yet, so it only has to be asked again.
    const { guard } =
      (message.startsWith('Unable to evaluate guard') && this.#probes.callsOf(visit).at(-1)) || {};
    return guard === undefined
      ? visit.taken.every((id, at) => other.taken[at] === id)
      : this.#probes.callsOf(other).some((call) => call.guard === guard);
  }
}

const isText = ({ value }: Source): boolean => typeof value === 'string';

const doubtsIn = (visit: Visit): number =>
  pathTo(visit).flatMap(({ parts = [] }) => parts.filter(isDoubtful)).length;
