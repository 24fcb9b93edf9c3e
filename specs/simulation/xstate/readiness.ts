/** The `ready` option of the modes that wait for it. */

/** Longer than any script. After the script, this time passes too, so that every start ends. */
export const START_TIMEOUT_MS = 3000;

/** Every top machine has a state `m1`, which it may enter and leave again. */
export const isReady = (snapshot): boolean => snapshot.matches('m1');
