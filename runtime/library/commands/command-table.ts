/** The library's commands as data. Each loads its implementation only when it runs. */
import { CLUSTER_COMMANDS } from './cluster/table.ts';
import type { CommandSpec, OptionSpec } from './command.ts';
import { JOURNAL_COMMANDS } from './journal/table.ts';
import { CHECK_COMMAND, GRAPH_COMMAND, TEST_COMMAND } from './machine/table.ts';

export const JSON_OPTION: OptionSpec = {
  flags: '--json',
  summary: 'print data and errors as JSON on stdout',
};

export const LIBRARY_GROUPS = {
  inspect: 'show a running app, a machine or a recording in the inspector',
  machine: 'draw, check and test state machines',
  journal: 'recover non-keyed durable actors',
  cluster: 'inspect, pause and repair keyed actors',
};

export const OPEN_COMMAND: CommandSpec = {
  name: 'inspect open',
  isService: true,
  summary: 'replay a recording or step through a machine',
  args: [{ name: '<file>', summary: 'recording, or a machine as MODULE or MODULE#EXPORT' }],
  options: [{ flags: '--port <port>', summary: 'port on 127.0.0.1 (default: any free port)' }],
  examples: ['mesh inspect open night.jsonl', 'mesh inspect open ./door.machine.ts'],
  load: async () => (await import('./inspect/open.ts')).openRecording,
};

export const LISTEN_COMMAND: CommandSpec = {
  name: 'inspect listen',
  isService: true,
  summary: 'show the running actors of any XState app that calls connectInspector()',
  options: [
    { flags: '--port <port>', summary: 'port on 127.0.0.1 to which apps connect (default: 7357)' },
    {
      flags: '--origin <origin>',
      summary: 'also accept web pages at this origin, besides those on localhost',
      isList: true,
    },
    {
      flags: '--allow-send',
      summary: 'allow sending events to apps that set allowSend; every event is logged',
    },
  ],
  examples: ['mesh inspect listen', 'mesh inspect listen --origin https://shop.test'],
  load: async () => (await import('./inspect/listen.ts')).listen,
};

export const EXPLAIN_COMMAND: CommandSpec = {
  name: 'explain',
  summary: 'explain an error code, or list all codes',
  args: [{ name: '[code]', summary: 'error code, MESH_ERR_…' }],
  load: async () => (await import('./help/explain.ts')).run,
};

/** In the order of the help. */
export const LIBRARY_COMMANDS: readonly CommandSpec[] = [
  LISTEN_COMMAND,
  OPEN_COMMAND,
  GRAPH_COMMAND,
  CHECK_COMMAND,
  TEST_COMMAND,
  ...JOURNAL_COMMANDS,
  ...CLUSTER_COMMANDS,
  EXPLAIN_COMMAND,
];
