/** The rules of `specs/simulation/README.md`. Each yields what is wrong with a played history, as a kind and its details. */
import {
  isAdjustment,
  isDecision,
  isDeployment,
  isRemoval,
  nameOf,
  stopsApp,
  versionIn,
} from './commands.ts';
import { compareWithModel, isEarlier, overlaps } from './model.ts';
import { CAUSE, KINDS } from './packages.ts';
import { versionOf } from './programs.ts';
import { KILLED_EXIT_CODE } from './server.ts';

const LOST_CONTACT = /CONTROL_(DISCONNECTED|UNREACHABLE)|MACHINE_SILENT/;
const NO_QUORUM = /FABRIC_UNAVAILABLE|CONTROL_TIMED_OUT/;
const VOLUME_UNREACHABLE = /CAPACITY_EXCEEDED/;
const FAILURE = /RELEASE|DEPLOYMENT_(REVERTED|FAILED)/;
/** How long an app may be unavailable after its server is back. */
const RESTART_MS = 5_000;

const isBad = ({ kind }) => KINDS[kind]?.isBad === true;
const hasCode = ({ codes = [] }, pattern: RegExp) => codes.some((code) => pattern.test(code));
const isDuring = (outage, fromMs: number, toMs: number) =>
  outage !== undefined && fromMs <= outage.toMs && outage.fromMs <= toMs;
const meets = (outage, call) => isDuring(outage, call.beganMs, call.endedMs);
const releaseOf = (call, releases) =>
  releases.find(({ version, endMs }) => version === versionIn(call) && endMs >= call.beganMs);
const summaryOf = (call) => `${nameOf(call)}: ${call.error?.message ?? call.exitCode}`;

/** What an operator concludes from the end of a command. */
export function outcomeOf(call, outage): string {
  if (call.exitCode === 0) return call.isDetached ? 'unknown' : 'succeeded';
  if (call.exitCode === undefined || call.exitCode === KILLED_EXIT_CODE) return 'unknown';
  if (call.error?.message.endsWith(' is not set.')) return 'refused';
  if (meets(outage, call) && hasCode(call, LOST_CONTACT)) return 'unknown';
  const isCutOff = meets(outage, call) && outage.isPartition && outage.server === call.server;
  if (isCutOff && (hasCode(call, NO_QUORUM) || call.error?.message.includes('No quorum')))
    return 'unknown';
  if (hasCode(call, VOLUME_UNREACHABLE)) return 'failed';
  return { 3: 'refused', 6: 'replaced' }[call.exitCode] ?? 'failed';
}

function* changesNotCopies({ history, ends }) {
  for (const { calls, stored } of ends) {
    const found = compareWithModel(history, calls, stored);
    if (found?.length === 0) continue;
    const kind = found ? `wrong ${found[0].split(' ')[0]}` : 'no order explains the exit codes';
    yield [kind, found?.join('; ') ?? ''];
    return;
  }
}

function* newestWins({ calls }) {
  for (const call of calls.filter(({ outcome }) => outcome === 'succeeded')) {
    const newer = calls.find(
      (other) =>
        isDecision(other) &&
        other.outcome === 'succeeded' &&
        isEarlier(call, other) &&
        // `stop` returns at once, and may meet a deployment that has just succeeded.
        other.endedMs + 500 < call.endedMs,
    );
    if (newer && isDeployment(call))
      yield [`a deployment succeeds after a newer ${newer.name}`, nameOf(call)];
  }
}

/** The values that more than one command can set. */
const SHARED_VALUES = {
  scale: ['instances'],
  'scale 0': ['instances'],
  'scale 1': ['instances'],
  'scale worker': ['workers'],
  'scale worker 0': ['workers'],
  'env set mode': ['MODE'],
  'env rm secret': ['secret'],
  'secret set': ['secret'],
  'db add': ['url'],
  'env rm': ['NAME_0'],
  'rollback 1 --settings': ['secret', 'url', 'NAME_0', 'MODE'],
};
const valuesOf = ({ name, hasCount, hasWorkerCount }) => [
  ...(SHARED_VALUES[name] ?? []),
  ...(hasCount ? ['instances'] : []),
  ...(hasWorkerCount ? ['workers'] : []),
];

function mayReplace(other, call): boolean {
  if (!overlaps(other, call) && other.outcome !== 'unknown') return false;
  // It has given up waiting for an earlier removal or import. A failed `apply` removes its new apps.
  const isRemoving = stopsApp(other) || (other.name === 'apply' && other.outcome === 'failed');
  if (hasCode(call, /APP_RUNNING/) && isRemoving && isEarlier(other, call)) return true;
  if (!isAdjustment(call)) return isEarlier(call, other) && !isAdjustment(other);
  // A version without the worker stops it.
  if (/ worker/.test(call.name) && other.kind === 'no-worker' && isEarlier(call, other))
    return true;
  // A new version of an app that was scaled to zero gets one instance.
  if (call.name === 'scale 0' && other.kind !== undefined && isEarlier(call, other)) return true;
  // A project file lists all variables, and so does an earlier generation.
  if (call.name.startsWith('env') && /apply|--settings/.test(other.name) && isEarlier(call, other))
    return true;
  return stopsApp(other) || valuesOf(call).some((value) => valuesOf(other).includes(value));
}

