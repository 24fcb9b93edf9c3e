/** The commands that manage alert channels. */
import type { CommandSpec } from '../../command.ts';

const CHANNEL = { name: '<name>', summary: 'name from `mesh alerts ls`' };

export const NOTIFY_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'notify add',
    summary: 'send alerts to a webhook or email address when something fails and when it recovers',
    args: [
      {
        name: '[address]',
        summary:
          'webhook URL (Slack, Discord, ntfy or any other) or email address (default: read from stdin)',
      },
    ],
    options: [
      { flags: '--name <name>', summary: 'name of the alert channel (default: its kind)' },
      {
        flags: '--kind <kind>',
        summary: 'webhook format (default: detected from the URL, otherwise json)',
        choices: ['slack', 'discord', 'ntfy', 'json'],
      },
      {
        flags: '--app <app>',
        summary: 'alert only about this app and the server itself',
        isList: true,
      },
      {
        flags: '--only <what>',
        summary:
          'alert only about crash, deployment, job, certificate, disk, backup, machine or notice; `deployed` adds successful deployments, and `all` selects everything',
        isList: true,
      },
      {
        flags: '--smtp <server>',
        summary: 'SMTP server, as HOST:PORT or smtps://HOST:PORT (default: localhost:25)',
      },
      {
        flags: '--smtp-user <user>',
        summary: 'SMTP user; the password is read from stdin',
      },
      { flags: '--password-file <file>', summary: 'read the SMTP password from a file' },
      {
        flags: '--from <address>',
        summary: 'sender address (default: the SMTP user, or mesh@HOSTNAME)',
      },
      { flags: '--untested', summary: 'do not send a test message' },
    ],
    examples: [
      'mesh alerts add https://hooks.slack.com/services/T…/B…/…',
      'mesh alerts add https://ntfy.sh/TOPIC --app shop',
      'mesh alerts add me@example.com --smtp smtp.example.com --smtp-user me@example.com',
    ],
    load: async () => (await import('./notify.ts')).add,
  },
  {
    name: 'notify ls',
    summary: 'list alert channels, their delivery status and open incidents',
    load: async () => (await import('./notify.ts')).ls,
  },
  {
    name: 'notify test',
    summary: 'send a test alert',
    args: [{ name: '[name]', summary: 'name from `mesh alerts ls` (default: all)' }],
    load: async () => (await import('./notify.ts')).test,
  },
  {
    name: 'notify rm',
    summary: 'remove an alert channel',
    args: [CHANNEL],
    load: async () => (await import('./notify.ts')).rm,
  },
];
