import type { CommandSpec, OptionSpec } from '../../command.ts';

/** The `mesh up` options for a multi-server mesh. */
export const SEVERAL_MACHINES: readonly OptionSpec[] = [
  {
    flags: '--address <ip>',
    summary:
      'IP address of this machine, so that others can join, or its new one (default: one machine only)',
  },
  {
    flags: '--advertise <ip>',
    summary: 'IP address at which the others reach it through NAT (default: that of --address)',
  },
  {
    flags: '--last-store',
    summary: 'go on alone with the plans: the other machines that kept them are gone for good',
  },
  {
    flags: '--join <invitation>',
    summary: 'join the mesh that printed it with `mesh invite`; - reads stdin',
  },
  {
    flags: '--etcd <url>',
    summary: 'keep plans in an etcd that is there already (MESH_ETCD; default: the mesh runs one)',
    isList: true,
  },
  { flags: '--name <name>', summary: 'name of this machine there (default: its host name)' },
  {
    flags: '--forget-options',
    summary: 'one of several machines keeps the options of its last start: drop them',
  },
];

const NAME = { name: '<name>', summary: 'name from `mesh node ls`' };

/** The commands that manage the servers of a mesh. */
export const NODE_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'invite',
    summary: 'print the command that joins another machine to this mesh',
    load: async () => (await import('./machines.ts')).invite,
  },
  {
    name: 'node ls',
    summary: 'list the machines of the mesh',
    load: async () => (await import('./ls.ts')).run,
  },
  {
    name: 'node drain',
    summary: 'move the instances of a machine to others, without a failed request',
    args: [NAME],
    options: [{ flags: '--off', summary: 'let it have instances again' }],
    examples: ['mesh node drain beta', 'mesh node drain beta --off'],
    load: async () => (await import('./machines.ts')).drainMachine,
  },
  {
    name: 'node promote',
    summary: 'let a machine keep the plans; one or three do, or five where four are promoted',
    args: [NAME],
    load: async () => (await import('./machines.ts')).promote,
  },
  {
    name: 'node demote',
    summary: 'let another machine keep the plans instead of this one',
    args: [NAME],
    load: async () => (await import('./machines.ts')).demote,
  },
  {
    name: 'node rename',
    summary: 'give a machine another name; its apps go on',
    args: [NAME, { name: '<to>', summary: 'its new name' }],
    examples: ['mesh node rename ip-10-0-0-2 beta'],
    load: async () => (await import('./machines.ts')).rename,
  },
  {
    name: 'node replace',
    summary: 'remove a machine that is gone, and print the command that joins its successor',
    args: [NAME],
    load: async () => (await import('./machines.ts')).replace,
  },
  {
    name: 'leave',
    summary: 'move everything to the other machines and leave their mesh',
    load: async () => (await import('./machines.ts')).leave,
  },
  {
    name: 'node rm',
    summary: 'remove a machine that is gone for good',
    args: [NAME],
    load: async () => (await import('./machines.ts')).rm,
  },
];
