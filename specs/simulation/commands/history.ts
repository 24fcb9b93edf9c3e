/** The history of a seed: a starting point, two or three commands that overlap, and perhaps a fault. */
import { Dice } from '../xstate/grammar/dice.ts';
import { isRemoval, versionIn } from './commands.ts';

/** The release of each server, and whether the servers share an etcd. */
export const MODES = {
  sqlite: { releases: ['current'], hasEtcd: false },
  etcd: { releases: ['current'], hasEtcd: true },
  servers: { releases: ['current', 'current', 'current'], hasEtcd: true },
  partition: { releases: ['current', 'current', 'current'], hasEtcd: true },
  mixed: { releases: ['previous', 'current', 'current'], hasEtcd: true },
};

/** Seeds from this one on use the wider grammar. Lower seeds keep their histories, because specs refer to them. */
const FIRST_WIDE_SEED = 100_000;
/** From this seed on, the app also has a longer past, and more commands follow. */
const FIRST_LONG_SEED = 200_000;

const SECRET = { name: 'secret set', number: 0 };
const FIRST = { name: 'run', number: 1, kind: 'good', hasHost: true };
const SECOND = { name: 'run', number: 2, kind: 'good' };
const STARTS = {
  new: [SECRET],
  running: [SECRET, FIRST, SECOND],
  'running with --env': [SECRET, FIRST, { ...SECOND, hasOnce: true }],
  stopped: [SECRET, FIRST, SECOND, { name: 'stop', number: 2 }],
  'after a failure': [SECRET, FIRST, SECOND, { name: 'run', number: 8, kind: 'bad-web' }],
};
/** The variable that `env rm` removes. */
const VARIABLE = { name: 'env set', number: 0 };
const PASTS = {
  'scaled to zero': [...STARTS.running, { name: 'scale 0', number: 0 }],
  'scaled up': [...STARTS.running, { name: 'scale', number: 2 }],
  'with an idle worker': [...STARTS.running, { name: 'scale worker 0', number: 0 }],
  'after a rollback': [
    ...STARTS.running,
    { ...SECOND, number: 7 },
    { name: 'rollback', number: 7 },
  ],
  'after a failed release': [...STARTS.running, { name: 'run', number: 8, kind: 'bad-release' }],
  'changed while stopped': [...STARTS.stopped, { name: 'env set mode', number: 2 }],
  'removed before': [...STARTS.running, { name: 'rm', number: 2 }, VARIABLE, ...STARTS.running],
};
const SET_UPS = { ...STARTS, ...PASTS };
/** Whatever has happened, no lock or claim may be left to block these. */
const EPILOGUES = [[{ name: 'restart', number: 9 }], [{ name: 'run', number: 9, kind: 'good' }]];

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
const WIDE_STEPS = {
  'env rm': CHANGING,
  'env set bad': CHANGING,
  'env set worker': ['package', 'databases'],
  'env set mode': CHANGING,
  'env rm secret': CHANGING,
  'restart worker': ['package'],
  'scale worker 0': ['package'],
  'scale 1': ['package'],
  'scale 0': ['package', 'drain'],
  'rollback 1': CHANGING,
  'rollback 1 --settings': CHANGING,
};
/** Without the app of the set-up, these commands would mean something else. */
const NEEDS_SAME_APP = /^rollback 1|^env set worker|^restart worker/;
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

