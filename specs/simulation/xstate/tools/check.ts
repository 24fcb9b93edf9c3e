/** Compares the test tools with `createActor` on one program. `../README.md` lists the rules. */
import { assign, createMachine } from 'xstate';
import { replaySteps } from '../../../../runtime/library/inspector/stepper/replay-steps.ts';
import { differences, record } from '../../../../runtime/library/testing/behaviour/behaviour.ts';
import { triggerFor } from '../../../../runtime/library/testing/behaviour/names.ts';
import { Player } from '../../../../runtime/library/testing/behaviour/player.ts';
import { failureOf } from '../../../../runtime/library/testing/failure-text.ts';
import { searchMachine } from '../../../../runtime/library/testing/search/search-machine.ts';
import { Inventor } from '../../../../runtime/library/testing/search/invented.ts';
import { StepStore } from '../../../../runtime/library/testing/search/step-store.ts';
import { pathTo } from '../../../../runtime/library/testing/search/steps.ts';
import { seeded } from '../../../support/seeded.ts';
import { FROM_OUTSIDE } from '../grammar/events.ts';
import { generate, textOf } from '../grammar/program.ts';
import { show } from '../show.ts';
import { Reference, machineOf, summaryOf, type Seen } from './reference.ts';

/** The manual says that custom actions and other actors do not run in the tools. These features depend on them. */
const WITHOUT = [
  'mutateInAction mutateField throwInAction selfSend selfSendAfterAwait refSubscribe',
  'invokeInline spawnInline onSnapshot syncSnapshot snapshotsOfWork peek keepSnapshot peer ask',
  'wrappedMachine',
].flatMap((line) => line.split(' '));
const OPTIONS = { with: ['after', 'nested'], without: WITHOUT };
const WALKS = 8;
const WALK_STEPS = 8;
/** The ways to time one path that are tried before it counts as impossible. */
const TIMINGS_MAX = 3_000;

type Rule = 'search' | 'player' | 'stepper' | 'real' | 'found' | 'repeats';

export interface Outcome {
  readonly text: string;
  readonly violations: { rule: Rule; detail: string }[];
  readonly counts: { steps: number; timers: number; reported: number; refuted: number };
}

function walk(machine, random: () => number): Seen[] {
  const pick = (items) => items[Math.floor(random() * items.length)];
  const run = new Reference(machine);
  for (let count = 0; count < WALK_STEPS && run.state.status === 'active'; count++) {
    if (random() < 0.4 && run.fireNext()) continue;
    run.nowMs = Math.min(run.nextDueMs, run.nowMs + pick([0, 5, 15]));
    const child = random() < 0.2 && pick(run.runningChildren);
    run.send(
      child ? { type: `xstate.done.actor.${child}`, output: 1 } : { type: pick(FROM_OUTSIDE) },
    );
  }
  return run.steps.filter(({ state }) => state.status !== 'error').slice(0, 3 * WALK_STEPS);
}

/** Each tool takes the same steps. It yields what it has, and what it should have. */
const TOOLS = {
  *search(machine, steps: readonly Seen[]) {
    const search = new StepStore(machine, {}, new Inventor(0), 0);
    let visit;
    for (const { event, summary } of steps) {
      visit = search.take(visit, { event });
      yield [summaryOf(visit.state), summary];
    }
  },

  *player(machine, steps: readonly Seen[]) {
    const player = new Player(machine, {});
    let before;
    for (const { event, summary } of steps) {
      const { type, actorId, output, input: _, ...fields } = event;
      const trigger = before ? triggerFor(player.play(before).state, type) : 'start';
      const data = before && player.values.exact(actorId ? output : fields);
      // A file cannot store every event.
      if (!trigger || (before && data === undefined)) return;
      before = { before, trigger, data, forced: [] };
      yield [summaryOf(player.play(before).state), summary];
    }
  },

  *stepper(machine, steps: readonly Seen[]) {
    const clicks = [];
    for (const [at, { event, taken, state }] of steps.entries()) {
      const { type, actorId, output, input: _, ...fields } = event;
      // A click sends the event of its transition, with data that is JSON.
      const isClickable =
        taken[0]?.includes(`|${type}|`) &&
        show(
          JSON.parse(JSON.stringify(fields, (_key, one) => (typeof one === 'bigint' ? 0 : one))),
        ) === show(fields);
      if (at > 0 && taken.length === 0) continue;
      if (at > 0 && !isClickable) return;
      clicks.push({ transition: at > 0 ? taken[0] : '', data: actorId ? output : fields });

      const { active, context, aids } = replaySteps(new Map([['main', machine]]), {
        steps: clicks,
      });
      const paths = state._nodes.map(({ path }) => path.join('.')).filter(Boolean);
      yield [
        show([active.toSorted(), context['n'], context['log'].length, aids.at(-1).isForced]),
        show([paths.toSorted(), state.context.n, state.context.log.length, false]),
      ];
    }
  },
};

