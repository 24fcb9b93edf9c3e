import type { supervisorMachine } from '../../../supervisor/supervisor.machine.ts';
import type { ModelOptions } from '../../library/testing/model-paths.ts';

export const supervisorModel: ModelOptions<typeof supervisorMachine> = {
  input: undefined,
  samples: [
    { type: 'start' },
    { type: 'children.started' },
    { type: 'group.ended' },
    { type: 'stop' },
    { type: 'children.stopped' },
    { type: 'kill' },
  ],
};
