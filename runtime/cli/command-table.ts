/**
 * Every command as data. The help, shell completion and dispatch are all generated from this table.
 */
import type { CommandSpec, OptionSpec } from './command.ts';
import { ACCESS_COMMANDS } from './commands/access/table.ts';
import { APP_COMMANDS } from './commands/app/table.ts';
import { COORDINATOR_COMMANDS } from './commands/coordinator/table.ts';
import { GIT_COMMANDS } from './commands/git/table.ts';
import { GOSSIP_COMMANDS, GOSSIP_GROUPS } from './commands/gossip/table.ts';
import { HELP_COMMANDS } from './commands/help/table.ts';
import { INSPECT_COMMANDS } from './commands/inspect/table.ts';
import { MACHINE_COMMANDS } from './commands/machine/table.ts';
import { NODE_COMMANDS } from './commands/node/table.ts';
import { NOTIFY_COMMANDS } from './commands/notify/table.ts';
import { PACKAGE_COMMANDS } from './commands/package/table.ts';
import { PROJECT_COMMANDS } from './commands/project/table.ts';
import { serviceCommands } from './commands/service/table.ts';
import { UP_COMMANDS } from './commands/up/table.ts';
import { SETUP_COMMAND } from './remote/setup-command.ts';
import { UP_OPTIONS } from './serving-options.ts';

export const GLOBAL_OPTIONS: readonly OptionSpec[] = [
  { flags: '--json', summary: 'print data and errors as JSON on stdout' },
  { flags: '--home <dir>', summary: 'state folder (MESH_HOME, default .mesh)' },
  { flags: '--config <file>', summary: 'project file (MESH_CONFIG, default mesh.toml)' },
  {
    flags: '--progress <mode>',
    summary: 'progress on stderr (default auto)',
    choices: ['auto', 'tty', 'plain', 'quiet'],
  },
];

/** Summaries of the command groups, such as `env` for `mesh env set`. */
export const GROUPS: Readonly<Record<string, string>> = {
  access: 'say who may deploy and look at which app',
  cert: 'list, revoke and print the certificates of apps',
  cluster: 'look at keyed actors and the processes that share them',
  coordinator: 'manage the Coordinator, which issues certificates',
  data: 'save and restore the data that apps keep',
  env: 'manage the variables of apps',
  job: 'run jobs and show their schedules',
  journal: 'list and restore saved states of actors that were set aside',
  machine: 'list, draw and test state machines',
  git: 'deploy what is pushed to a repository on this machine',
  node: 'manage the machines of the mesh',
  notify: 'say who is told when something fails',
  secret: 'manage the secrets of apps',
  service: 'run the mesh as a service of systemd',
  trust: 'manage the keys that may sign packages',
  ...GOSSIP_GROUPS,
};

/** Top-level commands by topic. The help shows the topics in this order. */
export const TOPICS: Readonly<Record<string, readonly string[]>> = {
  Apps: ['run', 'status', 'ps', 'logs', 'history', 'rollback', 'restart', 'scale', 'stop', 'rm'],
  'With an app': ['exec', 'env', 'secret', 'data', 'backup', 'restore', 'job', 'init'],
  Projects: ['apply', 'export', 'convert'],
  'The mesh': ['up', 'dev', 'upgrade', 'service', 'setup', 'invite', 'node', 'leave'],
  People: ['access', 'git', 'notify'],
  'Look inside': ['inspect', 'top', 'traffic', 'tree', 'machine', 'journal', 'cluster', 'send'],
  Packages: ['build', 'verify', 'publish', 'keygen', 'trust'],
  Identity: ['coordinator', 'cert'],
  Messages: ['msg', 'peer', 'relay', 'group', 'sync'],
  Help: ['help', 'explain', 'doctor', 'completion'],
};

/** Returns the help topic of a top-level command. */
export const topicOf = (name: string): string =>
  Object.keys(TOPICS).find((topic) => TOPICS[topic]?.includes(name)) ?? 'Help';

/** Sorts commands in the order of `TOPICS`. */
export const inOrder = (specs: readonly CommandSpec[]): readonly CommandSpec[] => {
  const order = Object.values(TOPICS).flat();
  const place = ({ name }: CommandSpec): number => {
    const at = order.indexOf(name.split(' ')[0] ?? '');
    return at === -1 ? order.length : at;
  };
  return specs.toSorted((one, other) => place(one) - place(other));
};

export const COMMANDS: readonly CommandSpec[] = [
  ...UP_COMMANDS,
  ...serviceCommands(UP_OPTIONS),
  SETUP_COMMAND,
  {
    name: 'receive',
    isHidden: true,
    summary: 'take files from `mesh` on another machine, which starts this over SSH',
    args: [{ name: '[app]', summary: 'app that they are for' }],
    load: async () => (await import('./remote/receive.ts')).run,
  },
  ...GIT_COMMANDS,
  ...NOTIFY_COMMANDS,
  ...NODE_COMMANDS,
  ...PACKAGE_COMMANDS,
  ...APP_COMMANDS,
  ...PROJECT_COMMANDS,
  ...COORDINATOR_COMMANDS,
  ...INSPECT_COMMANDS,
  ...ACCESS_COMMANDS,
  ...MACHINE_COMMANDS,
  ...GOSSIP_COMMANDS,
  ...HELP_COMMANDS,
];
