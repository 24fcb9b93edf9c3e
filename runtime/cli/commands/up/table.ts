/** The commands that run a mesh in the foreground. */
import type { CommandSpec } from '../../command.ts';
import { ALLOW_SEND, SERVING_OPTIONS, UP_OPTIONS } from '../../serving-options.ts';
import { VARIABLE } from '../app/table.ts';
import { MESH_PEER_OPTIONS } from '../gossip/table.ts';

export const UP_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'dev',
    isService: true,
    summary: 'start a complete local mesh with a sample app',
    options: [
      ...SERVING_OPTIONS,
      ALLOW_SEND,
      { flags: '--inspect-port <port>', summary: 'port of the dashboard (default: any free port)' },
      ...MESH_PEER_OPTIONS,
      {
        flags: '--feed-port <port>',
        summary: 'port of the message feed (default: any free port)',
      },
      { flags: '--ephemeral', summary: 'use a temporary state directory and delete it on exit' },
    ],
    examples: ['mesh dev', 'mesh dev --ephemeral --nodes 5 --port 9000'],
    load: async () => (await import('./dev.ts')).run,
  },
  {
    name: 'up',
    isService: true,
    summary: 'run a mesh in the foreground until SIGTERM or Ctrl-C',
    args: [
      { name: '[app]', summary: 'app to deploy immediately, as with `mesh run`' },
      { name: '[source]', summary: 'source of that app, such as a folder' },
    ],
    options: [
      ...UP_OPTIONS,
      { flags: '--host <name>', summary: 'domain that the app serves', isList: true },
      VARIABLE,
    ],
    examples: [
      'mesh up shop ./shop',
      'mesh up --port 8080 --nodes 3',
      'MESH_HOME=/var/lib/mesh mesh up',
      'mesh up --address 10.0.0.1',
      'mesh up shop ./shop --host shop.example.com --listen :80 --listen :443 --email me@example.com',
    ],
    load: async () => (await import('./up.ts')).run,
  },
];
