/**
 * Every command as data. The help, shell completion and dispatch are all generated from this table.
 */
import { JSON_OPTION, LIBRARY_GROUPS } from '../library/commands/command-table.ts';
import type { CommandSpec, OptionSpec } from './command.ts';
import { ACCESS_COMMANDS } from './commands/access/table.ts';
import { APP_COMMANDS } from './commands/app/table.ts';
import { STORAGE_COMMANDS } from './commands/cluster/table.ts';
import { COORDINATOR_COMMANDS } from './commands/coordinator/table.ts';
import { DB_COMMANDS } from './commands/db/table.ts';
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
import { TOUR_COMMAND } from './commands/tour/table.ts';
import { UP_COMMANDS } from './commands/up/table.ts';
import { SETUP_COMMAND } from './commands/setup/table.ts';
import { UP_OPTIONS } from './serving-options.ts';

export const GLOBAL_OPTIONS: readonly OptionSpec[] = [
  JSON_OPTION,
  { flags: '--home <dir>', summary: 'state directory (MESH_HOME, default .mesh)' },
  { flags: '--config <file>', summary: 'configuration file (MESH_CONFIG, default mesh.toml)' },
  {
    flags: '--progress <mode>',
    summary: 'progress style on stderr (default auto)',
    choices: ['auto', 'tty', 'plain', 'quiet'],
  },
];

/** Summaries of the command groups, such as `env` for `mesh env set`. */
export const GROUPS: Readonly<Record<string, string>> = {
  access: 'manage users and their access to apps',
  cert: 'list, revoke and print app certificates',
  cluster: LIBRARY_GROUPS.cluster,
  coordinator: 'manage the Coordinator, which issues certificates',
  data: 'export, import and move the volumes of apps',
  db: 'add databases for apps',
  env: 'manage environment variables',
  job: 'run cron jobs and show their schedules',
  journal: LIBRARY_GROUPS.journal,
  machine: 'list, draw and test state machines',
  git: 'deploy with git push',
  node: 'manage the servers of the mesh',
  notify: 'manage alert channels (Slack, email, webhooks)',
  secret: 'manage app secrets',
  service: 'run the mesh as a systemd service',
  trust: 'manage the keys that may sign packages',
  ...GOSSIP_GROUPS,
};

/** Top-level commands by topic. The help shows the topics in this order. */
export const TOPICS: Readonly<Record<string, readonly string[]>> = {
  Actors: ['inspect', 'machine', 'tour', 'tree', 'send', 'journal', 'cluster'],
  Apps: ['run', 'status', 'ps', 'logs', 'history', 'rollback', 'restart', 'scale', 'stop', 'rm'],
  'Manage apps': ['exec', 'env', 'secret', 'db', 'data', 'backup', 'restore', 'job', 'init', 'git'],
  Projects: ['apply', 'export', 'convert'],
  Servers: ['up', 'dev', 'upgrade', 'service', 'setup', 'invite', 'node', 'leave'],
  Monitoring: ['top', 'traffic', 'notify'],
  Packages: ['build', 'verify', 'publish', 'keygen', 'trust'],
  Security: ['access', 'coordinator', 'cert'],
  Gossip: ['msg', 'peer', 'relay', 'group', 'sync'],
  Help: ['help', 'explain', 'doctor', 'completion'],
};

/** Returns the help topic of a top-level command. */
export const topicOf = (name: string): string =>
  Object.keys(TOPICS).find((topic) => TOPICS[topic]?.includes(name)) ?? 'Help';

const ORDER = Object.values(TOPICS).flat();

function rankOf({ name }: CommandSpec): number {
  const at = ORDER.indexOf(name.split(' ')[0] ?? '');
  return at === -1 ? ORDER.length : at;
}

/** All commands, in the order of `TOPICS`. */
export const COMMANDS: readonly CommandSpec[] = [
  ...UP_COMMANDS,
  ...serviceCommands(UP_OPTIONS),
  SETUP_COMMAND,
  {
    name: 'receive',
    isHidden: true as const,
    summary: 'receive files from a remote `mesh`, which runs this command over SSH',
    args: [{ name: '[app]', summary: 'app that the files belong to' }],
    load: async () => (await import('./remote/receive.ts')).run,
  },
  ...GIT_COMMANDS,
  ...NOTIFY_COMMANDS,
  ...NODE_COMMANDS,
  ...PACKAGE_COMMANDS,
  ...APP_COMMANDS,
  ...DB_COMMANDS,
  ...PROJECT_COMMANDS,
  ...COORDINATOR_COMMANDS,
  ...INSPECT_COMMANDS,
  ...STORAGE_COMMANDS,
  ...ACCESS_COMMANDS,
  ...MACHINE_COMMANDS,
  ...GOSSIP_COMMANDS,
  ...HELP_COMMANDS,
  TOUR_COMMAND,
].toSorted((a, b) => rankOf(a) - rankOf(b));