/** Tries the times at which the events from outside could arrive, beginning with those that the path gives. */
function canHappen(machine, path): boolean {
  let tries = 0;
  const idOf = (type: string) => type.replace(/x:\d+/, '');
  const attempt = (moves: readonly (number | 'timer')[]): boolean => {
    if (++tries > TIMINGS_MAX) return false;
    const run = new Reference(machine);
    for (const move of moves) {
      const { length } = run.steps;
      if (move !== 'timer') run.nowMs += move;
      if (!(move === 'timer' ? run.fireNext() : run.send(path[length].event))) return false;
    }
    const isAlike = ({ event, taken }: Seen, at: number) =>
      at >= path.length ||
      (idOf(event.type) === idOf(path[at].event.type) && String(taken) === String(path[at].taken));
    if (!run.steps.every(isAlike)) return false;
    if (run.steps.length >= path.length) return true;
    if (run.state.status !== 'active') return false;

    const { event, moment } = path[run.steps.length];
    const given = moment.nowMs - path[0].moment.nowMs - run.nowMs;
    const waits = event.type.startsWith('xstate.after.') ? [] : [given, 0, 5, 11, 25, 45, 95];
    const possible = waits.filter((ms) => ms >= 0 && run.nowMs + ms <= run.nextDueMs);
    return [...new Set(possible), 'timer' as const].some((move) => attempt([...moves, move]));
  };
  return attempt([]);
}

const TIME_FORMS = [(ms) => ms, (ms) => new Date(ms), (ms) => new Date(ms).toISOString()];

/** The program as if it were loaded at `ms`, with that time in a literal context. */
function loadedAt(text: string, seed: number, ms: number) {
  const { config, implementations } = machineOf(text);
  const { context } = new Reference(machineOf(text)).state;
  const loaded = [{ at: TIME_FORMS[seed % TIME_FORMS.length](ms) }];
  const measure = assign({ age: (now) => Date.now() - +new Date(now.context.loaded[0].at) });
  const timed = {
    ...config,
    context: { ...(typeof config.context === 'function' ? context : config.context), loaded },
    entry: [measure, config.entry ?? []].flat(),
  };
  return { machine: createMachine(timed, implementations), model: {} };
}

const timersIn = ({ log }): number => log.filter((line) => line.includes(' xstate.after.')).length;

export function checkTools(seed: number, text = textOf(generate(seed, OPTIONS))): Outcome {
  const outcome: Outcome = {
    text,
    violations: [],
    counts: { steps: 0, timers: 0, reported: 0, refuted: 0 },
  };
  const report = (rule: Rule, detail: string) => void outcome.violations.push({ rule, detail });
  const [machine, random] = [machineOf(text), seeded(seed)];
  if (new Reference(machine).state.status !== 'active') return outcome;

  const walks = Array.from({ length: WALKS }, () => walk(machine, random));
  outcome.counts.steps = walks.flat().length;
  outcome.counts.timers = walks
    .flat()
    .filter(({ event }) => event.type.startsWith('xstate.after.')).length;
  for (const [rule, follow] of Object.entries(TOOLS)) {
    const pairs = walks.values().flatMap((steps) => follow(machine, steps));
    const [found, expected] = pairs.find(([a, b]) => a !== b) ?? [];
    if (found) report(rule as Rule, `has ${found}\nbut XState has ${expected}`);
  }

  const limit = 1 + (seed % 2);
  const holds = ({ context }) => timersIn(context) < limit;
  const model = { guess: false, always: { 'few timers fire': holds } };
  const findings = searchMachine(machine, model);
  const { failures, faulty, warnings } = findings;
  const broken = failures.filter(({ fault }) => fault.kind === 'invariant');
  for (const failure of broken)
    if (!canHappen(machine, pathTo(failure.real ?? failure)))
      report('real', failureOf(failure, failure.fault.error).message);

  const reported = new Set(broken.flatMap(({ taken, real }) => [taken[0], real?.taken[0]]));
  const seen = new Set(
    faulty.filter(({ fault }) => fault.kind === 'invariant').map(({ taken }) => taken[0]),
  );
  Object.assign(outcome.counts, {
    reported: broken.length,
    refuted: seen.difference(reported).size,
  });
  const missed = walks.flatMap((steps) => steps.find(({ state }) => !holds(state)) ?? []);
  if (
    broken.length === 0 &&
    seen.size > 0 &&
    missed.length > 0 &&
    !warnings?.some((line) => line.includes('few timers'))
  )
    report('found', `No failure is reported, but ${missed[0].taken[0]} breaks the invariant.`);

  const resultOf = (found) =>
    [
      found.states,
      found.visits.length,
      ...found.failures.map((one) => failureOf(one, one.fault.error).message),
    ].join('\n');
  const [first, second] = [findings, searchMachine(machine, model)].map(resultOf);
  if (first !== second) report('repeats', `first\n${first}\nsecond\n${second}`);

  const nowMs = Date.now();
  const file = record(loadedAt(text, seed, nowMs - 7), [findings]);
  const [change] = differences(loadedAt(text, seed, nowMs), file);
  if (change) report('repeats', `The behaviour file fails after a later load:\n${change}`);
  return outcome;
}

export const violationsText = ({ text, violations }: Outcome): string[] =>
  violations.map(({ rule, detail }) => `The rule "${rule}" is broken:\n${detail}\n${text}`);
