/** PID 1 in a container must reap orphaned processes, which Node does not do. */
const INIT_PID = 1;

/**
 * Returns advice if `pid` is the container's init process, and otherwise null. PID 1 inherits
 * orphaned processes and must reap them, but Node only reaps its own children.
 */
export const initHint = (pid: number): string | null =>
  pid === INIT_PID
    ? 'Run mesh under an init process that reaps orphans: `docker run --init`, or `tini -- mesh up`.'
    : null;
