/**
 * UPGRADE: a stored actor behaves as a fresh actor with the same history, or the release is refused.
 * ROLLBACK: old code reads the truth or an error, and deploying the new release again loses nothing.
 */
import { isDeepStrictEqual as isEqual } from 'node:util';
import type { ACCEPTED } from './accepted.ts';
import { firstDifference, hasSamePast, mismatches, partsOf, type Run } from './comparison.ts';
import { MODES, type Deployment, type ModeName } from './deployment.ts';
import { playRest, runFresh } from './fresh-run.ts';
import { stuckActors, uidIn, type Views } from './observation.ts';
import { ROUNDS_BEFORE, Verdict, type Program } from './program.ts';
import { deploy, explains, stopsRelease, type Report } from './report.ts';

interface StoredRun extends Run {
  readonly reports: readonly Report[];
  /** The actors under the last release, before and after an event wakes them. */
  readonly untouched: Views;
  readonly upgraded: Views;
  /** What the first release reads at that time in another process, and after a rollback. */
  readonly besideNew: Views | undefined;
  readonly rolledBack: Views | undefined;
  /** The actors that have made progress under a release that the fresh actor never ran. */
  readonly movedBetween: ReadonlySet<string>;
  readonly hasMigrateFailed: boolean;
}

/** Deploys each release. Half of the actors, or all, sleep through those before the last. */
async function deployAll(deployment: Deployment, { releases, wakes }: Program) {
  const { effects, keys } = deployment.world;
  const effectsBefore = effects.length;
  const reports: Report[] = [];
  let movedBetween = new Set<string>();
  let faulty: Report | undefined;
  let [old] = releases;

  for (const next of releases.slice(1)) {
    const report = await deploy(deployment, old, next);
    if (next.isFaulty) faulty = report;
    else {
      // `MESH_ACCEPT` has also accepted what the fix leaves as it is, and converted actors have begun their new waits.
      const refusal = report.refusal ?? (report.isUnfit ? faulty?.refusal : undefined);
      reports.push({ ...report, refusal, beginsWait: report.beginsWait || faulty?.beginsWait });
      old = next;
    }
    if (next === releases.at(-1)) break;

    if (wakes) await deployment.wake(keys.filter((_, at) => at % 2 === 0));
    movedBetween = new Set(effects.slice(effectsBefore).map(({ key }) => key));
  }
  return { reports, movedBetween, hasMigrateFailed: faulty?.refusal !== undefined };
}

async function rollBackAndForward(deployment: Deployment, { releases }: Program): Promise<Views> {
  await deployment.stop();
  await deployment.startDespiteRefusal(releases[0]);
  const views = await deployment.observe();

  await deployment.wake();
  await deployment.stop();
  await deployment.startDespiteRefusal(releases.at(-1));
  return views;
}

async function runStored(deployment: Deployment, program: Program): Promise<StoredRun> {
  const { world } = deployment;
  await deployment.start(program.releases[0]);
  await world.playUntilRound(deployment, ROUNDS_BEFORE);
  const before = await deployment.observe();
  const observeAsOld = await deployment.startBystander(program.releases[0]);

  const deployed = await deployAll(deployment, program);
  const untouched = await deployment.observe();
  if (program.wakes) await deployment.wake();
  const upgraded = program.wakes ? await deployment.observe() : untouched;
  const besideNew = await observeAsOld?.();

  const rolledBack = program.rollsBack ? await rollBackAndForward(deployment, program) : undefined;
  const after = await playRest(world, deployment, program);
  const { effects } = world;
  return { ...deployed, before, untouched, upgraded, besideNew, rolledBack, after, effects };
}

/** Judges the actors of one stored run. */
class Judge {
  readonly verdict = new Verdict();
  readonly #program: Program;
  readonly #stored: StoredRun;
  readonly #fresh: Run;
  readonly #isOld: (text: string) => boolean;

  constructor(program: Program, stored: StoredRun, fresh: Run) {
    this.#program = program;
    this.#stored = stored;
    this.#fresh = fresh;
    this.#isOld = partsOf(program.releases[0].text);
  }

