/** The commands that manage alert channels. */
import type { CommandSpec } from '../../command.ts';

const RECEIVER = { name: '<name>', summary: 'name from `mesh notify ls`' };

export const NOTIFY_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'notify add',
    summary: 'tell a webhook or a mail address when something fails, and when it is over',
    args: [
      {
        name: '[address]',
        summary: 'of a webhook (Slack, Discord, ntfy, others), or a mail address (default: stdin)',
      },
    ],
    options: [
      { flags: '--name <name>', summary: 'name for `mesh notify rm` (default: its kind)' },
      {
        flags: '--kind <kind>',
        summary: 'what the webhook expects (default: seen from the address, else json)',
        choices: ['slack', 'discord', 'ntfy', 'json'],
      },
      { flags: '--app <app>', summary: 'tell only of this app, and of the machine', isList: true },
      {
        flags: '--only <what>',
        summary:
          'tell only of crash, deployment, job, certificate, disk, backup, machine or notice; `deployed` is each deployment that succeeds, `all` is all of these',
        isList: true,
      },
      {
        flags: '--smtp <server>',
        summary: 'mail server, HOST:PORT or smtps://HOST:PORT (default: localhost:25)',
      },
      {
        flags: '--smtp-user <user>',
        summary: 'user of the mail server; its password is read from stdin',
      },
      { flags: '--password-file <file>', summary: 'read that password from a file' },
      {
        flags: '--from <address>',
        summary: 'sender of mail (default: the user, or mesh@ this machine)',
      },
      { flags: '--untested', summary: 'add it without sending a first message' },
    ],
    examples: [
      'mesh notify add https://hooks.slack.com/services/T…/B…/…',
      'mesh notify add https://ntfy.sh/TOPIC --app shop',
      'mesh notify add me@example.com --smtp smtp.example.com --smtp-user me@example.com',
    ],
    load: async () => (await import('./notify.ts')).add,
  },
  {
    name: 'notify ls',
    summary: 'list who is told, whether messages arrive, and what fails now',
    load: async () => (await import('./notify.ts')).ls,
  },
  {
    name: 'notify test',
    summary: 'send a message now',
    args: [{ name: '[name]', summary: 'name from `mesh notify ls` (default: all)' }],
    load: async () => (await import('./notify.ts')).test,
  },
  {
    name: 'notify rm',
    summary: 'tell somebody no more',
    args: [RECEIVER],
    load: async () => (await import('./notify.ts')).rm,
  },
];
