/** PROGRESS: an operator can make every actor continue, after a bug and past a call that never answers. */
import { MODES, pathOf, type Deployment, type ModeName } from './deployment.ts';
import { stuckActors, uidIn } from './observation.ts';
import { ROUNDS, ROUNDS_BEFORE, Verdict, type Program } from './program.ts';
import type { RunningCall } from './world.ts';

/** An actor that fails again can get other advice, once its promise has used all its attempts. */
const ADVICE_ROUNDS = 2;

/** Lists the running promises in a stored snapshot and in its child machines. */
function promisesIn({ children }): { children; id: string; src: string; snapshot }[] {
  return Object.entries<{ src: string; snapshot }>(children)
    .filter(([, { snapshot }]) => snapshot.status === 'active')
    .flatMap(([id, { src, snapshot }]) =>
      'value' in snapshot ? promisesIn(snapshot) : [{ children, id, src, snapshot }],
    );
}

function removeWrongInputs(top): void {
  for (const { children, id, snapshot } of promisesIn(top))
    if (snapshot.input?.isWrong) delete children[id];
}

/** Does what the log says, and nothing else. Advice about an input may be logged for only one actor. */
async function followHints(deployment: Deployment, verdict: Verdict, hasWrongInput: boolean) {
  const log = [...deployment.log];
  const advisesRepair = log.some((line) => /\binput\b/.test(line) && /\brepair\b/.test(line));
  const views = await deployment.observe();

  for (const key of deployment.world.keys) {
    const advice = log.filter((line) => line.includes(pathOf(key))).join('\n');
    if (hasWrongInput && advisesRepair && !views[key].isDone) {
      verdict.reached.add('a repair of a wrong input');
      await deployment.repair(key, removeWrongInputs);
    }
    await deployment.retry(key, advice);
  }
}

export async function checkFix(program: Program, mode: ModeName): Promise<Verdict> {
  const [correct, faulty] = program.releases;
  const verdict = new Verdict();
  await using deployment = MODES[mode](program);
  const { world, log } = deployment;

  await deployment.start(correct);
  await world.playRound(deployment);
  await deployment.stop();

  await deployment.startDespiteRefusal(faulty);
  await world.playUntilRound(deployment, ROUNDS);
  await deployment.stop();
  if (log.length > 0) verdict.reached.add('a bug that strikes');

  const refusal = await deployment.startDespiteRefusal(correct);
  if (refusal) verdict.add('PROGRESS', 'the fix is refused', 'all', refusal);

  let stuck = [];
  for (let attempt = 0; attempt < ADVICE_ROUNDS; attempt++) {
    await followHints(deployment, verdict, faulty.text.includes('isWrong'));
    stuck = await stuckActors(world, deployment, world.keys);
    if (stuck.length === 0) break;
  }

  for (const { key, detail } of stuck) {
    const lastLine = log.findLast((line) => line.includes(pathOf(key)));
    verdict.add('PROGRESS', 'an actor is stuck after the fix', key, `${detail}. ${lastLine}`);
  }
  return verdict;
}

/** Gives a call its result in a repair. Returns what went wrong, if anything. */
async function endCall(deployment: Deployment, { key, uid, mayFail }: RunningCall) {
  const result = mayFail
    ? { status: 'error', error: 'timed out' }
    : { status: 'done', output: 'paid' };
  const handler = `${mayFail ? 'failed' : 'succeeded'} ${uid}`;
  const { effects } = deployment.world;
  const effectsBefore = effects.length;

  try {
    await deployment.repair(key, (top) => {
      const { snapshot } = promisesIn(top).find(({ src }) => uidIn(src) === uid);
      Object.assign(snapshot, result);
    });
  } catch (error) {
    return `the repair is refused: ${error.message}`;
  }

  const runs = effects
    .slice(effectsBefore)
    .filter((one) => one.key === key && one.text === handler);
  return runs.length === 1 ? undefined : `the effect "${handler}" occurs ${runs.length} times`;
}

export async function checkHang(program: Program, mode: ModeName): Promise<Verdict> {
  const verdict = new Verdict();
  await using deployment = MODES[mode](program);
  const { world } = deployment;

  await deployment.start(program.releases[0]);
  await world.playUntilRound(deployment, ROUNDS_BEFORE);

  for (const call of world.keys.flatMap((key) => world.callsOf(key).slice(0, 1))) {
    verdict.reached.add(`a hanging call that gets ${call.mayFail ? 'an error' : 'a result'}`);
    const problem = await endCall(deployment, call);
    if (problem) verdict.add('PROGRESS', 'a repair does not end a call', call.key, problem);
    else world.hanging.set(call.key, call.uid);
  }

  for (const { key, detail } of await stuckActors(world, deployment, [...world.hanging.keys()]))
    verdict.add('PROGRESS', 'an actor is stuck after a repair', key, detail);
  return verdict;
}
