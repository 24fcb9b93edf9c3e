/** Keeps the failures of a search that the real runtime shows too. */
import type { AnyMachineSnapshot } from 'xstate';
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { transitionIdOf } from '../../charts/chart.ts';
import { isPromiseLogic } from '../explore/stubs.ts';
import { failureOf } from '../failure-text.ts';
import { awaitInvariants, hasAsyncInvariant } from '../invariants.ts';
import { eventName, stateName } from '../model-paths.ts';
import { withPinnedImports } from '../pinned.ts';
import { isTimeout } from '../replay/real-run.ts';
import { Replay, doubtWarning, type Verdict } from '../replay/replay.ts';
import type { Evidence } from './evidence.ts';
import type { GraphParts } from './graph.ts';
import { faultKey, firstOfEach, isIgnored, pathTo, type Visit } from './steps.ts';

/** The paths of one broken asynchronous invariant that are replayed to find one that can happen. */
const REPLAYS_MAX = 20;

/** Any event can be sent at once, so only a timer, or a message to the machine itself, rules a step out. */
const mayBeImpossible = (visit: Visit): boolean => isTimeout(visit) || !!visit.before?.hasSent;

/** Searches again, and continues only the steps that `isKept` accepts. */
type SearchAgain = (isKept: (visit: Visit) => boolean) => readonly Visit[];

export class Confirmation {
  readonly warnings: string[] = [];
  readonly #parts: GraphParts;
  readonly #evidence: Evidence;
  readonly #searchAgain: SearchAgain;
  readonly #replay: Replay;
  readonly #verdicts = new Map<Visit, Promise<Error | undefined>>();
  #possible: readonly Visit[] | undefined;

  constructor(parts: GraphParts, evidence: Evidence, searchAgain: SearchAgain) {
    const { machine, model, steps } = parts;
    this.#parts = parts;
    this.#evidence = evidence;
    this.#searchAgain = searchAgain;
    this.#replay = new Replay(machine, model, (length) => (steps.cost += length / 2));
  }

  /** Whether the runtime can take the path. */
  takes(visit: Visit): Verdict {
    return this.#replay.takes(pathTo(visit), visit.before?.state?.value);
  }

  /**
   * A state is continued only once, so a path that cannot happen may hide one that can. For such a failure, the search
   * is repeated without those paths.
   */
  filter(suspects: readonly Visit[], covered: ReadonlySet<string>): Visit[] {
    const doubts = new Map<string, string>();
    const isReal = (visit: Visit): boolean => {
      if (visit.real) return true;
      const { kind, error } = visit.fault ?? {};
      const verdict =
        kind === 'stuck' ? this.takes(visit) : this.#replay.fails(pathTo(visit), error);
      if (verdict.type === 'real') visit.real = verdict.real;
      if (verdict.type === 'unknown' && !doubts.has(faultKey(visit))) {
        const { message } = failureOf(visit, error);
        doubts.set(faultKey(visit), doubtWarning(this.#parts.machine.id, verdict.doubt, message));
      }
      return verdict.type === 'real';
    };
    const open = new Set(suspects.map(faultKey));
    const real = suspects.filter(
      (one) => open.has(faultKey(one)) && isReal(one) && open.delete(faultKey(one)),
    );
    if (open.size === 0) return real;

    const keep = (visit: Visit): void => {
      const key = faultKey(visit);
      if (!open.has(key) || doubts.has(key) || !isReal(visit)) return;
      if (this.#evidence.filter([visit]).length > 0 && open.delete(key)) real.push(visit);
    };
    this.#searchAgain((visit) => {
      if (isIgnored(visit)) markIfStuck(visit, covered);
      if (visit.fault) keep(visit);
      if (visit.fault || open.size === 0) return false;
      if (!mayBeImpossible(visit)) return true;

      const verdict = this.takes(visit);
      // The timers that fire along the path may lead to the failure.
      if (verdict.type === 'real' && verdict.real.fault)
        keep({ ...visit, fault: verdict.real.fault });
      return verdict.type === 'real';
    });
    this.warnings.push(...[...open].flatMap((key) => doubts.get(key) ?? []));
    return real;
  }

  /** Resolves to those of the steps that are the first on their path to break an asynchronous invariant. */
  async lateFailures(steps: readonly Visit[], mayRepeat = true): Promise<Visit[]> {
    if (!hasAsyncInvariant(this.#parts.model)) return [];
    const failureIn = async (visit: Visit): Promise<Visit[]> => {
      const errors = await Promise.all(pathTo(visit).map((one) => this.#verdictOn(one)));
      const error = errors.pop();
      if (
        !error ||
        errors.some(Boolean) ||
        !withPinnedImports(() => this.#evidence.isTrusted(visit))
      )
        return [];
      return [{ ...visit, fault: { kind: 'invariant', error } }];
    };
    const suspects = (await Promise.all(steps.map(failureIn))).flat();
    const real = [];
    for (const visit of firstOfEach(suspects, REPLAYS_MAX, faultKey))
      if (
        await this.#replay.breaksLate(pathTo(visit), visit.before?.state?.value, visit.fault?.error)
      )
        real.push(visit);
    if (real.length > 0 || suspects.length === 0 || !mayRepeat)
      return firstOfEach(real, 1, faultKey);

    const failing = new Set(suspects.map(({ taken }) => taken.join()));
    this.#possible ??= this.#searchAgain(
      (visit) => !visit.fault && (!mayBeImpossible(visit) || this.takes(visit).type === 'real'),
    );
    const others = this.#possible.filter(({ taken }) => failing.has(taken.join()));
    return this.lateFailures(others, false);
  }

  #verdictOn(visit: Visit): Promise<Error | undefined> {
    const verdict =
      this.#verdicts.get(visit) ??
      awaitInvariants(visit.state as AnyMachineSnapshot, this.#parts.model);
    this.#verdicts.set(visit, verdict);
    return verdict;
  }
}

/**
 * A state is stuck if it waits only for one promise, and ignores a result of it. That proves
 * nothing while some guard for the result has never been true.
 */
export function markIfStuck(visit: Visit, covered: ReadonlySet<string>): void {
  const { event } = visit;
  const state = visit.before?.state as AnyMachineSnapshot;
  const [child, ...others] = Object.values<{ logic?: never } | undefined>(state.children);
  if (!event.type.startsWith('xstate.done.actor.') || others.length > 0) return;
  if (!child?.logic || !isPromiseLogic(child.logic)) return;
  const all = activeNodesOf(state).flatMap(({ transitions }) => [...transitions.values()].flat());
  if (all.some(({ eventType }) => !/^xstate\.(done|error)\./.test(eventType))) return;
  const results = all.filter(({ eventType }) => eventType === event.type);
  if (visit.stimulus.guess && !results.every((one) => covered.has(transitionIdOf(one)))) return;
  const name = stateName(state) || state.machine.id;
  const message = `The machine is stuck in ${name}: no transition takes this result of ${eventName(state, event)}, and the state handles no other event.`;
  visit.fault = { kind: 'stuck', error: new Error(message) };
  visit.taken.push(
    ...(results[0] ? [transitionIdOf(results[0])] : (visit.before?.taken.slice(-1) ?? [])),
  );
}
