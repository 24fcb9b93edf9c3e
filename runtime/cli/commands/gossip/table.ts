/** The commands for peers, relays and messages. */
import type { CommandSpec, OptionSpec } from '../../command.ts';

const MESH_ID: OptionSpec = {
  flags: '--mesh-id <name>',
  summary: 'name of the mesh that messages belong to (MESH_ID, default mesh)',
};
const RELAY: OptionSpec = {
  flags: '--relay <url>',
  summary: 'gossip relay as http://HOST:PORT, or a comma-separated list (MESH_RELAY)',
};

/** Gossip options of the commands that start a mesh. */
export const MESH_PEER_OPTIONS: readonly OptionSpec[] = [
  RELAY,
  MESH_ID,
  {
    flags: '--announce',
    summary: 'post announcements as public messages, instead of sending them to invited peers',
  },
];

const PEER = { name: '<peer>', summary: 'name or id of a peer (the id may be abbreviated)' };
const KEY = { name: '<key>', summary: 'public key of the peer in hex, or a file NAME.pub' };
const AUTHOR = {
  name: '<peer>',
  summary: 'name or id of a peer or any other author (the id may be abbreviated)',
};
const TEXT = { name: '<text>', summary: 'text of the message, at most 64 KiB; - reads stdin' };
const WRITE_OPTIONS: readonly OptionSpec[] = [
  { flags: '--id <id>', summary: 'send only once, even if the command is repeated with this id' },
  { flags: '--ttl <seconds>', summary: 'lifetime of the message (default and maximum 604800)' },
  { flags: '--reply-to <id>', summary: 'id of the message to reply to (may be abbreviated)' },
  { flags: '--keep <time>', summary: '"forever" keeps the message on this peer after it expires' },
  MESH_ID,
];
const READ_OPTIONS: readonly OptionSpec[] = [
  { flags: '--after <row>', summary: 'only messages after this row (as in --json)' },
  MESH_ID,
];

const MESSAGE = { name: '<id>', summary: 'message id (may be abbreviated)' };
const GROUP = { name: '<group>', summary: 'name of a group' };

export const GOSSIP_GROUPS: Readonly<Record<string, string>> = {
  group: 'share encrypted messages with several peers',
  msg: 'send and read messages',
  peer: 'run a peer and manage the peers it syncs with',
  relay: 'run a relay, which stores messages for offline peers',
};

