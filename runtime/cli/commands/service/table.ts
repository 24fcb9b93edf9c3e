import type { CommandSpec, OptionSpec } from '../../command.ts';

/**
 * The commands that upgrade the mesh and run it as a systemd service. `options` are the options of
 * `mesh up`.
 */
export const serviceCommands = (options: readonly OptionSpec[]): readonly CommandSpec[] => [
  {
    name: 'upgrade',
    summary: 'replace the running mesh by this version of `mesh`; no request fails',
    options: [{ flags: '--plan', summary: 'only print in which order to upgrade the machines' }],
    examples: ['npm install -g ./mycelium-mesh-VERSION.tgz && mesh upgrade'],
    load: async () => (await import('./upgrade.ts')).run,
  },
  {
    name: 'service install',
    summary: 'start the mesh at boot, as a service of systemd',
    options: [
      { flags: '--print', summary: 'print the units and install nothing' },
      {
        flags: '--run-as <user>',
        summary: 'user that it runs as, if root installs it (default root)',
      },
      ...options,
    ],
    examples: [
      'sudo mesh service install --listen :80 --listen :443 --email me@example.com',
      'mesh service install --print',
    ],
    load: async () => (await import('./service.ts')).install,
  },
  {
    name: 'service uninstall',
    summary: 'stop that service and remove it; its apps go on',
    load: async () => (await import('./service.ts')).uninstall,
  },
  {
    name: 'service status',
    summary: 'show whether that service runs',
    load: async () => (await import('./service.ts')).status,
  },
];
