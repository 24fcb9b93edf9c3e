/** Programs in which child machines report to their parents, hold refs to them, and come and go within a step. */
import type { FeatureOptions } from './grammar/dice.ts';
import { allFeatures } from './grammar/program.ts';

/** They use only built-in actions, and custom actions that leave a note. */
const FEATURES = [
  'after',
  'always',
  'broadcast',
  'count',
  'delayedRaise',
  'final',
  'invoke',
  'keepData',
  'lookalike',
  'machine',
  'onSnapshot',
  'parentInInput',
  'reenter',
  'respawn',
  'selfInContext',
  'selfInEvent',
  'sendParent',
  'sendToRef',
  'spawn',
  'spawnIntoList',
  'stopChild',
  'syncSnapshot',
  'transition',
];

export const FAMILIES: FeatureOptions = {
  with: FEATURES,
  without: allFeatures().filter((feature) => !FEATURES.includes(feature)),
};
