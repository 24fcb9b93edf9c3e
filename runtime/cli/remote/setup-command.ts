import type { CommandSpec, OptionSpec } from '../command.ts';
import { UP_OPTIONS } from '../serving-options.ts';

/** The `mesh up` options that apply to a server. Setup writes them to the server configuration. */
const SETTINGS = [
  'listen',
  'email',
  'acme-directory',
  'hsts-seconds',
  'port',
  'trusted-proxies',
  'access-log',
  'edge-threads',
  'connections-max',
  'body-bytes-max',
  'response-timeout-ms',
  'admin-port',
];

export const SETTING_OPTIONS: readonly OptionSpec[] = SETTINGS.flatMap((name) =>
  UP_OPTIONS.filter(({ flags }) => new RegExp(`--${name}\\b(?!-)`).test(flags)),
);

export const SETUP_COMMAND: CommandSpec = {
  name: 'setup',
  summary: 'bring `mesh` to the server that --host names, and start it there now and at boot',
  options: [
    { flags: '--host <machine>', summary: 'USER@MACHINE, as ssh takes it', isHidden: true },
    { flags: '--plan', summary: 'print what it would change, and change nothing' },
    {
      flags: '--behind-proxy',
      summary: 'serve 127.0.0.1 alone, as nginx or another web server has ports 80 and 443',
    },
    { flags: '--without-service', summary: 'bring `mesh` and its settings, and start nothing' },
    {
      flags: '--replace',
      summary: 'bring this release also where one with the same version is there',
    },
    ...SETTING_OPTIONS,
  ],
  examples: [
    'mesh --host root@203.0.113.7 setup --email me@example.com',
    'mesh --host me@example.com setup --behind-proxy --plan',
  ],
  load: async () => (await import('./setup.ts')).run,
};
