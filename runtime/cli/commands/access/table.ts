/** The commands that manage users and their access. */
import type { CommandSpec, OptionSpec } from '../../command.ts';

const PERSON = { name: '<name>', summary: 'name from `mesh access ls`' };
const RIGHTS: readonly OptionSpec[] = [
  { flags: '--app <app>', summary: 'app that it is about; it need not be there yet', isList: true },
  { flags: '--look', summary: 'only look: status, logs, history' },
  {
    flags: '--host <host>',
    summary: 'host that these apps may be given, such as shop.example.com',
    isList: true,
  },
];

export const ACCESS_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'access add',
    summary: 'let somebody deploy and look at certain apps over SSH, and do nothing else',
    args: [{ name: '<file>', summary: 'public SSH key, such as id_ed25519.pub; - for stdin' }],
    options: [
      ...RIGHTS,
      { flags: '--name <name>', summary: 'name of the person (default: from the file or the key)' },
    ],
    examples: [
      'mesh access add colleague.pub --app site',
      'mesh access add ci.pub --app site --app shop',
      'curl https://github.com/alice.keys | mesh access add - --name alice --look',
    ],
    load: async () => (await import('./access.ts')).add,
  },
  {
    name: 'access ls',
    summary: 'list who may do what',
    load: async () => (await import('./access.ts')).ls,
  },
  {
    name: 'access set',
    summary: 'change what somebody may do; what is not said stays',
    args: [PERSON],
    options: [
      ...RIGHTS,
      { flags: '--all-apps', summary: 'all apps, also those to come' },
      { flags: '--deploy', summary: 'deploy and look' },
      { flags: '--key <file>', summary: 'their keys from now on; - for stdin' },
    ],
    examples: ['mesh access set alice --app site --app shop', 'mesh access set ci --key new.pub'],
    load: async () => (await import('./access.ts')).set,
  },
  {
    name: 'access rm',
    summary: 'let somebody in no more; lists the apps that run what they signed',
    args: [PERSON],
    examples: ['mesh access rm alice'],
    load: async () => (await import('./access.ts')).rm,
  },
  {
    name: 'access shell',
    summary: 'run what somebody of `mesh access` asks for over SSH',
    isHidden: true,
    args: [PERSON, { name: '<key>', summary: 'fingerprint of the key that has logged in' }],
    load: async () => (await import('./shell.ts')).run,
  },
  {
    name: 'access link',
    summary: 'print a link that logs in to the page at `page_host`, once',
    args: [
      { name: '[name]', summary: 'somebody of `mesh access ls` (default: you, with all rights)' },
    ],
    examples: ['mesh access link', 'mesh access link alice'],
    load: async () => (await import('../inspect/inspect.ts')).link,
  },
  {
    name: 'access logout',
    summary: 'end all logins at the page, and remove the passkeys',
    args: [{ name: '[name]', summary: 'whose (default: yours, with all rights)' }],
    examples: ['mesh access logout', 'mesh access logout alice'],
    load: async () => (await import('../inspect/inspect.ts')).logOut,
  },
];
