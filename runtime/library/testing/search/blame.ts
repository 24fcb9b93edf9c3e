/** Recognizes the failures that are the machine's own, although their path has guessed data. */
import type { AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { forceable, type Rerun } from '../behaviour/forcing.ts';
import { partsOf } from '../in-place.ts';
import { EndlessStep } from './watchdog.ts';
import { watchReads, type Read } from './reads.ts';
import { pathTo, type Steps, type Visit } from './steps.ts';
import type { Guessed, Variants } from './variants.ts';

/** XState replaces the error of a guard, and keeps only its message. */
const isNullAccess = ({ fault }: Visit): boolean =>
  /Cannot (read|set|destructure) propert|is not iterable/.test(errorMessage(fault?.error));

/** Only its name tells an event that an app always sends first from one that a user may leave out. */
export const isSetup = ({ event, before, state }: Visit): boolean =>
  /^(init(iali[sz]e)?|setup|start|set.*refs?)$/i.test(event.type) &&
  Object.keys(event).length > 1 &&
  JSON.stringify(state?.value) === JSON.stringify(before?.state?.value);

export class Blame {
  readonly #variants: Variants;
  /** Steps of a copy of the machine, which reports the function that throws. */
  readonly #steps: Steps;
  #reads: Read[] | undefined;

  constructor(
    machine: AnyStateMachine,
    variants: Variants,
    createSteps: (copy: AnyStateMachine) => Steps,
  ) {
    const skips = (error: unknown, rerun: Rerun): never => {
      this.#reads ??= watchReads(rerun);
      throw error;
    };
    const copy = forceable(machine, {
      skips,
      guard(_, evaluate, args) {
        try {
          return evaluate();
        } catch (error) {
          return skips(error, (watch) => evaluate(watch(args)));
        }
      },
    });
    this.#variants = variants;
    this.#steps = createSteps(copy);
  }

  /** Whether a guess only selected a branch of the machine's code, and that branch leads to a crash. */
  isOnBranch(visit: Visit): boolean {
    const isPossible =
      this.#variants.guessesIn(visit).every(({ choice }) => choice.doubt < 2) &&
      pathTo(visit).every(
        ({ stimulus, missingActor }) => !stimulus.isInvented && missingActor === undefined,
      );
    return (
      isPossible && isNullAccess(visit) && this.#dependsOnBranch(visit, this.#replay(visit), true)
    );
  }

  /** For a failure that no other guess avoids: whether real data would not avoid it either. */
  isCertain(visit: Visit): boolean {
    const { kind, error } = visit.fault ?? {};
    const guesses = this.#guessesBehind(visit);
    if (guesses.length === 0 || kind === 'invariant' || error instanceof EndlessStep) return true;
    if (errorMessage(error).endsWith(' is not defined')) return true;
    if (kind === 'stuck' && !visit.taken[0]?.includes(`|${visit.event.type}|`)) return true;
    if (kind !== 'exception') return guesses.every(({ choice }) => choice.doubt === 0);

    const replay = this.#replay(visit);
    if (!replay.reads) return false;
    const last = replay.reads.at(-1);
    // No guess is null.
    if (!last || (last.value === null && isNullAccess(visit))) return true;

    const isOlderThanGuesses =
      guesses.every(({ at }) => at === visit.depth) && replay.context.has(last.owner);
    const isGuessedKey = guesses.some(({ choice }) => String(choice.value) === last.key);
    if (isOlderThanGuesses && last.value === undefined && !isGuessedKey && isNullAccess(visit))
      return true;
    return (
      (isOlderThanGuesses && !readsGuess(replay, guesses)) || this.#dependsOnBranch(visit, replay)
    );
  }

  /** Whether the path crashes on missing data only because it does not begin with the step `setup`. */
  lacksSetup(visit: Visit, setup: Visit): boolean {
    const path = pathTo(visit);
    if (!isNullAccess(visit) || path.some(({ event }) => event.type === setup.event.type))
      return false;

    const stimuli = path.map(({ stimulus }) => stimulus).toSpliced(1, 0, setup.stimulus);
    const other = this.#steps.follow(undefined, stimuli);
    const isAlike = other.depth > visit.depth && other.taken[0] === visit.taken[0];
    return isAlike && errorMessage(other.fault?.error) !== errorMessage(visit.fault?.error);
  }

  /** The guesses of the last step, and of the earlier steps that changed the context. */
  #guessesBehind(visit: Visit): Guessed[] {
    const path = pathTo(visit);
    return this.#variants.guessesIn(visit).filter(({ at, shape, choice }) => {
      const isData =
        shape.key !== 'event' && (choice.isBuilt || (choice.items ?? choice.value) !== undefined);
      return (
        isData && (at === visit.depth || path[at]?.state?.context !== path[at - 1]?.state?.context)
      );
    });
  }

  #dependsOnBranch(visit: Visit, replay: Replay, isStrict = false): boolean {
    const guesses = this.#guessesBehind(visit);
    return guesses.some(
      (guess) =>
        !readsGuess(replay, guesses, guess) &&
        this.#variants.otherBranchWorks(visit, guess, isStrict),
    );
  }

  #replay(visit: Visit): Replay {
    this.#reads = undefined;
    const last = this.#steps.follow(
      undefined,
      pathTo(visit).map(({ stimulus }) => stimulus),
    );
    const events = pathTo(last).flatMap(({ stimulus, event }) => (stimulus.guess ? [event] : []));
    return {
      reads: this.#reads,
      guessed: partsOf(events),
      context: partsOf(last.before?.state?.context),
    };
  }
}

interface Replay {
  /** What the throwing function read. Undefined if it is the machine's `context` function. */
  readonly reads: readonly Read[] | undefined;
  /** The objects that were guessed, and those of the context before the last step. */
  readonly guessed: ReadonlyMap<unknown, unknown>;
  readonly context: ReadonlyMap<unknown, unknown>;
}

/** Whether the function read a made-up value other than an empty `selector`, or missed something in a guessed object. */
function readsGuess(
  { reads, guessed }: Replay,
  guesses: readonly Guessed[],
  selector?: Guessed,
): boolean {
  const madeUp = guesses.filter(
    ({ choice }) => !choice.isLiteral && typeof choice.value !== 'boolean',
  );
  const isGuess = ({ owner, key, value }: Read): boolean => {
    if (value === undefined) return guessed.has(owner);
    if (value === '' && selector?.shape.names.has(key)) return false;
    return madeUp.some(({ choice }) => choice.value === value);
  };
  const last = reads?.at(-1)?.value;
  return !reads || reads.some(isGuess) || guessed.has(last) || last instanceof Error;
}
