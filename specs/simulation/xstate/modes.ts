/** The ways to run a program in a tree. None of them should change what the program does. */
import type { ResumeOptions } from '../../../supervisor/index.ts';
import { REF_SEND_FEATURES } from './grammar/actions.ts';
import type { FeatureOptions } from './grammar/dice.ts';
import { UNSTORABLE_VALUES } from './grammar/values.ts';

export interface Mode {
  readonly kind: 'supervised' | 'pooled' | 'durable' | 'keyed';
  readonly resume?: Partial<ResumeOptions>;
  /** The machines have plans from their first step. Otherwise they get them later, if at all. */
  readonly isPlanned?: boolean;
  /** A keyed actor sleeps as soon as it is idle. */
  readonly sleeps?: boolean;
  /** After every step of the script, the process is killed or stopped, and a new one starts. */
  readonly restarts?: boolean;
  /** The child spec has `ready`, and the script runs while the tree waits for it. */
  readonly awaitsReady?: boolean;
  /** The script's `crash` steps take place. The other modes skip them. */
  readonly crashes?: boolean;
  /** The script's `kill` moments take effect. Events are sent with an id, and repeated after a kill. */
  readonly isKilledInSteps?: boolean;
  readonly isInPostgres?: boolean;
  /** Changes the program of each seed in this mode. */
  readonly features?: FeatureOptions;
}

const WITH_CRASHES = { crashes: true, features: { with: ['crash'] } };

/** A kill may lose a custom action, so no such action may affect the state. */
const LOST_IN_A_KILL = [
  ...REF_SEND_FEATURES,
  'mutateField',
  'mutateInAction',
  'throwInAction',
  'refOn',
  'refSubscribe',
  'spawnAndSend',
];

/** A kill may interrupt or repeat the start of any work, so work may only act when the script says so. */
const ACTS_BY_ITSELF = [
  'call',
  'callFails',
  'callback',
  'callbackGreets',
  'callbackListens',
  'callbackThrows',
  'callbackWatchesRef',
  'observableNow',
  'promiseFailsNow',
  'promiseNow',
  'promiseWaitsForRef',
  'sentOnCleanup',
  'snapshotsOfWork',
];

const WITH_KILLS = {
  isKilledInSteps: true,
  features: {
    with: ['kill'],
    // A refusal would end the run, and only single events are repeated.
    without: [...LOST_IN_A_KILL, ...ACTS_BY_ITSELF, ...UNSTORABLE_VALUES, 'ask', 'burst'],
  },
};

export const MODES = {
  supervised: { kind: 'supervised' },
  pooled: { kind: 'pooled', isPlanned: true },
  durable: { kind: 'durable' },
  // With this option, effects do not wait for the commit.
  batched: {
    kind: 'durable',
    isPlanned: true,
    resume: { durability: { everyMs: 1, everyEvents: 1 } },
  },
  restored: { kind: 'durable', restarts: true },
  parts: { kind: 'durable', isPlanned: true, restarts: true, resume: { parts: true } },
  keyed: { kind: 'keyed' },
  sleeping: { kind: 'keyed', sleeps: true },
  // An actor with a running promise does not sleep, but it can move to another process.
  moved: { kind: 'keyed', isPlanned: true, sleeps: true, restarts: true, resume: { parts: true } },

  gated: { kind: 'supervised', awaitsReady: true },
  gatedRestored: { kind: 'durable', awaitsReady: true, restarts: true },

  crashed: { kind: 'supervised', ...WITH_CRASHES },
  crashedDurable: { kind: 'durable', ...WITH_CRASHES },
  crashedKeyed: { kind: 'keyed', ...WITH_CRASHES },
  killed: { kind: 'durable', ...WITH_KILLS },
  killedKeyed: { kind: 'keyed', ...WITH_KILLS },

  postgres: { kind: 'keyed', isInPostgres: true, sleeps: true, resume: { parts: true } },
} as const satisfies Record<string, Mode>;

export type ModeName = keyof typeof MODES;

export const MODE_NAMES = Object.keys(MODES) as ModeName[];

/** The modes that need no server. */
export const LOCAL_MODES = MODE_NAMES.filter((name) => !('isInPostgres' in MODES[name]));

export const isStored = ({ kind }: Mode): boolean => kind === 'durable' || kind === 'keyed';
