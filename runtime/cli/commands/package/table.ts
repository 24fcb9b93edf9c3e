/** The commands that build, sign and publish packages. */
import type { CommandSpec } from '../../command.ts';

export const PACKAGE_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'keygen',
    summary: 'create a signing key: NAME.key (0600) and NAME.pub',
    args: [{ name: '<name>', summary: 'name of the key: lower-case letters, digits and hyphens' }],
    examples: ['mesh keygen alice'],
    load: async () => (await import('./spore.ts')).keygen,
  },
  {
    name: 'trust add',
    summary: 'trust a key to sign packages',
    args: [{ name: '<file>', summary: 'public key, NAME.pub' }],
    options: [{ flags: '--app <app>', summary: 'trust it only for this app (default: all apps)' }],
    examples: ['mesh trust add alice.pub', 'mesh trust add bob.pub --app hello'],
    load: async () => (await import('./trust.ts')).add,
  },
  {
    name: 'trust ls',
    summary: 'list trusted keys',
    load: async () => (await import('./trust.ts')).ls,
  },
  {
    name: 'trust rm',
    summary: 'remove a trusted key and list the running apps that it signed',
    args: [{ name: '<name>', summary: 'name or id of the key' }],
    options: [{ flags: '--stop', summary: 'also stop those apps' }],
    load: async () => (await import('./trust.ts')).rm,
  },
  {
    name: 'init',
    summary: 'create a mesh.json that describes how to start the program in a folder',
    args: [{ name: '[folder]', summary: 'folder of the program (default: the current one)' }],
    examples: ['mesh init ./shop'],
    load: async () => (await import('./init.ts')).run,
  },
  {
    name: 'build',
    summary: 'pack a folder or program into a signed package (a .spore file)',
    args: [{ name: '<source>', summary: 'folder, script, executable or jar' }],
    options: [
      {
        flags: '-m, --manifest <file>',
        summary:
          'JSON manifest that describes how to run it (default: what `mesh init` would write)',
      },
      { flags: '-k, --key <file>', summary: 'signing key, NAME.key', isRequired: true },
      { flags: '-o, --out <file>', summary: 'output file (default NAME-VERSION.spore)' },
      {
        flags: '--created-at <time>',
        summary: 'creation time for a reproducible build, such as 2026-01-02T03:04:05Z',
      },
    ],
    examples: [
      'mesh build ./shop --key alice.key',
      'mesh build -m manifest.json server.js --key alice.key -o hello.spore',
    ],
    load: async () => (await import('./build.ts')).run,
  },
  {
    name: 'verify',
    summary: "verify a package's format, digest, signature, trust and policy",
    args: [{ name: '<file>', summary: 'package, NAME.spore' }],
    options: [
      {
        flags: '--app <app>',
        summary: 'app that the package will run as (default: the name in its manifest)',
      },
      { flags: '--digest <digest>', summary: 'expected digest' },
    ],
    load: async () => (await import('./spore.ts')).verify,
  },
  {
    name: 'publish',
    summary: 'verify a package, store it for `mesh run` and print its digest',
    args: [{ name: '<file>', summary: 'package, NAME.spore' }],
    load: async () => (await import('./spore.ts')).publish,
  },
];
