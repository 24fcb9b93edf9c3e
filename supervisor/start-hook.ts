/**
 * Lets a tool import a script without starting its trees. The hook is a global, because the script
 * may use another copy of this package than the tool.
 */
export const START_HOOK = Symbol.for('mycelium.startHook');

/** Returns a promise to use in place of the start, or undefined if the tree may start. */
export type StartHook = (spec: unknown) => Promise<never> | undefined;

export const interceptStart: StartHook = (spec) =>
  (globalThis as { [START_HOOK]?: StartHook })[START_HOOK]?.(spec);
