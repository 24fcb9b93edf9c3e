/** The inspector's data on a copied snapshot. Apps bundle this module, so it imports only types. */
import type { Snapshot } from 'xstate';

type Shown = Readonly<Record<string, unknown>>;

const SHOWN = Symbol('shown');

/** The data is not enumerable, so that printing or comparing the snapshot does not show it. */
export const withShown = <Copy extends object>(copy: Copy, shown: Shown): Copy =>
  Object.defineProperty(copy, SHOWN, { value: shown });

/**
 * Returns the inspector data that a thread sent with a snapshot, or undefined for an actor without
 * a thread.
 */
export const shownByThread = (mirror: Snapshot<unknown>): Shown | undefined =>
  (mirror as { readonly [SHOWN]?: Shown })[SHOWN];
