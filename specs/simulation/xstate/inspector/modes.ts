/** The ways in which a program runs while the inspector watches it. */
import { programFor } from '../check.ts';
import { REF_SEND_FEATURES } from '../grammar/actions.ts';
import type { FeatureOptions } from '../grammar/dice.ts';
import type { Program } from '../grammar/program.ts';
import { UNSTORABLE_VALUES } from '../grammar/values.ts';
import type { ModeName } from '../modes.ts';
import type { Viewer } from './view.ts';

/**
 * The page shows more than the other generator compares, such as the steps of a child that has already ended.
 * These features make those steps differ from XState's, for a reason in `known-causes.ts`.
 */
const AFTER_COMMIT = [...REF_SEND_FEATURES, 'callbackGreets', 'observableNow', 'throwInAction'];
/** A stored actor may stop a child after its successor has started, and a tree has one path for both. */
const REUSED_IDS = ['respawn', 'sharedInvokeId'];
const ORPHANS = ['refSubscribe'];

/** A refusal would end the run. */
const STORED = [...AFTER_COMMIT, ...UNSTORABLE_VALUES, ...REUSED_IDS];
/** A keyed actor sleeps between two attempts, and the page then reads it from the journal. */
const SLEEPS = ['call', 'callFails'];

interface PageModeOptions {
  readonly like: ModeName;
  /** The program runs under `createActor`, and reports through `connectInspector`. */
  readonly isApp?: boolean;
  readonly without?: readonly string[];
}

export const PAGE_MODES: Readonly<Record<string, PageModeOptions>> = {
  app: { like: 'supervised', isApp: true },
  supervised: { like: 'supervised' },
  pooled: { like: 'pooled' },
  durable: { like: 'durable', without: STORED },
  keyed: { like: 'keyed', without: [...STORED, ...SLEEPS] },

  crashedApp: { like: 'crashed', isApp: true, without: ORPHANS },
  crashed: { like: 'crashed', without: ORPHANS },
  crashedDurable: { like: 'crashedDurable', without: STORED },
  crashedKeyed: { like: 'crashedKeyed', without: [...STORED, ...SLEEPS] },
};

export type PageMode = keyof typeof PAGE_MODES;
export const PAGE_MODE_NAMES = Object.keys(PAGE_MODES);

export function pageProgramFor(
  seed: number,
  mode: PageMode,
  { isSelected }: Viewer,
  features: FeatureOptions = {},
): Program {
  const { like, without = [] } = PAGE_MODES[mode];
  // Responses come in any order, so they could evict other steps than under XState.
  const unordered = isSelected ? [] : ['peer'];
  return programFor(seed, like, {
    ...features,
    without: [...(features.without ?? []), ...without, ...unordered],
  });
}
