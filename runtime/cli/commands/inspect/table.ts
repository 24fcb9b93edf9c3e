/** The commands that inspect the actors of a running mesh. */
import type { CommandSpec, OptionSpec } from '../../command.ts';
import { LISTEN_COMMAND, OPEN_COMMAND } from '../../../library/commands/command-table.ts';

const OF_OPTION: OptionSpec = {
  flags: '--of <service>',
  summary: 'mesh, coordinator, coordinator-NAME, peer or relay (default: the first that runs)',
};

export const INSPECT_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'tree',
    summary: 'print the supervision tree with states and restarts',
    options: [OF_OPTION],
    load: async () => (await import('./tree.ts')).run,
  },
  {
    name: 'inspect',
    summary: 'open the dashboard and the actor inspector in a browser',
    options: [
      { flags: '--port <port>', summary: 'port on 127.0.0.1 (default: any free port)' },
      {
        flags: '--allow-send',
        summary: 'allow sending events from the inspector; every event is logged',
      },
      { flags: '--stately', summary: 'also open a socket for clients of @statelyai/inspect' },
      OF_OPTION,
    ],
    examples: ['mesh inspect', 'mesh inspect --port 9091 --allow-send'],
    load: async () => (await import('./inspect.ts')).show,
  },
  {
    name: 'inspect record',
    summary: 'record all events of a running mesh until Ctrl-C',
    options: [
      {
        flags: '-o, --out <file>',
        summary: 'output file, which must not exist (default mesh-TIME.jsonl)',
      },
      { flags: '--for <time>', summary: 'stop after this time, such as 30s, 5min or 2h' },
      OF_OPTION,
    ],
    examples: ['mesh inspect record --for 30s', 'mesh inspect record -o night.jsonl'],
    load: async () => (await import('./inspect.ts')).record,
  },
  LISTEN_COMMAND,
  {
    ...OPEN_COMMAND,
    summary: 'replay a recording or step through a machine; no running mesh needed',
    args: [
      {
        name: '<file>',
        summary:
          'recording created by `mesh inspect record`, or a machine as MODULE or MODULE#EXPORT',
      },
    ],
  },
  {
    name: 'send',
    summary: 'send an event to an actor; needs a mesh started with --allow-send',
    args: [
      { name: '<path>', summary: 'path of the actor, as in `mesh tree`' },
      { name: '<event>', summary: 'event as JSON, or a JSON file' },
    ],
    examples: [
      `mesh send mesh/agents/node-1/hello '{"type":"mesh.stop"}'`,
      'mesh send mesh/edge event.json',
    ],
    load: async () => (await import('./send.ts')).run,
  },
];
