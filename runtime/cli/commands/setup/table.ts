import type { CommandSpec } from '../../command.ts';
import { SETTING_OPTIONS } from '../../serving-options.ts';

export const SETUP_COMMAND: CommandSpec = {
  name: 'setup',
  summary: 'install `mesh` on the server given by --host, and start it now and at boot',
  options: [
    { flags: '--host <machine>', summary: 'SSH destination, such as USER@SERVER', isHidden: true },
    { flags: '--plan', summary: 'print the planned changes without making them' },
    {
      flags: '--behind-proxy',
      summary:
        'listen only on 127.0.0.1, behind nginx or another web server that uses ports 80 and 443',
    },
    {
      flags: '--without-service',
      summary: 'install `mesh` and its configuration without starting it',
    },
    {
      flags: '--replace',
      summary: 'install this release even if the server already has the same version',
    },
    {
      flags: '--install <tools>',
      summary:
        'tools to install besides bubblewrap and passt: all, or a list such as git,npm; none omits those two as well; without this option, setup asks in a terminal',
    },
    ...SETTING_OPTIONS,
  ],
  examples: [
    'mesh --host root@203.0.113.7 setup --email me@example.com',
    'mesh --host me@example.com setup --behind-proxy --plan',
  ],
  load: async () => (await import('./setup.ts')).run,
};
