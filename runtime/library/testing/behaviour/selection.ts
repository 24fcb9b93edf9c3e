/** Keeps the steps that show something which the steps so far do not. */
import { watchReads } from '../search/reads.ts';
import { isForced, stepsTo, type Step } from './file.ts';
import type { Option } from './names.ts';
import type { Outcome, Player, Verdict } from './player.ts';
import { isPlain, resetStandIns } from './stand-in.ts';

/** Something that a step shows. Up to `max` variants of a group are worth a step. */
type Feature = readonly [group: string, variant?: string, max?: number];

/** Equal steps are one object, so that each is played once. */
export class StepTable {
  readonly #next = new Map<Step | undefined, Map<string, Step>>();

  get({ before, trigger, data, forced }: Step): Step {
    const steps = this.#next.get(before) ?? new Map<string, Step>();
    const key = [trigger, data, ...forced].join('\n');
    const step = steps.get(key) ?? { before, trigger, data, forced };
    this.#next.set(before, steps.set(key, step));
    return step;
  }
}

export class Selection {
  readonly kept = new Set<Step>();
  readonly player: Player;
  readonly table: StepTable;
  readonly #shown = new Map<string, Set<string | undefined>>();
  /** The guards that were true in a kept step, each with that step's data. */
  readonly #accepted = new Set<string>();

  constructor(player: Player, table = new StepTable()) {
    this.player = player;
    this.table = table;
  }

  /** Also keeps the steps that lead to it. */
  keep(last: Step): Step {
    for (const step of stepsTo(last).filter((other) => !this.kept.has(other))) {
      this.kept.add(step);
      for (const { option, isTrue } of this.player.play(step).verdicts)
        if (isTrue) this.#accepted.add(`${option.name} ${step.data}`);
      for (const [group, variant] of this.#newFeatures(step))
        this.#shown.set(
          group,
          (this.#shown.get(group) ?? new Set<string | undefined>()).add(variant),
        );
    }
    return last;
  }

  isNew(step: Step): boolean {
    return !this.kept.has(step) && this.#newFeatures(step).length > 0;
  }

  keepIfNew(step: Step): void {
    if (this.isNew(step)) this.keep(step);
  }

  takes({ name }: Option): boolean {
    return this.#shown.has(name);
  }

  /** Whether the guard has had this result. With `isOwn`, a forced result does not count. */
  hasVerdict({ name }: Option, isTrue: boolean, isOwn = false): boolean {
    return this.#shown.has(`${name} ${isTrue}${isOwn ? ' by itself' : ''}`);
  }

  #newFeatures(step: Step): Feature[] {
    const outcome = this.player.play(step);
    return (outcome.state ? listFeatures(step, outcome, this.#accepted) : []).filter(
      ([group, variant, max = 1]) => {
        const variants = this.#shown.get(group);
        return !variants || (!variants.has(variant) && variants.size < max);
      },
    );
  }
}

/** Splits a result into what it is about, and its value. */
export const splitResult = (line: string): string[] => line.split(/(?: = | with )(.*)/s, 2);

const kindOf = (text: string): string =>
  /^(null|undefined|false|true|0|""|\[\]|\{\})$/.test(text) ? text : 'some';

function listFeatures(
  step: Step,
  { taken, verdicts, results, state, skips }: Outcome,
  accepted: ReadonlySet<string>,
): Feature[] {
  const isReal = !isForced(step);
  const features = taken.map(({ name }): Feature => [name]);
  if (!step.before) features.push(['start']);
  if (state?.status === 'error') features.push([`crash ${step.trigger}`]);
  if (skips === 0) features.push(...taken.map(({ name }): Feature => [`${name} with all actions`]));

  const effects = step.forced.length > 0 ? [] : results.filter((line) => !/^(→|via) /.test(line));
  for (const [subject, value = ''] of effects.map(splitResult))
    for (const option of [taken[0], taken.at(-1)])
      features.push([
        `${option?.name ?? step.trigger} ${subject?.replace(/\d+/g, '')}`,
        isReal || value.includes('<') ? kindOf(value) : value,
        2,
      ]);

  for (const verdict of verdicts) {
    const group = `${verdict.option.name} ${verdict.isTrue}`;
    features.push([group]);
    if (verdict.isOwn) features.push([`${group} by itself`]);
    if (!isReal) continue;

    const reads = guardReads(verdict);
    features.push(
      [`${group} kinds`, reads.map(([key, value]) => key + kindOf(value)).join(), 4],
      [`${group} numbers`, reads.filter(([, value]) => /^[-[]?\d/.test(value)).join(), 3],
    );
    // Refusals of bad data must not crowd out the step in which the context reaches a limit.
    if (!verdict.isTrue && step.data && accepted.has(`${verdict.option.name} ${step.data}`))
      features.push([`${group} by the context`, reads.map(([key]) => key).join(), 3]);
  }
  return features;
}

/** What a guard reads, also inside its helper functions. */
function guardReads({ args, evaluate }: Verdict): (readonly [key: string, value: string])[] {
  resetStandIns();
  return watchReads((watch) => evaluate(watch(args)))
    .filter(({ owner, value }) => isPlain(owner) && !isPlain(value))
    .map(({ key, value }) => {
      if (Array.isArray(value)) return [key, `[${value.length || ''}]`];
      return [key, Object(value) === value ? 'object' : String(value) || '""'];
    });
}
