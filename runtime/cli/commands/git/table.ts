/** The commands for deployments with `git push`. */
import type { CommandSpec } from '../../command.ts';
import { APP } from '../app/table.ts';

export const GIT_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'git create',
    summary: 'create or reconfigure a repository that deploys an app on each `git push`',
    args: [APP],
    options: [
      { flags: '--branch <name>', summary: 'branch to deploy (default: main)' },
      {
        flags: '--build <command>',
        summary:
          'build command to run after a push (default: detected from the files, such as npm ci)',
      },
      { flags: '--host <name>', summary: 'host name for a new app, such as shop.example.com' },
      {
        flags: '--machine <user@machine>',
        summary: 'SSH address of this server (default: that of the current SSH session)',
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
    summary: 'list app repositories',
    load: async () => (await import('./commands.ts')).ls,
  },
  {
    name: 'git rm',
    summary: "delete an app's repository, but keep the app",
    args: [APP],
    load: async () => (await import('./commands.ts')).rm,
  },
  {
    name: 'git receive-pack',
    summary: 'receive a push from a remote Git client',
    isHidden: true,
    args: [{ name: '<path>', summary: 'repository' }],
    load: async () => (await import('./commands.ts')).receive,
  },
  {
    name: 'git deploy',
    summary: 'deploy a pushed commit; run by the repository hook',
    isHidden: true,
    args: [
      APP,
      { name: '<ref>', summary: 'branch or tag' },
      { name: '<old>', summary: 'previous commit' },
      { name: '<new>', summary: 'new commit' },
    ],
    load: async () => (await import('./deploy.ts')).deploy,
  },
];
