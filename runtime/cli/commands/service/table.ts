import type { CommandSpec, OptionSpec } from '../../command.ts';

/**
 * The commands that upgrade the mesh and run it as a systemd service. `options` are the options of
 * `mesh up`.
 */
export const serviceCommands = (options: readonly OptionSpec[]): readonly CommandSpec[] => [
  {
    name: 'upgrade',
    summary: 'upgrade the running mesh to this version of `mesh` with zero downtime',
    options: [
      {
        flags: '--plan',
        summary: 'only print the servers to upgrade, in order, and the apps that need a step',
      },
    ],
    examples: ['npm install -g ./mycelium-mesh-VERSION.tgz && mesh upgrade'],
    load: async () => (await import('./upgrade.ts')).run,
  },
  {
    name: 'service install',
    summary: 'install a systemd service that starts the mesh at boot',
    options: [
      { flags: '--print', summary: 'print the units instead of installing them' },
      {
        flags: '--run-as <user>',
        summary: 'user to run the service as, when root installs it (default root)',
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
    summary: 'stop and remove the service; apps keep running',
    load: async () => (await import('./service.ts')).uninstall,
  },
  {
    name: 'service status',
    summary: 'show whether the service is running',
    load: async () => (await import('./service.ts')).status,
  },
];
