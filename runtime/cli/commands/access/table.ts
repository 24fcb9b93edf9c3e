/** The commands that manage users and their access. */
import type { CommandSpec, OptionSpec } from '../../command.ts';

const USER = { name: '<name>', summary: 'user name, as listed by `mesh access ls`' };
const PERMISSION_OPTIONS: readonly OptionSpec[] = [
  {
    flags: '--app <app>',
    summary: 'app to grant access to; it does not have to exist yet',
    isList: true,
  },
  { flags: '--all-apps', summary: 'grant access to all current and future apps' },
  { flags: '--look', summary: 'viewer role: read-only access to status, logs and history' },
  {
    flags: '--host <host>',
    summary: 'host name that these apps may use, such as shop.example.com',
    isList: true,
  },
];

export const ACCESS_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'access add',
    summary: 'grant a user SSH access to deploy or view specific apps',
    args: [
      { name: '<file>', summary: 'public SSH key file, such as id_ed25519.pub, or - for stdin' },
    ],
    options: [
      ...PERMISSION_OPTIONS,
      {
        flags: '--name <name>',
        summary: 'user name (default: derived from the file name or the key)',
      },
    ],
    examples: [
      'mesh access add colleague.pub --app site',
      'mesh access add ci.pub --app site --app shop',
      'curl https://github.com/alice.keys | mesh access add - --name alice --look --all-apps',
    ],
    load: async () => (await import('./access.ts')).add,
  },
  {
    name: 'access ls',
    summary: 'list users and their roles',
    load: async () => (await import('./access.ts')).ls,
  },
  {
    name: 'access set',
    summary: "change a user's role, apps or keys; other fields are kept",
    args: [USER],
    options: [
      ...PERMISSION_OPTIONS,
      { flags: '--deploy', summary: 'deployer role: deploy and view apps' },
      {
        flags: '--key <file>',
        summary: "replace the user's keys with those in this file, or - for stdin",
      },
    ],
    examples: ['mesh access set alice --app site --app shop', 'mesh access set ci --key new.pub'],
    load: async () => (await import('./access.ts')).set,
  },
  {
    name: 'access rm',
    summary: "revoke a user's access, and list the apps that run packages they signed",
    args: [USER],
    examples: ['mesh access rm alice'],
    load: async () => (await import('./access.ts')).rm,
  },
  {
    name: 'access shell',
    summary: 'run the SSH request of a `mesh access` user',
    isHidden: true,
    args: [USER, { name: '<key>', summary: 'fingerprint of the key used to log in' }],
    load: async () => (await import('./shell.ts')).run,
  },
  {
    name: 'access link',
    summary: 'print a one-time login link for the dashboard at `page_host`',
    args: [
      { name: '[name]', summary: 'user from `mesh access ls` (default: you, with full access)' },
    ],
    examples: ['mesh access link', 'mesh access link alice'],
    load: async () => (await import('../inspect/inspect.ts')).link,
  },
  {
    name: 'access logout',
    summary: "end a user's dashboard sessions and remove their passkeys",
    args: [{ name: '[name]', summary: 'user to log out (default: you, with full access)' }],
    examples: ['mesh access logout', 'mesh access logout alice'],
    load: async () => (await import('../inspect/inspect.ts')).logOut,
  },
];
