/** Durable calls to a large context: a keyed actor with `resume.parts` beside Restate and a plain upsert. */
import { startNamespace } from './calls/namespace.ts';
import type { Bench } from './harness.ts';

export const bench: Bench = async () => {
  const { compared, dispose } = await startNamespace();
  return {
    rows: [
      {
        metric: 'CPU for a call that changes one message in 1 MB',
        unit: 'ms',
        better: 'less',
        ...compared('cpuMs', 'chat'),
      },
      {
        metric: 'writes to files and sockets for the same call',
        unit: 'kB',
        better: 'less',
        ...compared('writtenKb', 'chat'),
      },
    ],
    dispose,
  };
};
