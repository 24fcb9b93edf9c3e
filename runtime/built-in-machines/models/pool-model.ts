/** The test model of the worker pool. */
import { poolError } from '../../../machines/pool/errors.ts';
import type { workerPoolMachine } from '../../../machines/pool/worker-pool.machine.ts';
import type { ModelOptions } from '../../library/testing/model-paths.ts';

const cause = poolError('MESH_ERR_POOL_BROKEN', 'Broken.').toJSON();

export const workerPoolModel: ModelOptions<typeof workerPoolMachine> = {
  input: {},
  samples: [
    { type: 'mesh.stop' },
    { type: 'worker.died', reason: 'exit code 1' },
    { type: 'queue.filled', waiting: 1024 },
    { type: 'queue.drained' },
    { type: 'pool.broken', cause },
  ],
};
