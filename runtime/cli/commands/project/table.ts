/** The commands for multi-app projects. */
import type { CommandSpec } from '../../command.ts';

export const PROJECT_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'apply',
    // Keeps running if the SSH connection drops, so that a project is never left half applied.
    isService: true,
    summary: 'deploy all apps of a project in order, and roll all back if one fails',
    args: [{ name: '[file]', summary: 'project file, or - for stdin (default apps.toml)' }],
    options: [
      { flags: '--plan', summary: 'only print what would change' },
      { flags: '--pull', summary: 'update images to what their tags refer to now' },
      { flags: '--adopt', summary: 'take over existing apps that this project did not make' },
      { flags: '--names', summary: 'print the former names that apps keep', isHidden: true },
      { flags: '--timeout <seconds>', summary: 'maximum time to wait per app (default 600)' },
      { flags: '--origin <json>', summary: 'as for `mesh run`', isHidden: true },
      {
        flags: '--previews',
        summary: 'plan with the manifests that a remote `mesh` sends',
        isHidden: true,
      },
    ],
    examples: ['mesh apply --plan', 'mesh apply office/apps.toml'],
    load: async () => (await import('./project.ts')).apply,
  },
  {
    name: 'export',
    summary: 'print the running apps as a project file for `mesh apply`',
    examples: ['mesh export > apps.toml'],
    load: async () => (await import('./project.ts')).exportApps,
  },
  {
    name: 'convert',
    summary: 'convert a Docker Compose file to a draft project file for `mesh apply`',
    args: [{ name: '<file>', summary: 'Docker Compose file, or - for stdin' }],
    examples: ['mesh convert compose.yaml > apps.toml'],
    load: async () => (await import('./project.ts')).convert,
  },
];
