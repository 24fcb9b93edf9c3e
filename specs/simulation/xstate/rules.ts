/** Two rules that compare a stored actor with itself, so that no difference from XState can excuse a violation. */
import { stateFacts, takeWorldFacts, type Facts } from './facts.ts';
import { REF_SEND_FEATURES } from './grammar/actions.ts';
import { generate, textOf, type Program } from './grammar/program.ts';
import { UNSTORABLE_VALUES } from './grammar/values.ts';
import type { Step } from './library.ts';
import { MODES } from './modes.ts';
import { MAIN_PATH } from './peer.ts';
import { shrink } from './shrink.ts';
import { TreeSubject } from './tree-subject.ts';
import { traceInXState } from './trace.ts';
import { passTime } from './waiting.ts';
import { World } from './world.ts';

/** What these features send is a new event, which may arrive before or after the next one of the script. */
const SENDS_LATER = [
  ...REF_SEND_FEATURES,
  'call',
  'callFails',
  'callbackWatchesRef',
  'oddDelay',
  'peer',
  'promiseFailsNow',
  'promiseNow',
  'promiseWaitsForRef',
  'refOn',
  'refSubscribe',
  'snapshotsOfWork',
  'spawnAndSend',
  'zeroDelay',
];

/** These crash the actor, or are refused. */
const FAILS = [
  ...UNSTORABLE_VALUES,
  'getter',
  'mutateField',
  'mutateInAction',
  'throwInAction',
  'throwInAssign',
  'sendToMissing',
];

/** See `fail` in `library.ts`. */
const WAYS = ['assign', 'context', 'message'];

interface Variant {
  readonly isSpaced?: boolean;
  readonly hasBadEvents?: boolean;
  readonly isWithoutReceived?: boolean;
}

const RULES = {
  together: {
    rule: 'Events that arrive together give the same result as events that arrive one by one.',
    features: { with: ['burst'], without: [...SENDS_LATER, ...FAILS, 'ask', 'crash'] },
    variants: [{ isSpaced: true }, {}],
  },
  rejected: {
    rule: 'A rejected event changes nothing.',
    features: { with: ['crash'], without: FAILS },
    variants: [{ isWithoutReceived: true }, { isWithoutReceived: true, hasBadEvents: true }],
  },
} as const;

export type RuleName = keyof typeof RULES;
export const RULE_NAMES = Object.keys(RULES) as RuleName[];

/** Continues after the failures that the script has asked for. */
class PatientSubject extends TreeSubject {
  rejections = 0;

  override onFailure(error: unknown): void {
    if (/asked for a crash|spoilt is NaN/.test(JSON.stringify(error))) this.rejections++;
    else super.onFailure(error);
  }
}

/** As documented, a callback's `receive` listener and a wrapper's `transition` run within the step. */
function forgetReceived({ effects }: World): void {
  for (const [actor, all] of effects) {
    const others = all.filter((effect) => !effect.startsWith('receives '));
    if (others.length > 0 && !actor.startsWith('log of ')) effects.set(actor, others);
    else effects.delete(actor);
  }
}

/** Joins the events of consecutive steps. */
function inBursts(script: readonly Step[]): Step[] {
  const steps: Step[] = [{ send: [{ type: 'hello' }] }];
  for (const step of script.filter(({ crash, stop }) => !crash && !stop)) {
    const last = steps.at(-1);
    const isJoined = steps.length > 1 && last.send && step.send;
    if (isJoined) steps[steps.length - 1] = { send: [...last.send, ...step.send] };
    else steps.push(step);
  }
  return steps;
}

/** Returns the facts after each step. A run ends when its actor finishes or fails. */
async function play(text: string, kind: 'durable' | 'keyed', variant: Variant, seed: number) {
  const world = new World();
  await using subject = new PatientSubject(text, world, MODES[kind]);
  const wait = (ms = 0) => passTime(subject, world, ms);
  const startMs = subject.clock.now();
  world.elapsedMs = () => subject.clock.now() - startMs;
  await subject.start();
  await wait();

  const trace: Facts[] = [];
  let bad = seed;
  const sendBad = () => subject.send({ type: 'crash', how: WAYS[bad++ % WAYS.length] });
  for (const [at, step] of inBursts(subject.program.script).entries()) {
    const { send = [], ask, work, pick = 0 } = step;
    const hasBadEvents = variant.hasBadEvents && at > 0;
    if (hasBadEvents) sendBad();
    if (ask) subject.ask(ask);
    for (const event of send) {
      subject.send(event);
      if (hasBadEvents) sendBad();
      if (variant.isSpaced) await wait();
    }
    await wait();
    for (const job of work ? world.jobsFor(work, pick) : []) {
      if (world.running.has(job)) job[work]();
      await wait();
    }
    await wait(step.wait);

    const main = await subject.read(MAIN_PATH);
    if (subject.failure !== undefined || main?.status !== 'active') break;
    if (variant.isWithoutReceived) forgetReceived(world);
    const heard = [subject.emitted, subject.replies].map((list) => list.splice(0).join('; '));
    trace.push({ ...stateFacts(main, 'main'), ...takeWorldFacts(world), heard: heard.join(' | ') });
  }
  return { trace, rejections: subject.rejections, sent: bad - seed };
}

export interface RuleResult {
  /** The number of steps that were compared. */
  readonly steps: number;
  readonly violation?: string;
}

async function check(name: RuleName, program: Program, seed: number): Promise<RuleResult> {
  const text = textOf(program);
  if (!(await traceInXState(text, {}))) return { steps: 0 };

  let steps = 0;
  for (const kind of ['durable', 'keyed'] as const) {
    const [first, second] = RULES[name].variants;
    const expected = await play(text, kind, first, seed);
    const actual = await play(text, kind, second, seed);
    // A bad event is accepted if its step ends the machine before it fails.
    if (actual.rejections - expected.rejections < actual.sent) continue;

    for (const [at, facts] of expected.trace.entries()) {
      const found = actual.trace[at] ?? { status: 'ended' };
      const fact = Object.keys({ ...facts, ...found }).find((key) => facts[key] !== found[key]);
      if (fact !== undefined)
        return {
          steps,
          violation: `in a ${kind} actor, after step ${at}, "${fact}" is\n  ${found[fact]}\ninstead of\n  ${facts[fact]}\n${text}`,
        };
      steps++;
    }
  }
  return { steps };
}

/** A violation comes with the shrunk program. */
export async function checkRule(name: RuleName, seed: number): Promise<RuleResult> {
  const program = generate(seed, RULES[name].features);
  let result = await check(name, program, seed);
  if (result.violation === undefined) return result;

  await shrink(program, async () => {
    const smaller = await check(name, program, seed);
    if (smaller.violation !== undefined) result = smaller;
    return smaller.violation !== undefined;
  });
  return { ...result, violation: `${RULES[name].rule} But with seed ${seed}, ${result.violation}` };
}

/** `npm run sim -- --rules`. Resolves with the exit code. */
export async function runRuleSeeds({ firstSeed, seeds, seconds }): Promise<number> {
  const endMs = performance.now() + seconds * 1000;
  const totals = { seeds: 0, steps: 0, violations: 0 };
  for (; totals.seeds < seeds && performance.now() < endMs; totals.seeds++)
    for (const name of RULE_NAMES) {
      const { steps, violation } = await checkRule(name, firstSeed + totals.seeds);
      totals.steps += steps;
      if (violation === undefined) continue;
      totals.violations++;
      process.stdout.write(`${violation}\n\n`);
    }
  console.table(totals);
  return totals.violations > 0 ? 1 : 0;
}
