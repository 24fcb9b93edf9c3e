/** The ways to run a program in a tree. None of them should change what the program does. */
import type { ResumeOptions } from '../../../supervisor/index.ts';

export interface Mode {
  readonly kind: 'supervised' | 'pooled' | 'durable' | 'keyed';
  readonly resume?: Partial<ResumeOptions>;
  /** The machines have plans from their first step. Otherwise they get them later, if at all. */
  readonly isPlanned?: boolean;
  /** A keyed actor sleeps as soon as it is idle. */
  readonly sleeps?: boolean;
  /** After every step of the script, the process is killed or stopped, and a new one starts. */
  readonly restarts?: boolean;
}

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
} as const satisfies Record<string, Mode>;

export type ModeName = keyof typeof MODES;

export const MODE_NAMES = Object.keys(MODES) as ModeName[];

export const isStored = ({ kind }: Mode): boolean => kind === 'durable' || kind === 'keyed';

/** Whether the actor is ever loaded from its record. */
export const restores = (mode: Mode): boolean => Boolean(mode.restarts || mode.sleeps);
