import type { periodicMachine } from '../../../machines/background/periodic.machine.ts';
import type { ModelOptions } from '../../library/testing/model-paths.ts';

export const periodicModel: ModelOptions<typeof periodicMachine> = {
  input: { delayMs: 1_000, timeoutMs: 9_000 },
  samples: [{ type: 'run' }, { type: 'mesh.stop' }],
  outputs: { runTask: [{ endedAtMs: 7, delayMs: 2_000 }] },
};
