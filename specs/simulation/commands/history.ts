/** The history of a seed: a starting point, two or three commands that overlap, and perhaps a fault. */
import { Dice } from '../xstate/grammar/dice.ts';
import { isRemoval } from './commands.ts';

/** The release of each server, and whether the servers share an etcd. */
export const MODES = {
  sqlite: { releases: ['current'], hasEtcd: false },
  etcd: { releases: ['current'], hasEtcd: true },
  servers: { releases: ['current', 'current', 'current'], hasEtcd: true },
  mixed: { releases: ['previous', 'current', 'current'], hasEtcd: true },
  previous: { releases: ['previous'], hasEtcd: false },
};

const SECRET = { name: 'secret set', number: 0 };
const FIRST = { name: 'run', number: 1, kind: 'good', hasHost: true };
const SECOND = { name: 'run', number: 2, kind: 'good' };
const STARTS = {
  new: [SECRET],
  running: [SECRET, FIRST, SECOND],
  'running with --env': [SECRET, FIRST, { ...SECOND, hasOnce: true }],
  stopped: [SECRET, FIRST, SECOND, { name: 'stop', number: 2 }],
};

const DEPLOYING = ['package', 'databases', 'release', 'release', 'rollout', 'rollout'];
const CHANGING = ['package', 'databases', 'rollout'];
/** The steps at which each command can be paused. */
const STEPS = {
  run: DEPLOYING,
  apply: DEPLOYING,
  'git push': DEPLOYING,
  rollback: CHANGING,
  restart: CHANGING,
  scale: CHANGING,
  'scale worker': ['package'],
  'env set': CHANGING,
  'secret set': CHANGING,
  'db add': ['package', 'rollout', 'rollout'],
  stop: ['drain'],
  rm: ['drain', 'databases'],
};
const VOLUME_STEPS = { 'rm --data': ['drain'], 'data import': ['drain', 'rollout'] };

const weighted = (weights) =>
  Object.entries(weights).flatMap(([name, weight]) => Array.from({ length: weight }, () => name));

const START_NAMES = weighted({ running: 7, 'running with --env': 1, new: 1, stopped: 1 });
const KIND_NAMES = weighted({
  good: 8,
  'no-release': 2,
  'no-worker': 1,
  'bad-release': 2,
  'bad-web': 1,
  'bad-worker': 1,
  'late-worker': 1,
});

function commandOf(dice: Dice, names: readonly string[], number: number) {
  const name = dice.pick(names);
  const version = STEPS[name] === DEPLOYING && {
    kind: dice.pick(KIND_NAMES),
    hasHost: name !== 'git push' && dice.chance(0.3),
    hasOnce: name === 'run' && dice.chance(0.2),
    hasApi: name === 'apply' && dice.chance(0.5),
  };
  return { name, number, ...version };
}

/** A seed has the same commands in every mode. */
export function historyOf(seed: number, mode: string) {
  const dice = new Dice(Math.imul(seed, 0x9e3779b1), {});
  const hasVolume = dice.chance(0.3);
  const steps = { ...STEPS, ...(hasVolume && VOLUME_STEPS) };
  const names = [...Object.keys(steps), ...(hasVolume ? Object.keys(VOLUME_STEPS) : [])];
  const firstNames = [...names, ...weighted({ run: 6, apply: 3, 'git push': 1 })];
  const laterNames = [...names, 'run', 'run', 'rollback'];
  const commands = dice.some(2, 3, (at) => commandOf(dice, at ? laterNames : firstNames, at + 3));
  const start = dice.pick(START_NAMES);
  // Whether a later version starts a new worker depends on the Procfile of the first, and these packages have no files.
  if (start === 'new' || commands.some(isRemoval))
    for (const command of commands) if (command.kind === 'no-worker') command.kind = 'good';
  const step = dice.pick(steps[commands[0].name]);
  const common = {
    seed,
    mode,
    hasVolume,
    start,
    setUp: STARTS[start],
    /** Without a step, the commands run one at a time, which checks the model. */
    step: dice.chance(0.08) ? undefined : step,
    /** How long a later command runs before the next one starts, or the first continues. */
    gapMs: dice.pick([1_000, 4_000, 12_000, 20_000]),
    /** A last rollback shows which versions the mesh takes for good ones. */
    epilogue: dice.chance(0.3) ? [{ name: 'rollback', number: 9 }] : [],
    lagMs: dice.pick([0, 5, 50]),
  };

  const { releases, hasEtcd } = MODES[mode];
  const hasFault = dice.chance(releases.length > 1 ? 0.5 : 0.25);
  const fault = {
    /** The leader is killed before the command with this index, or after the last. */
    at: dice.pick([1, 1, commands.length]),
    isReboot: dice.chance(0.5),
    /** Another server becomes the leader when the lease of ten seconds has expired. */
    downMs: releases.length > 1 ? dice.pick([0, 14_000, 14_000, 30_000]) : 0,
  };

  const ordered = dice.chance(0.5) ? releases : releases.toReversed();
  const avoided = dice.chance(0.7) && releases.length > 1 ? 'previous' : undefined;
  const accepting = [...ordered.keys()].filter((at) => ordered[at] !== avoided);
  return {
    ...common,
    hasEtcd,
    releases: ordered,
    fault: hasFault ? fault : undefined,
    commands: commands.map((command) => ({ ...command, server: dice.pick(accepting) })),
  };
}
