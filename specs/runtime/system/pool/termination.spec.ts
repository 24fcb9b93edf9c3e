import { expect, it } from 'vitest';
import { createWorkerThreads } from '../../../../runtime/system/pool/worker-threads.piscina.ts';
import { until } from '../../../support/until.ts';

const module = new URL('../../../support/pool-tasks.worker.ts', import.meta.url).href;

it.each([
  ['a cancellation', 'MESH_ERR_POOL_CANCELLED'],
  ['the end of the pool', 'MESH_ERR_POOL_WORKER_DIED'],
])('terminates a thread only between uninterrupted sections: %s', async (cause, code) => {
  const threads = createWorkerThreads({ threads: 1 }, () => {});
  const cancel = new AbortController();
  const cells = new Int32Array(new SharedArrayBuffer(8));
  const request = { module, payload: { do: 'repeatSections', cells } };
  const failure = threads
    .run({ lane: 'bulk', request, transfer: [], signal: cancel.signal })
    .catch((error) => error);
  await until(() => Atomics.load(cells, 0) > 0, 'the first section begins');

  if (cause === 'a cancellation') cancel.abort();
  else await threads.end();
  expect(await failure).toMatchObject({ code });
  await threads.end();

  const [begun, completed] = cells;
  expect(completed).toBe(begun);
});
