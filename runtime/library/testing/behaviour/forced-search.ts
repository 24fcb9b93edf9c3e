/** Continues from the selected steps with stand-ins for data, and overrules the guards that still refuse. */
import type { AnyMachineSnapshot } from 'xstate';
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { constantsOf } from '../search/constants.ts';
import { hasStandIn, stepsTo, type Step } from './file.ts';
import { PAST_ERRORS, namesIn, triggerFor, type Choice, type Option } from './names.ts';
import type { Player } from './player.ts';
import type { Selection } from './selection.ts';

const ATTEMPTS_MAX = 3_000;
/** How many parts of a stand-in get real values, and how many values each gets. */
const PARTS_MAX = 8;
/** How often that is done for one event in one state. */
const VARIATIONS_MAX = 2;

export class ForcedSearch {
  readonly #selection: Selection;
  readonly #player: Player;
  /** One step for each combination of states and actors. */
  readonly #situations = new Map<string, Step>();
  readonly #attempted = new Set<Step>();
  readonly #variations = new Map<string, number>();

  constructor(selection: Selection) {
    this.#selection = selection;
    this.#player = selection.player;
  }

  run(): void {
    const real = [...this.#selection.kept];
    for (const step of real) this.#attempt(step);
    if (this.#situations.size === 0)
      this.#attempt({ before: undefined, trigger: 'start', data: undefined, forced: [] });

    // The first pass tries only open transitions. The second tries all, to get to new combinations of states.
    for (const triesAll of [false, true])
      for (const before of this.#situations.values()) {
        if (!this.#player.options.values().some(this.#isOpen)) return;

        const state = this.#player.play(before).state as AnyMachineSnapshot;
        for (const [type, transitions] of activeNodesOf(state).flatMap((node) => [
          ...node.transitions,
        ])) {
          if (
            !triesAll &&
            !transitions.some((transition) => this.#isOpen(this.#player.optionFor(transition)))
          )
            continue;
          const trigger = triggerFor(state, type);
          if (trigger === undefined || this.#hasEnded(before, trigger)) continue;

          const fallback = trigger.startsWith('error(')
            ? 'Error("failed")'
            : standInFor({ before, trigger });
          const { data } = real.find((step) => step.before && step.trigger === trigger) ?? {
            data: fallback,
          };
          this.#attempt({ before, trigger, data, forced: [] });
        }
      }
  }

  readonly #isOpen = (option: Option): boolean =>
    !this.#selection.takes(option) ||
    (option.isGuarded && !this.#selection.hasVerdict(option, false));

  /** An actor or a timer ends once each time that it starts. */
  #hasEnded(last: Step, trigger: string): boolean {
    const subject = (text: string) => /^after .*|(?<=^(?:done|error))\(.*/.exec(text)?.[0];
    const path = stepsTo(last);
    const start = path.findLastIndex((step) =>
      this.#player.play(step).results.some((line) => /^(start|timer) /.test(line)),
    );
    return (
      subject(trigger) !== undefined &&
      path.slice(start + 1).some((step) => subject(step.trigger) === subject(trigger))
    );
  }

  #attempt(draft: Step): void {
    const { table } = this.#selection;
    const wanted = table.get(draft);
    if (this.#attempted.has(wanted) || this.#attempted.size >= ATTEMPTS_MAX) return;
    this.#attempted.add(wanted);

    // The fewer liberties a step takes, the more its results say.
    const loose = table.get({
      ...wanted,
      data: hasStandIn(wanted) ? wanted.data : standInFor(wanted),
    });
    const loosest = table.get({ ...loose, forced: [...new Set([...wanted.forced, PAST_ERRORS])] });
    const step = [wanted, loose, loosest].find((other) => this.#player.play(other).state) ?? wanted;
    const { state, verdicts, needless } = this.#player.play(step);
    if (state && needless.size === 0) {
      this.#selection.keepIfNew(step);
      const actors = Object.values<{ src?: unknown } | undefined>(state.children).map(
        (child) => typeof child?.src === 'string' && child.src,
      );
      const situation = JSON.stringify([state.value, ...new Set(actors)]);
      if (state.status === 'active' && !this.#situations.has(situation))
        this.#situations.set(situation, step);
    }

    const choices = [...new Set(verdicts.map(({ option }) => option.choice))];
    const isUndecided = (option: Option): boolean =>
      option.isGuarded &&
      ![true, false].every((isTrue) => this.#selection.hasVerdict(option, isTrue, true));
    if (
      wanted.forced.length === 0 &&
      (!state || hasStandIn(step) || choices.some(({ options }) => options.some(isUndecided)))
    )
      this.#vary(loose);
    for (const choice of choices) this.#overrule(step, choice);
  }

  /** Forces each result of a choice that no step shows yet. */
  #overrule(step: Step, choice: Choice): void {
    if (namesIn(choice).some((name) => step.forced.includes(name))) return;
    const force = (name: string): void =>
      this.#attempt({ ...step, forced: [...step.forced, name] });

    for (const option of choice.options) {
      if (!this.#selection.takes(option) && !this.#player.play(step).taken.includes(option))
        force(option.name);
      if (!option.isGuarded) return;
    }
    if (choice.options.some((option) => !this.#selection.hasVerdict(option, false)))
      force(choice.none);
  }

  /** Replaces one part of a stand-in by null or by a literal, or lets it call one of its callbacks. */
  #vary(step: Step): void {
    const key = `${step.before && this.#player.play(step.before).place} ${step.trigger}`;
    const count = this.#variations.get(key) ?? 0;
    if (!/^<\w+>$/.test(step.data ?? '') || count >= VARIATIONS_MAX) return;
    this.#variations.set(key, count + 1);

    const fixing = (path: string, value: unknown): Step[] => {
      const fixed = this.#player.values.exact({ [path]: value });
      return fixed
        ? [this.#selection.table.get({ ...step, data: `${step.data} where ${fixed}` })]
        : [];
    };
    const { reads, verdicts, taken } = this.#player.play(step);
    const code = [verdicts.map(({ option }) => option.guard), taken.map(({ actions }) => actions)];
    const literals = [...constantsOf(code, this.#player.machine).values].flatMap(
      ([value, isSpelled]) => (isSpelled ? value : []),
    );
    const variants = [...reads].slice(0, PARTS_MAX).flatMap(([path, callbacks]) => {
      if (callbacks.length > 0) return callbacks.flatMap((name) => fixing(`${path} calls`, name));
      return [...literals.slice(0, PARTS_MAX), null]
        .flatMap((value) => fixing(path, value))
        .filter((variant) => this.#player.play(variant).state);
    });

    for (const variant of variants) this.#selection.keepIfNew(variant);
    for (const variant of variants) this.#attempt(variant);
  }
}

function standInFor({ before, trigger }: Pick<Step, 'before' | 'trigger'>): string | undefined {
  if (!before) return '<input>';
  if (trigger.startsWith('after ')) return undefined;
  return `<${/^(done|error|snapshot)\(/.exec(trigger)?.[1]?.replace('done', 'output') ?? 'event'}>`;
}