  /** Returns whether the actor is known to equal the fresh one. */
  compare(key: string): boolean {
    const { reports, before, untouched, movedBetween } = this.#stored;
    const { verdict } = this;
    this.#checkAlways(key);
    this.#checkSleep(key);
    if (
      movedBetween.has(key) ||
      this.#isMovedByMigrate(key) ||
      !hasSamePast(key, this.#stored, this.#fresh, this.#isOld)
    )
      return false;

    this.#checkInputs(key);
    const accepted = this.#acceptedDifference(key);
    if (accepted) {
      verdict.reached.add(`the accepted difference ${accepted}`);
      return false;
    }

    verdict.reached.add('a compared actor');
    if (before[key].isPaused) verdict.reached.add('a compared actor with a history value');
    if (Object.keys(before[key].contexts).length > 1)
      verdict.reached.add('a compared child machine');
    if (reports.length > 1) verdict.reached.add('a compared actor after several releases');

    // A report that a call begins excuses another input, but not a call that never begins.
    const calls = untouched[key].calls.map(uidIn);
    const expected = this.#fresh.before[key].calls.map(uidIn);
    if (!isEqual(calls, expected) && !reports.some(stopsRelease))
      verdict.add('UPGRADE', 'a call does not begin or end', key, `[${calls}], not [${expected}]`);

    const difference = firstDifference(key, this.#stored, this.#fresh);
    if (!difference) return true;

    if (reports.some(stopsRelease)) verdict.reached.add('a difference after a refusal');
    else if (reports.some((report) => explains(report, difference)))
      verdict.reached.add('a wait that begins with the release');
    else verdict.add('UPGRADE', `a silent difference: ${difference.kind}`, key, difference.detail);
    return false;
  }

  /** The truth is known for an actor that has not moved since the old release last ran it. */
  checkOldCode(where: string, views: Views, { before, upgraded }: StoredRun): void {
    for (const [key, shown] of Object.entries(views)) {
      this.verdict.reached.add(`${shown.error ? 'an error' : 'a read'} ${where}`);
      const truth = before[key];
      const hasMoved = !isEqual(truth.states, upgraded[key].states.filter(this.#isOld));
      if (shown.error || hasMoved) continue;

      const [wrong] = mismatches(
        { states: truth.states, ...truth.contexts },
        { states: shown.states, ...shown.contexts },
      );
      if (wrong) this.verdict.add('ROLLBACK', `old code misreads an actor ${where}`, key, wrong);
    }
  }

  checkRollback(run: StoredRun): void {
    this.checkOldCode('after a rollback', run.rolledBack, run);
    if (run.reports[0].needsNewVersion) return;

    for (const key of Object.keys(run.before)) {
      const runsWithout = this.#stored.after.every(
        (one) => !one[key].error && !one[key].isSuspended,
      );
      const loss = runsWithout && firstDifference(key, run, this.#stored);
      if (loss)
        this.verdict.add('ROLLBACK', `a rollback leaves a trace: ${loss.kind}`, key, loss.detail);
    }
  }

  /** No fresh actor rests in a state whose `always` is enabled, whatever its history. */
  #checkAlways(key: string): void {
    const { reports, untouched } = this.#stored;
    const [state] = untouched[key].restless;
    if (state && !reports.some(stopsRelease))
      this.verdict.add('UPGRADE', 'an enabled always is not taken', key, `it rests in ${state}`);
  }

  /** A sleeping actor wakes by itself if the release gives it work, so no call waits for an event. */
  #checkSleep(key: string): void {
    const { reports, untouched, upgraded } = this.#stored;
    const [asleep, awake] = [untouched[key], upgraded[key]];
    if (!isEqual(asleep.states, awake.states) || reports.some(stopsRelease)) return;
    if (!isEqual(asleep.calls, awake.calls))
      this.verdict.add(
        'UPGRADE',
        'a call waits for an event',
        key,
        `[${asleep.calls}], then [${awake.calls}]`,
      );
  }

  /** A call may keep the values of its input, but a field that it lacks needs a refusal. */
  #checkInputs(key: string): void {
    const { reports, untouched } = this.#stored;
    if (reports.some(stopsRelease)) return;

    const inputIn = (call: string) => JSON.parse(call.slice(call.indexOf('{')));
    for (const call of this.#fresh.before[key].calls) {
      const kept = untouched[key].calls.find((one) => uidIn(one) === uidIn(call));
      // No check has the event from which such an input is computed.
      if (!kept || 'cause' in inputIn(call)) continue;
      for (const field of Object.keys(inputIn(call)))
        if (!(field in inputIn(kept)))
          this.verdict.add(
            'UPGRADE',
            'an input silently lacks a field',
            key,
            `${kept}, not ${call}`,
          );
    }
  }

  /** No fresh actor has taken that step. */
  #isMovedByMigrate(key: string): boolean {
    const { before, untouched } = this.#stored;
    const hasLeft = (state: string) =>
      before[key].states.includes(state) && !untouched[key].states.includes(state);
    return this.#program.skips?.map(String).some(hasLeft) ?? false;
  }