function* adjustmentsCancelNothing({ calls }) {
  for (const call of calls.filter(({ outcome }) => outcome === 'replaced'))
    if (!calls.some((other) => mayReplace(other, call)))
      yield [
        `${isAdjustment(call) ? 'an adjustment' : call.name} is cancelled without a newer decision`,
        summaryOf(call),
      ];
}

function* oneRelease({ history: { setUp }, releases, calls, outage }) {
  for (const [at, release] of releases.entries()) {
    const { version, startMs, endMs, result } = release;
    const earlier = releases.slice(0, at);
    const running = earlier.find((other) => other.endMs > startMs);
    if (running) yield ['two release commands at once', `${running.version} and ${version}`];

    // An operator who starts a stopped app again asks for another attempt.
    const isRetried = calls.some(
      (call) => /restart|scale|import/.test(call.name) && call.beganMs <= startMs,
    );
    const repeats = (other) =>
      other.version === version && (other.result === 'succeeded' || !isRetried);
    // So does one who deploys a version again that has not succeeded.
    const asking = [...setUp, ...calls].filter((call) => call.kind && versionIn(call) === version);
    const isLive = asking.some((call) => call.outcome === 'succeeded' && call.endedMs < startMs);
    const isAskedAgain = !isLive && earlier.filter(repeats).length < asking.length;
    if (earlier.some(repeats) && !isAskedAgain)
      yield ['a release command is repeated', `version ${version}`];
    if (result === 'interrupted' && !isDuring(outage, startMs, endMs))
      yield ['a release command is interrupted', `version ${version}`];
    if (release.hasLostVolume) yield ['a release command loses its volume', `version ${version}`];

    for (const call of calls.filter((one) => isRemoval(one) && one.outcome === 'succeeded'))
      if (startMs < call.endedMs && call.endedMs < endMs - 1)
        yield ['rm does not wait for a release command', `version ${version}`];
  }
}

function* wholeApp({ calls, ends: [{ stored, running }] }) {
  for (const call of calls)
    if (call.outcome === 'succeeded' && call.kind?.endsWith('worker') && isBad(call))
      yield ['a deployment succeeds although its worker exits', nameOf(call)];
  const workers = running.worker.map(versionOf);
  if (workers.some((version) => version !== stored.version))
    yield ['the worker runs another version', `${workers.join()} beside ${stored.version}`];
}

const takesBack = (call, { start }, calls) =>
  call.name === 'apply' &&
  call.outcome === 'failed' &&
  start === 'new' &&
  !calls.some((one) => isDeployment(one) && one.outcome === 'succeeded' && isEarlier(one, call));

function* failuresAreRecorded({ history, calls, entries, incidents, releases, outage }) {
  for (const call of calls) {
    if (hasCode(call, /INTERNAL|DEFECT/)) yield ['an internal error', summaryOf(call)];
    // An `apply` that fails at another app has no failure of this one to record.
    if (call.kind === undefined || /api|mail/.test(call.error?.details?.app)) continue;

    const release = releaseOf(call, releases);
    const isInterrupted = call.outcome === 'unknown' && release?.result === 'interrupted';
    if (!isInterrupted && !hasCode(call, FAILURE)) continue;
    const what = release?.result === 'succeeded' || !release ? 'rollout' : 'release command';
    const lacks = (trace: string) => [
      `${isInterrupted ? 'an interrupted' : 'a failed'} ${what} leaves no ${trace}`,
      nameOf(call),
    ];
    const isCutShort =
      release?.result === 'interrupted' || (meets(outage, call) && outage.isReboot);
    if (isBad(call) && !isCutShort && !call.printed.includes(CAUSE)) yield lacks('cause');

    // The history is read before the epilogue.
    if (call.number === 9) continue;
    // `rm` deletes the history, and so does an `apply` that takes back the app that it has created.
    if (calls.some(isRemoval) || calls.some((one) => takesBack(one, history, calls))) continue;
    const others = calls.filter((other) => other !== call && other.number !== 9);
    // A newer decision cancels a deployment whose server is gone, and then it has not failed.
    if (isInterrupted && others.some((other) => isDecision(other) && isEarlier(call, other)))
      continue;
    if (
      !entries.some(({ version, reason }) => reason && Number.parseInt(version) === versionIn(call))
    )
      yield lacks('history entry');

    // A later change resolves the incident. The command of a killed client can take effect at any time.
    const isLast = others.every(
      (other) =>
        (other.endedMs < call.beganMs && other.exitCode !== KILLED_EXIT_CODE) ||
        other.outcome === 'refused',
    );
    if (
      isLast &&
      !incidents.some(({ kind, app }) => kind === 'deployment' && app.startsWith('shop'))
    )
      yield lacks('alert');
  }
}

