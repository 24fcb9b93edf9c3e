import type { etcdMachine } from '../../../machines/servers/etcd.machine.ts';
import type { ModelOptions } from '../../library/testing/model-paths.ts';

export const etcdModel: ModelOptions<typeof etcdMachine> = {
  input: undefined,
  samples: [
    { type: 'etcd.wanted' },
    { type: 'etcd.released' },
    { type: 'process.exited', message: 'killed', isDamaged: false },
    { type: 'process.exited', message: 'panic', isDamaged: true },
  ],
  outputs: { launchProcess: ['running', 'diskFull', 'declined'] },
  serialize: ({ failures, damagedExits }) => [failures, damagedExits],
};