/** Varies the deployments: one asks for a package again, as a retried CI job does, and each may have more options. */
function widen(dice: Dice, commands, start: string): void {
  const isSameApp = start !== 'new' && !commands.some(isRemoval);
  let earlier = start === 'new' ? undefined : SET_UPS[start].findLast(({ kind }) => kind);
  const all = [...SET_UPS[start], ...commands];
  const hasIdleWorker = all.some(({ name }) => name === 'scale worker 0');
  for (const command of commands) {
    // Without a web process to wait for, the late worker outlives its stable time.
    if (command.name === 'scale 0' && commands.some(({ kind }) => kind === 'late-worker'))
      command.name = 'scale 1';
    if (!isSameApp && NEEDS_SAME_APP.test(command.name)) command.name = 'env rm';
    if (command.kind === undefined) continue;
    // A worker without instances cannot fail.
    if (hasIdleWorker && /^(bad|late)-worker/.test(command.kind)) command.kind = 'bad-web';
    // The hook of a push ignores a commit that is already the branch's.
    if (earlier && command.name !== 'git push' && dice.chance(0.35))
      Object.assign(command, { version: versionIn(earlier), kind: earlier.kind });
    command.hasCount = command.name !== 'git push' && dice.chance(0.3);
    if (command.name === 'apply')
      Object.assign(command, {
        hasWorkerCount: command.kind !== 'no-worker' && dice.chance(0.3),
        hasBadLast: dice.chance(0.3),
      });
    if (command.name === 'run')
      Object.assign(command, {
        dropsHost: !command.hasHost && dice.chance(0.15),
        stopsFirst: dice.chance(0.1),
        isDetached: dice.chance(0.1),
      });
    earlier = command;
  }
}

/** A seed has the same commands in every mode, but a partition may leave out the later ones. */
export function historyOf(seed: number, mode: string) {
  const dice = new Dice(Math.imul(seed, 0x9e3779b1), {});
  const hasVolume = dice.chance(0.3);
  const isWide = seed >= FIRST_WIDE_SEED;
  const isLong = seed >= FIRST_LONG_SEED;
  const steps = { ...STEPS, ...(isWide && WIDE_STEPS), ...(hasVolume && VOLUME_STEPS) };
  const names = [...Object.keys(steps), ...(hasVolume ? Object.keys(VOLUME_STEPS) : [])];
  const firstNames = [...names, ...weighted({ run: 6, apply: 3, 'git push': 1 })];
  const laterNames = [...names, 'run', 'run', 'rollback'];
  if (isWide) firstNames.push(...weighted({ apply: 8, run: 3, 'rollback 1 --settings': 2 }));
  if (isWide) laterNames.push(...Object.keys(WIDE_STEPS), 'run', 'run', 'apply');
  const commands = dice.some(2, isLong ? 4 : 3, (at) =>
    commandOf(dice, at ? laterNames : firstNames, at + 3),
  );
  const usual = isWide && dice.chance(0.15) ? 'after a failure' : dice.pick(START_NAMES);
  const start = isLong ? dice.pick(Object.keys(PASTS)) : usual;
  // Whether a later version starts a new worker depends on the Procfile of the first, and these packages have no files.
  if (start === 'new' || commands.some(isRemoval))
    for (const command of commands) if (command.kind === 'no-worker') command.kind = 'good';
  if (isWide) widen(dice, commands, start);
  const step = dice.pick(steps[commands[0].name]);
  const common = {
    seed,
    mode,
    hasVolume,
    start,
    setUp: isWide ? [VARIABLE, ...SET_UPS[start]] : STARTS[start],
    /** The client of the first command is killed during the pause, as when a CI job is cancelled. */
    losesClient: isWide && dice.chance(0.15),
    /** Without a step, the commands run one at a time, which checks the model. */
    step: dice.chance(0.08) ? undefined : step,
    /** How long a later command runs before the next one starts, or the first continues. */
    gapMs: dice.pick([1_000, 4_000, 12_000, 20_000]),
    /** A last rollback shows which versions the mesh takes for good ones. */
    epilogue: dice.chance(0.3)
      ? [{ name: 'rollback', number: 9 }]
      : isLong
        ? dice.pick(EPILOGUES)
        : [],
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
  const history = {
    ...common,
    hasEtcd,
    releases: ordered,
    fault: hasFault ? fault : undefined,
    commands: commands.map((command) => ({ ...command, server: dice.pick(accepting) })),
  };
  if (mode !== 'partition') return history;

  const partition = {
    ...fault,
    isReboot: false,
    /** The server of the first command keeps running, but reaches neither etcd nor the others. */
    isPartition: true,
    downMs: dice.pick([14_000, 20_000, 30_000]),
  };
  // A newer command often hides what has become of the first one.
  const count = dice.pick([1, commands.length]);
  return {
    ...history,
    fault: { ...partition, at: Math.min(fault.at, count), outlastsCommands: dice.chance(0.6) },
    commands: history.commands.slice(0, count),
  };
}
