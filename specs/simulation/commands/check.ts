/** Plays the history of a seed, and reports the rules that it breaks and the situations that it reaches. */
import { isAdjustment, isDeployment, nameOf, optionsOf } from './commands.ts';
import { historyOf } from './history.ts';
import { isEarlier, overlaps } from './model.ts';
import { play } from './play.ts';
import { RULES, outcomeOf } from './rules.ts';
import { KILLED_EXIT_CODE } from './server.ts';

const faultName = ({ isPartition, isReboot }) =>
  isPartition ? 'partition' : isReboot ? 'reboot' : 'kill';

function* situationsOf({ history, calls, outage, wasPaused, releases, hadPreviousLeader }) {
  yield `start: ${history.start}`;
  yield wasPaused ? `pause: ${history.step}` : 'pause: none';
  yield `commands: ${history.commands.length}`;
  for (const { name } of history.epilogue) yield `epilogue: ${name}`;
  if (history.hasVolume) yield 'app: volume';
  if (hadPreviousLeader) yield 'fault: leader of the previous release';
  if (outage) yield `fault: ${faultName(outage)}`;
  if (calls.some(({ beganMs }) => outage?.fromMs < beganMs && beganMs < outage.toMs))
    yield 'fault: command in a partition';
  if (outage?.hasNewLeader) yield 'fault: new leader';
  for (const { result } of releases) yield `release command: ${result}`;

  for (const call of calls) {
    yield `outcome: ${call.outcome}`;
    if (call.kind) yield `version: ${call.kind}`;
    if (call.version !== undefined) yield 'version: repeated';
    for (const option of optionsOf(call)) yield `option: ${option}`;
    if (call.exitCode === KILLED_EXIT_CODE) yield 'fault: killed client';
    if (call.isOnPrevious) yield 'overlap: accepted by the previous release';
    for (const later of calls.filter((other) => isEarlier(call, other) && overlaps(call, other))) {
      yield `overtaken: ${call.name}`;
      yield `overtaking: ${later.name}`;
      if (later.server !== call.server) yield 'overlap: two servers';
      if (isDeployment(call) && isAdjustment(later)) yield 'overlap: adjustment in a deployment';
    }
  }
}

function describe({ history, calls }): string {
  const { start, hasVolume, step, fault, gapMs, releases } = history;
  const steps = calls.map((call, at) => {
    const server =
      releases.length > 1
        ? ` on ${call.server}${call.isOnPrevious ? ' (previous release)' : ''}`
        : '';
    const pause = at === 0 && step ? ` [paused: ${step}]` : '';
    const code = call.codes?.at(-1)?.replace('MESH_ERR_', ' ') ?? '';
    return `${nameOf(call)}${server}${pause} -> ${call.exitCode}${code}`;
  });
  if (fault) steps.splice(fault.at, 0, `${faultName(fault)} for ${fault.downMs / 1_000} s`);
  return `${start}${hasVolume ? ', volume' : ''}, gap ${gapMs / 1_000} s: ${steps.join(' | ')}`;
}

export async function checkSeed(seed: number, mode: string, products) {
  const played = await play(historyOf(seed, mode), products);
  for (const call of played.calls) call.outcome = outcomeOf(call, played.outage);

  const broken = Object.entries(RULES).flatMap(([rule, check]) =>
    Array.from(check(played), ([kind, details]) => ({ rule, kind, details })),
  );
  return {
    description: describe(played),
    trace: played.trace,
    reached: new Set(situationsOf(played)),
    broken,
  };
}
