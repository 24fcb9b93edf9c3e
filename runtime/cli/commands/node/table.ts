import type { CommandSpec, OptionSpec } from '../../command.ts';

/** The `mesh up` options for a multi-server mesh. */
export const MULTI_SERVER_OPTIONS: readonly OptionSpec[] = [
  {
    flags: '--address <ip>',
    summary:
      'IP address of this server, so that others can join; also changes the address (default: single server)',
  },
  {
    flags: '--advertise <ip>',
    summary: 'IP address at which other servers reach this one through NAT (default: --address)',
  },
  {
    flags: '--last-store',
    summary: 'continue as the only etcd member, after the other members are permanently lost',
  },
  {
    flags: '--join <invitation>',
    summary: 'join a mesh with an invitation from `mesh invite`; - reads stdin',
  },
  {
    flags: '--etcd <url>',
    summary:
      'store the cluster state in an existing etcd (MESH_ETCD; default: the mesh runs its own)',
    isList: true,
  },
  { flags: '--name <name>', summary: 'name of this server in the mesh (default: its host name)' },
  {
    flags: '--forget-options',
    summary: 'discard the options that a server of a multi-server mesh saved at its last start',
  },
];

const NAME = { name: '<name>', summary: 'name from `mesh node ls`' };

/** The commands that manage the servers of a mesh. */
export const NODE_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'invite',
    summary: 'print the command that joins another server to this mesh',
    load: async () => (await import('./servers.ts')).invite,
  },
  {
    name: 'node ls',
    summary: 'list the servers of the mesh',
    load: async () => (await import('./ls.ts')).run,
  },
  {
    name: 'node drain',
    summary: "move a server's instances to other servers with zero downtime",
    args: [NAME],
    options: [{ flags: '--off', summary: 'let the server accept instances again' }],
    examples: ['mesh node drain beta', 'mesh node drain beta --off'],
    load: async () => (await import('./servers.ts')).drainServer,
  },
  {
    name: 'node promote',
    summary: 'make a server an etcd member; there are one or three, or five if four are promoted',
    args: [NAME],
    load: async () => (await import('./servers.ts')).promote,
  },
  {
    name: 'node demote',
    summary: 'move the etcd membership of a server to another server',
    args: [NAME],
    load: async () => (await import('./servers.ts')).demote,
  },
  {
    name: 'node rename',
    summary: 'rename a server; its apps keep running',
    args: [NAME, { name: '<to>', summary: 'new name' }],
    examples: ['mesh node rename ip-10-0-0-2 beta'],
    load: async () => (await import('./servers.ts')).rename,
  },
  {
    name: 'node replace',
    summary: 'remove a lost server and print the command that joins its replacement',
    args: [NAME],
    load: async () => (await import('./servers.ts')).replace,
  },
  {
    name: 'leave',
    summary: 'move all instances to the other servers and leave the mesh',
    load: async () => (await import('./servers.ts')).leave,
  },
  {
    name: 'node rm',
    summary: 'remove a permanently lost server',
    args: [NAME],
    load: async () => (await import('./servers.ts')).rm,
  },
];
