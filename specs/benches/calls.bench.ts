/** Durable calls with a reply: keyed actors beside Restate, DBOS and a plain upsert. */
import { startNamespace } from './calls/namespace.ts';
import type { Bench } from './harness.ts';

export const bench: Bench = async () => {
  const { compared, dispose } = await startNamespace();
  const rate = { unit: 'calls/s', better: 'more' } as const;
  return {
    rows: [
      { metric: 'calls of 64 callers to 1,024 keys', ...rate, ...compared('manyCallers') },
      { metric: 'calls of one caller to one key', ...rate, ...compared('oneCaller') },
      {
        metric: 'kill -9 and restart, until the first answer',
        unit: 's',
        better: 'less',
        ...compared('restart'),
      },
    ],
    dispose,
  };
};
