/** Switches the core's assertions on. A broken one becomes an uncaught error, which fails the run. */
import { invariants } from '../../supervisor/invariants.ts';

invariants.switchOn((error) =>
  queueMicrotask(() => {
    throw error;
  }),
);
