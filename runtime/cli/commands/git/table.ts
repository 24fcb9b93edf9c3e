/** The commands for deployments with `git push`. */
import type { CommandSpec } from '../../command.ts';
import { APP } from '../app/table.ts';

export const GIT_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'git create',
    summary: 'make a repository here that deploys an app with each `git push`, or change how',
    args: [APP],
    options: [
      { flags: '--branch <name>', summary: 'branch that is deployed (default: main)' },
      {
        flags: '--build <command>',
        summary:
          'command that builds what was pushed (default: what the files say, such as npm ci)',
      },
      { flags: '--host <name>', summary: 'host that a new app answers at: shop.example.com' },
      {
        flags: '--machine <user@machine>',
        summary: 'how your SSH reaches this machine (default: as it did just now)',
      },
    ],
    examples: [
      'mesh git create shop --host shop.example.com',
      'mesh --host root@203.0.113.7 git create shop',
      "mesh git create shop --build 'go build -o server .'",
    ],
    load: async () => (await import('./commands.ts')).create,
  },
  {
    name: 'git ls',
    summary: 'list these repositories',
    load: async () => (await import('./commands.ts')).ls,
  },
  {
    name: 'git rm',
    summary: 'delete the repository of an app; the app stays',
    args: [APP],
    load: async () => (await import('./commands.ts')).rm,
  },
  {
    name: 'git receive-pack',
    summary: 'take a push, as Git on another machine asks for it',
    isHidden: true,
    args: [{ name: '<path>', summary: 'repository' }],
    load: async () => (await import('./commands.ts')).receive,
  },
  {
    name: 'git deploy',
    summary: 'deploy what was pushed, as the hook of a repository',
    isHidden: true,
    args: [
      APP,
      { name: '<ref>', summary: 'branch or tag' },
      { name: '<old>', summary: 'commit that it had' },
      { name: '<new>', summary: 'commit that it gets' },
    ],
    load: async () => (await import('./deploy.ts')).deploy,
  },
];