  #acceptedDifference(key: string): keyof typeof ACCEPTED | undefined {
    const { states, calls } = this.#stored.before[key];
    if (this.#program.keepsDueTimes?.some((uid) => states.includes(`${uid}`))) return 'namedDelay';
    if (!isEqual(calls, this.#fresh.before[key].calls.filter(this.#isOld))) return 'runningInput';
    return undefined;
  }
}

/** All modes share the fresh run of a program. */
const freshRuns = new WeakMap<Program, Run>();

/** What may happen after a release instead of the script: nothing, or what lets a spawned machine finish. */
const OTHER_FUTURES = ['', 'resolve nudge:1 nudge:2'];
/** Longer than any delay. */
const FUTURE_ROUNDS = 8;

/** A script can miss the harm, for example if its events end a state before a lost timeout is due. */
async function isAlwaysHarmless(program: Program, mode: ModeName): Promise<boolean> {
  for (const actions of OTHER_FUTURES) {
    const future = Array(FUTURE_ROUNDS).fill(actions);
    const script = program.script.map((rounds) => [...rounds.slice(0, ROUNDS_BEFORE), ...future]);
    const { judge } = await judgeUpgrade({ ...program, script }, mode);
    if (!judge.verdict.isHarmless) return false;
  }
  return true;
}

export async function checkUpgrade(program: Program, mode: ModeName): Promise<Verdict> {
  const { judge, isRefused } = await judgeUpgrade(program, mode);
  if (judge.verdict.falseAlarm && !(await isAlwaysHarmless(program, mode))) {
    judge.verdict.reached.add('a refusal of harm that the script misses');
    Object.assign(judge.verdict, { isHarmless: false, falseAlarm: undefined });
  }

  if (program.rollsBack && !isRefused) {
    await using deployment = MODES[mode](program);
    judge.checkRollback(await runStored(deployment, program));
  }
  return judge.verdict;
}

async function judgeUpgrade(program: Program, mode: ModeName) {
  if (!freshRuns.has(program)) freshRuns.set(program, await runFresh(program));
  await using deployment = MODES[mode](program);
  const stored = await runStored(deployment, { ...program, rollsBack: false });
  const { reports, besideNew } = stored;
  const judge = new Judge(program, stored, freshRuns.get(program));
  const { verdict } = judge;

  const others = deployment.world.keys.filter((key) => !judge.compare(key));
  if (!reports.some(stopsRelease))
    for (const { key, detail } of await stuckActors(deployment.world, deployment, others))
      verdict.add('UPGRADE', 'an actor cannot finish', key, detail);
  if (besideNew) judge.checkOldCode('in a second process', besideNew, stored);

  const isRefused = reports.some(({ refusal }) => refusal);
  if (stored.hasMigrateFailed) verdict.reached.add('a migrate that fails');
  if (isRefused) verdict.reached.add('a refused release');

  verdict.isHarmless = others.length === 0;
  if (verdict.isHarmless) verdict.falseAlarm = reports.find(stopsRelease)?.refusal;
  return { judge, isRefused };
}