/** Whether there is a reason for this command to exit with 1. */
function mayFail(call, { calls, releases, outage }): boolean {
  const others = calls.filter((other) => overlaps(other, call) || other.outcome === 'unknown');
  const release = releaseOf(call, releases);
  if (isBad(call) || call.hasBadLast || release?.result === 'interrupted') return true;
  // A reboot ends the new instances before their stable time.
  if (meets(outage, call) && outage.isReboot && hasCode(call, FAILURE)) return true;
  if (meets(outage, call) && hasCode(call, VOLUME_UNREACHABLE)) return true;
  // These take turns by means of their own.
  if (/git push|db add/.test(call.name) && others.some(({ name }) => name === call.name))
    return true;
  // Whatever starts with a bad variable fails.
  const hasBadVariable = calls.some(
    (one) => one.name === 'env set bad' && one.beganMs <= call.endedMs,
  );
  if (hasBadVariable && hasCode(call, FAILURE)) return true;
  if (isDeployment(call) || !hasCode(call, FAILURE)) return false;
  // An adjustment fails with the bad version that it was combined with, or that is the only one.
  return calls.some((other) => isBad(other) && (others.includes(other) || isEarlier(other, call)));
}

function* exitCodeSaysWhatIsLive(played) {
  const { calls, releases, ends } = played;
  for (const call of calls) {
    const { outcome, kind, serving } = call;
    const number = versionIn(call);
    if (call.exitCode === undefined) yield ['a command never returns', nameOf(call)];
    if (outcome === 'failed' && !mayFail(call, played))
      yield [`${call.name} exits with ${call.exitCode} for ${call.codes.at(-1)}`, summaryOf(call)];
    if (outcome !== 'succeeded' || kind === undefined) continue;

    // An earlier adjustment may take effect after the deployment.
    const isOvertaken = calls.some((other) =>
      other.name === 'scale 0'
        ? overlaps(call, other) || (other.outcome === 'unknown' && isEarlier(other, call))
        : !isAdjustment(other) && isEarlier(call, other) && overlaps(call, other),
    );
    if (!isOvertaken && !serving.includes(number))
      yield ['a deployment succeeds but does not serve', `${nameOf(call)}: ${serving.join()}`];
    const isReleased = releases.some((one) => one.version === number && one.result === 'succeeded');
    if (KINDS[kind].release !== false && !isReleased)
      yield ['a deployment succeeds without its release command', nameOf(call)];
  }

  for (const { stored, running } of ends) {
    const { intent, version, instances, workers, secret, once, hasUrl, variables } = stored;
    const wanted = JSON.stringify([version, secret, once, hasUrl, variables]);
    const settingsOf = ({ env }) => {
      const names = Object.keys(env).filter((name) => /^(NAME|FILE)_\d/.test(name));
      const settings = [env.API_KEY, env.ONCE, 'DATABASE_URL' in env, names.toSorted().join()];
      return JSON.stringify([versionOf({ env }), ...settings]);
    };
    // A change to a stopped app applies at its next start, even if its worker was started alone.
    const isDeferred =
      intent === 'stop' && calls.some(({ printed }) => /at (the|its) next start/.test(printed));
    const other = [...running.web, ...(isDeferred ? [] : running.worker)]
      .map(settingsOf)
      .find((one) => one !== wanted);
    if (other) yield ['an instance differs from the plan', `${other}, not ${wanted}`];
    const counts = [running.web.length, running.worker.length].join();
    const planned = [intent === 'run' ? instances : 0, workers].join();
    if (counts !== planned) yield ['the counts differ from the plan', `${counts}, not ${planned}`];
  }
}

function* keepsServing({ history, calls, samples, outage }) {
  // An app with a volume uses `stop_first`.
  if (history.hasVolume || /new|stopped|zero/.test(history.start)) return;
  const untilMs =
    calls.find((call) => stopsApp(call) || call.stopsFirst || call.name === 'scale 0')?.beganMs ??
    Infinity;
  const isExcused = (atMs: number) =>
    outage !== undefined && atMs >= outage.fromMs && atMs <= outage.toMs + RESTART_MS;
  const gaps = samples.filter(
    ({ atMs, serving }) => serving.length === 0 && atMs < untilMs && !isExcused(atMs),
  );
  if (gaps.length === 0) return;
  const when = outage && gaps[0].atMs > outage.fromMs ? 'after a restart' : 'during a deployment';
  yield [`nothing serves ${when}`, `${gaps.length} samples`];
}

export const RULES = {
  'change-not-copy': changesNotCopies,
  'newest-wins': newestWins,
  'adjustments-cancel-nothing': adjustmentsCancelNothing,
  'one-release': oneRelease,
  'whole-app': wholeApp,
  'recorded-failures': failuresAreRecorded,
  'exit-code': exitCodeSaysWhatIsLive,
  'keeps-serving': keepsServing,
};
