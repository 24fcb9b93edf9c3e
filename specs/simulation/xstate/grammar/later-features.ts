/** Lets the grammar grow without changing the programs of the seeds that specs rely on. */
import { Dice, type FeatureOptions } from './dice.ts';

/** Lower seeds have a later feature only if `with` lists it. */
export const FIRST_WIDE_SEED = 1001;

const LATER_FEATURES = [
  'callbackListens',
  'candidates',
  'customLogic',
  'entityId',
  'historyDefault',
  'initialActions',
  'multipleTargets',
  'oddDelay',
  'persistInAction',
  'postpone',
  'recursion',
  'reducerReports',
  'rootAlways',
  'route',
  'sentOnCleanup',
  'sharedInvokeId',
  'snapshotQueries',
  'systemGetAll',
  'workFailsLater',
  'workUsesSystem',
  'wrappedMachine',
];

export function diceFor(seed: number, options: FeatureOptions): Dice {
  const dice = new Dice(seed, options);
  // A switch that is already set uses no random number.
  for (const feature of LATER_FEATURES) {
    const isAllowed = seed >= FIRST_WIDE_SEED || options.with?.includes(feature);
    if (!isAllowed || options.without?.includes(feature)) dice.switches.set(feature, false);
  }
  return dice;
}
