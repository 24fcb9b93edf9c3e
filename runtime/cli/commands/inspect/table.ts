/** The commands that inspect actors and their saved states. */
import type { CommandSpec, OptionSpec } from '../../command.ts';

const OF_OPTION: OptionSpec = {
  flags: '--of <service>',
  summary: 'mesh, coordinator, coordinator-NAME, peer or relay (default: the first that runs)',
};

const APP_OPTION: OptionSpec = {
  flags: '--app <name>',
  summary: 'use the journal of this app; a file is then in its volume',
};

/** The commands count their operands themselves, because the optional one comes first. */
const STORED_ACTOR = [
  { name: '[file]', summary: 'journal file; optional with --app' },
  { name: '[path]', summary: 'path of the actor (required)' },
];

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
  {
    name: 'inspect open',
    isService: true,
    summary: 'replay a recording or step through a machine; no running mesh needed',
    args: [
      {
        name: '<file>',
        summary:
          'recording created by `mesh inspect record`, or a machine as MODULE or MODULE#EXPORT',
      },
    ],
    options: [{ flags: '--port <port>', summary: 'port on 127.0.0.1 (default: any free port)' }],
    examples: ['mesh inspect open night.jsonl', 'mesh inspect open ./door.machine.ts'],
    load: async () => (await import('../../../library/commands/inspect/open.ts')).openRecording,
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
  {
    name: 'journal ls',
    summary: 'list quarantined actor snapshots',
    args: [{ name: '<file>', summary: 'journal file of a stopped tree' }],
    examples: ['mesh journal ls shop.sqlite', 'mesh journal ls shop.sqlite --json'],
    load: async () => (await import('../../../library/commands/journal/journal.ts')).ls,
  },
  {
    name: 'journal show',
    summary: "print a non-keyed actor's stored snapshot",
    args: STORED_ACTOR,
    options: [APP_OPTION],
    examples: ['mesh journal show shop.sqlite shop/wallet'],
    load: async () => (await import('../../../library/commands/journal/journal.ts')).show,
  },
  {
    name: 'journal retry',
    summary: 'start a suspended non-keyed actor, or replay dead letters',
    args: STORED_ACTOR,
    options: [APP_OPTION],
    examples: ['mesh journal retry shop.sqlite shop/wallet'],
    load: async () => (await import('../../../library/commands/journal/journal.ts')).retry,
  },
  {
    name: 'journal repair',
    summary: "replace a non-keyed actor's snapshot with an edited copy",
    args: [...STORED_ACTOR, { name: '[edited]', summary: 'edited output of `mesh journal show`' }],
    options: [APP_OPTION],
    examples: ['mesh journal repair shop.sqlite shop/wallet wallet.json'],
    load: async () => (await import('../../../library/commands/journal/journal.ts')).repair,
  },
  {
    name: 'journal discard',
    summary: "move a non-keyed actor's state to the quarantine",
    args: STORED_ACTOR,
    options: [APP_OPTION],
    examples: ['mesh journal discard shop.sqlite shop/wallet'],
    load: async () => (await import('../../../library/commands/journal/journal.ts')).discard,
  },
  {
    name: 'journal restore',
    summary: "restore an actor's quarantined snapshot",
    args: [
      { name: '<file>', summary: 'journal file of a stopped tree' },
      { name: '<path>', summary: 'path of the actor, as in `mesh journal ls`' },
    ],
    examples: ['mesh journal restore shop.sqlite shop/order-17'],
    load: async () => (await import('../../../library/commands/journal/journal.ts')).restore,
  },
];
