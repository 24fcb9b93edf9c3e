/** The guided tour. */
import type { CommandSpec } from '../../command.ts';

export const TOUR_COMMAND: CommandSpec = {
  name: 'tour',
  summary: 'take a five-minute tour of deployments, certificates, gossip and generated tests',
  options: [
    { flags: '--check', summary: 'run unattended, and exit with 1 if a step fails' },
    {
      flags: '--write <dir>',
      summary: "copy the tour's script to a folder instead of running it; with --check, do both",
    },
  ],
  examples: ['mesh tour', 'mesh tour --check', 'mesh tour --write my-tour'],
  load: async () => (await import('./run-tour.ts')).run,
};