export const GOSSIP_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'relay start',
    isService: true,
    summary: 'run a relay in the foreground until SIGTERM or Ctrl-C',
    options: [
      { flags: '-p, --port <port>', summary: 'port to listen on (default: any free port)' },
      { flags: '--host <address>', summary: 'address to listen on (default 127.0.0.1)' },
      {
        flags: '--public-url <urls>',
        summary: 'URLs that peers use, if not the address to listen on (comma-separated)',
      },
      MESH_ID,
    ],
    examples: ['mesh relay start --port 7070'],
    load: async () => (await import('./relay-start.ts')).run,
  },
  {
    name: 'peer start',
    isService: true,
    summary: 'run a peer in the foreground until SIGTERM or Ctrl-C',
    options: [
      RELAY,
      MESH_ID,
      {
        flags: '--feed-port <port>',
        summary: 'serve the message feed on this port (0: any free port)',
      },
    ],
    examples: ['mesh peer start --relay http://127.0.0.1:7070 --feed-port 0'],
    load: async () => (await import('./peer-start.ts')).run,
  },
  {
    name: 'peer id',
    summary: 'print the public key of this peer',
    options: [MESH_ID],
    load: async () => (await import('./peer.ts')).id,
  },
  {
    name: 'peer status',
    summary: "show this peer's stored, pending and rejected messages",
    options: [MESH_ID],
    load: async () => (await import('./peer.ts')).status,
  },
  {
    name: 'peer invite',
    summary: "print an invitation to receive this peer's announcements and messages",
    args: [{ name: '<name>', summary: 'local name for the invited peer' }],
    options: [
      {
        flags: '--at <address>',
        summary:
          "HOST or HOST:PORT at which invited peers reach this mesh's relay (default: its first address, port 7070)",
      },
      RELAY,
      MESH_ID,
    ],
    examples: ['mesh peer invite alice', 'mesh peer invite alice --at mesh.example.com'],
    load: async () => (await import('./invite.ts')).invite,
  },
  {
    name: 'peer invitations',
    summary: 'list the invitations that can still be accepted',
    load: async () => (await import('./invite.ts')).list,
  },
  {
    name: 'peer revoke',
    summary: 'revoke an invitation before it is accepted',
    args: [
      {
        name: '<invitation>',
        summary: 'name of the invited peer, or an id from `mesh peer invitations`',
      },
    ],
    load: async () => (await import('./invite.ts')).revoke,
  },
  {
    name: 'peer join',
    summary: 'accept an invitation, so that both peers add each other',
    args: [{ name: '<line>', summary: 'invitation printed by `mesh peer invite`; - reads stdin' }],
    options: [
      {
        flags: '--name <name>',
        summary: 'local name for the inviting peer (default: its host name)',
      },
      {
        flags: '--timeout <seconds>',
        summary: 'maximum time to wait for a response (default 30)',
      },
      MESH_ID,
    ],
    load: async () => (await import('./invite.ts')).join,
  },
  {
    name: 'peer add',
    summary: 'start syncing with a peer',
    args: [KEY],
    options: [{ flags: '--name <name>', summary: 'name for the peer' }, MESH_ID],
    examples: ['mesh peer add "$(mesh peer id --home ../other)" --name other'],
    load: async () => (await import('./peer.ts')).add,
  },
  {
    name: 'peer ls',
    summary: 'list peers and their last sync',
    options: [MESH_ID],
    load: async () => (await import('./peer.ts')).ls,
  },
  {
    name: 'peer rotate',
    summary: 'replace the key of this peer; its contacts accept the new one',
    options: [MESH_ID],
    load: async () => (await import('./peer.ts')).rotate,
  },
  {
    name: 'peer replace',
    summary: 'accept a new key for a peer that lost its old one',
    args: [PEER, KEY],
    options: [MESH_ID],
    examples: ['mesh peer replace bob "$(ssh bob mesh peer id)"'],
    load: async () => (await import('./peer.ts')).replace,
  },
  {
    name: 'peer rm',
    summary: 'stop syncing with a peer and revoke its invitations; its messages are kept',
    args: [PEER],
    options: [MESH_ID],
    load: async () => (await import('./peer.ts')).rm,
  },
  {
    name: 'peer mute',
    summary: "hide an author's messages, whichever peer delivers them",
    args: [AUTHOR],
    options: [MESH_ID],
    load: async () => (await import('./peer.ts')).ruleCommand('muted'),
  },
  {
    name: 'peer block',
    summary: "delete an author's messages and reject new ones, whichever peer delivers them",
    args: [AUTHOR],
    options: [MESH_ID],
    load: async () => (await import('./peer.ts')).ruleCommand('blocked'),
  },
  {
    name: 'peer unblock',
    summary: 'unmute or unblock an author',
    args: [AUTHOR],
    options: [MESH_ID],
    load: async () => (await import('./peer.ts')).ruleCommand(null),
  },
  {
    name: 'group create',
    summary: 'create a group',
    args: [GROUP],
    options: [MESH_ID],
    examples: ['mesh group create ops'],
    load: async () => (await import('./group.ts')).changeCommand('create'),
  },
  {
    name: 'group invite',
    summary: 'send the key of a group to a peer',
    args: [GROUP, AUTHOR],
    options: [MESH_ID],
    examples: ['mesh group invite ops bob'],
    load: async () => (await import('./group.ts')).changeCommand('invite'),
  },
  {
    name: 'group join',
    summary: 'accept the latest invitation to a group',
    args: [GROUP],
    options: [MESH_ID],
    load: async () => (await import('./group.ts')).changeCommand('join'),
  },
  {
    name: 'group rotate',
    summary: 'replace the group key, optionally excluding one member',
    args: [GROUP, { ...AUTHOR, name: '[peer]', summary: 'member to exclude from the new key' }],
    options: [MESH_ID],
    examples: ['mesh group rotate ops', 'mesh group rotate ops mallory'],
    load: async () => (await import('./group.ts')).changeCommand('rotate'),
  },
  {
    name: 'group leave',
    summary: 'leave a group: delete its key and notify the members',
    args: [GROUP],
    options: [MESH_ID],
    load: async () => (await import('./group.ts')).changeCommand('leave'),
  },
  {
    name: 'group ls',
    summary: 'list groups and their members',
    options: [MESH_ID],
    load: async () => (await import('./group.ts')).list,
  },
  {
    name: 'group send',
    summary: 'send an encrypted message to a group and print its id',
    args: [GROUP, TEXT],
    options: WRITE_OPTIONS,
    examples: ['mesh group send ops "the code is 4711"'],
    load: async () => (await import('./group.ts')).send,
  },
  {
    name: 'msg reply',
    summary: 'reply to a message on its original channel: public, direct or group',
    args: [MESSAGE, TEXT],
    options: WRITE_OPTIONS.filter(({ flags }) => !/^--(reply-to|id) /.test(flags)),
    examples: ['mesh msg reply 9f86d081 "it is closed again"'],
    load: async () => (await import('./msg.ts')).reply,
  },
  {
    name: 'msg keep',
    summary: 'keep a message after it expires',
    args: [MESSAGE],
    options: [{ flags: '--off', summary: 'let the message expire again' }, MESH_ID],
    load: async () => (await import('./msg.ts')).keep,
  },
  {
    name: 'msg post',
    summary: 'post a public message and print its id',
    args: [TEXT],
    options: WRITE_OPTIONS,
    examples: ['mesh msg post "the door is open"', 'uptime | mesh msg post - --ttl 3600'],
    load: async () => (await import('./msg.ts')).post,
  },
  {
    name: 'msg send',
    summary: 'send an encrypted message to one peer and print its id',
    args: [AUTHOR, TEXT],
    options: [
      ...WRITE_OPTIONS,
      {
        flags: '--group <name>',
        summary: 'encrypt the message with the key of this group instead',
      },
    ],
    examples: ['mesh msg send bob "the code is 4711"'],
    load: async () => (await import('./msg.ts')).send,
  },
  {
    name: 'msg resend',
    summary: 'retry an undelivered message now',
    args: [MESSAGE],
    options: [MESH_ID],
    examples: ['mesh msg resend 9f86d081'],
    load: async () => (await import('./msg.ts')).resend,
  },
  {
    name: 'msg ls',
    summary: 'list the latest messages',
    options: [
      { flags: '-n, --lines <count>', summary: 'number of messages (default 50)' },
      { flags: '--unread', summary: 'only messages that have not been listed yet' },
      {
        flags: '--search <words>',
        summary: 'only messages that contain all of these words (case-insensitive)',
      },
      { flags: '--from <peer>', summary: 'only messages from this author, or `me`' },
      { flags: '--kind <kind>', summary: 'only public, direct or group messages' },
      { flags: '--group <name>', summary: 'only messages in this group' },
      ...READ_OPTIONS,
    ],
    examples: ['mesh msg ls --unread --kind direct', 'mesh msg ls --from bob --search "door code"'],
    load: async () => (await import('./msg.ts')).ls,
  },
  {
    name: 'msg tail',
    summary: 'print messages as they arrive',
    options: [
      {
        flags: '-n, --lines <count>',
        summary: 'number of earlier messages to print first (default 10)',
      },
      { flags: '--contacts', summary: 'only messages from current contacts' },
      ...READ_OPTIONS,
    ],
    examples: ['mesh msg tail --json --after 1200'],
    load: async () => (await import('./msg.ts')).tail,
  },
  {
    name: 'msg feed',
    summary: 'show the messages of a running peer in a browser',
    options: [
      { flags: '-p, --port <port>', summary: 'port to listen on (default: any free port)' },
    ],
    examples: ['mesh msg feed'],
    load: async () => (await import('./msg.ts')).feed,
  },
  {
    name: 'sync',
    summary: 'fetch missed messages from peers now',
    args: [{ ...PEER, name: '[peer]' }],
    options: [
      RELAY,
      MESH_ID,
      { flags: '--timeout <seconds>', summary: 'maximum time to wait (default 600)' },
    ],
    examples: ['mesh sync', 'mesh sync bob --timeout 60'],
    load: async () => (await import('./sync.ts')).run,
  },
];
