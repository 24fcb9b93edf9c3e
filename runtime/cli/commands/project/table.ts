/** The commands for multi-app projects. */
import type { CommandSpec } from '../../command.ts';

export const PROJECT_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'apply',
    // Keeps running if the SSH connection drops, so that a project is never left half applied.
    isService: true,
    summary: 'deploy all apps of a file in order, or leave all as they were',
    args: [{ name: '[file]', summary: 'the apps, or - for stdin (default apps.toml)' }],
    options: [
      { flags: '--plan', summary: 'only print what would change' },
      { flags: '--timeout <seconds>', summary: 'wait at most this long per app (default 600)' },
      { flags: '--origin <json>', summary: 'as for `mesh run`', isHidden: true },
    ],
    examples: ['mesh apply --plan', 'mesh apply office/apps.toml'],
    load: async () => (await import('./project.ts')).apply,
  },
  {
    name: 'export',
    summary: 'print the apps that run as a file for `mesh apply`',
    examples: ['mesh export > apps.toml'],
    load: async () => (await import('./project.ts')).exportApps,
  },
  {
    name: 'convert',
    summary: 'print a draft for `mesh apply` from a compose file',
    args: [{ name: '<file>', summary: 'file of docker compose, or - for stdin' }],
    examples: ['mesh convert compose.yaml > apps.toml'],
    load: async () => (await import('./project.ts')).convert,
  },
];
