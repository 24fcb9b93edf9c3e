/** All commands as data: the help, the completion and the dispatch are made from this. */
import { APP, APP_COMMANDS, FOLLOW } from './app-commands.ts';
import type { CommandSpec, OptionSpec } from './command.ts';
import { COORDINATOR_COMMANDS } from './coordinator-commands.ts';
import { GOSSIP_COMMANDS, GOSSIP_GROUPS, NODE_PEER } from './gossip-commands.ts';
import { SETUP_COMMAND } from './remote/setup-command.ts';
import { NODE_COMMANDS } from './commands/node/node-commands.ts';
import { serviceCommands } from './commands/service/service-commands.ts';
import { ALLOW_SEND, SERVING, UP_OPTIONS } from './serving-options.ts';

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

const VARIABLE: OptionSpec = {
  flags: '-e, --env <NAME=VALUE>',
  summary: 'variable for this run only (default: see `mesh env`)',
  isRepeated: true,
};

const PERSON = { name: '<name>', summary: 'name from `mesh access ls`' };
const RIGHTS: readonly OptionSpec[] = [
  { flags: '--app <app>', summary: 'app that it is about; it need not be there yet', isList: true },
  { flags: '--look', summary: 'only look: status, logs, history' },
  {
    flags: '--host <host>',
    summary: 'host that these apps may be given, such as shop.example.com',
    isList: true,
  },
];
const RECEIVER = { name: '<name>', summary: 'name from `mesh notify ls`' };
const CLUSTER_JOURNAL = {
  name: '[journal]',
  summary: 'postgres://…, or the file of a stopped tree (default: DATABASE_URL)',
};
const SCHEMA: OptionSpec = { flags: '--schema <name>', summary: 'in PostgreSQL (default mesh)' };

/** Commands of several words. */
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

/** First words of commands, by what they are about. The help shows the topics in this order. */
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

/** The topic of a first word. */
export const topicOf = (name: string): string =>
  Object.keys(TOPICS).find((topic) => TOPICS[topic]?.includes(name)) ?? 'Help';

/** By topic, and within one as it names them. */
export const inOrder = (specs: readonly CommandSpec[]): readonly CommandSpec[] => {
  const order = Object.values(TOPICS).flat();
  const place = ({ name }: CommandSpec): number => {
    const at = order.indexOf(name.split(' ')[0] ?? '');
    return at === -1 ? order.length : at;
  };
  return specs.toSorted((one, other) => place(one) - place(other));
};

export const COMMANDS: readonly CommandSpec[] = [
  {
    name: 'dev',
    isService: true,
    summary: 'start a complete local mesh with a sample service',
    options: [
      ...SERVING,
      ALLOW_SEND,
      { flags: '--inspect-port <port>', summary: 'port of the inspector (default: any free port)' },
      ...NODE_PEER,
      {
        flags: '--feed-port <port>',
        summary: 'port of the page of messages (default: any free port)',
      },
      { flags: '--ephemeral', summary: 'use a temporary state folder and delete it at the end' },
    ],
    examples: ['mesh dev', 'mesh dev --ephemeral --nodes 5 --port 9000'],
    load: async () => (await import('./commands/dev.ts')).run,
  },
  {
    name: 'up',
    isService: true,
    summary: 'run a mesh in the foreground until SIGTERM or Ctrl-C',
    args: [
      { name: '[app]', summary: 'name of an app to deploy at once, as `mesh run` does' },
      { name: '[source]', summary: 'what it is, such as a folder' },
    ],
    options: [
      ...UP_OPTIONS,
      { flags: '--host <name>', summary: 'host that this app answers at', isList: true },
      VARIABLE,
    ],
    examples: [
      'mesh up shop ./shop',
      'mesh up --port 8080 --nodes 3',
      'MESH_HOME=/var/lib/mesh mesh up',
      'mesh up --address 10.0.0.1',
      'mesh up shop ./shop --host shop.example.com --listen :80 --listen :443 --email me@example.com',
    ],
    load: async () => (await import('./commands/up.ts')).run,
  },
  {
    name: 'upgrade',
    summary: 'replace the running mesh by this version of `mesh`; no request fails',
    options: [{ flags: '--plan', summary: 'only print in which order to upgrade the machines' }],
    examples: ['npm install -g ./mycelium-mesh-VERSION.tgz && mesh upgrade'],
    load: async () => (await import('./commands/service/upgrade.ts')).run,
  },
  ...serviceCommands(UP_OPTIONS),
  SETUP_COMMAND,
  {
    name: 'receive',
    isHidden: true,
    summary: 'take files from `mesh` on another machine, which starts this over SSH',
    args: [{ name: '[app]', summary: 'app that they are for' }],
    load: async () => (await import('./remote/receive.ts')).run,
  },
  {
    name: 'access add',
    summary: 'let somebody deploy and look at certain apps over SSH, and do nothing else',
    args: [{ name: '<file>', summary: 'public SSH key, such as id_ed25519.pub; - for stdin' }],
    options: [
      ...RIGHTS,
      { flags: '--name <name>', summary: 'name of the person (default: from the file or the key)' },
    ],
    examples: [
      'mesh access add colleague.pub --app site',
      'mesh access add ci.pub --app site --app shop',
      'curl https://github.com/alice.keys | mesh access add - --name alice --look',
    ],
    load: async () => (await import('./access/access.ts')).add,
  },
  {
    name: 'access ls',
    summary: 'list who may do what',
    load: async () => (await import('./access/access.ts')).ls,
  },
  {
    name: 'access set',
    summary: 'change what somebody may do; what is not said stays',
    args: [PERSON],
    options: [
      ...RIGHTS,
      { flags: '--all-apps', summary: 'all apps, also those to come' },
      { flags: '--deploy', summary: 'deploy and look' },
      { flags: '--key <file>', summary: 'their keys from now on; - for stdin' },
    ],
    examples: ['mesh access set alice --app site --app shop', 'mesh access set ci --key new.pub'],
    load: async () => (await import('./access/access.ts')).set,
  },
  {
    name: 'access rm',
    summary: 'let somebody in no more; lists the apps that run what they signed',
    args: [PERSON],
    examples: ['mesh access rm alice'],
    load: async () => (await import('./access/access.ts')).rm,
  },
  {
    name: 'access shell',
    summary: 'run what somebody of `mesh access` asks for over SSH',
    isHidden: true,
    args: [PERSON, { name: '<key>', summary: 'fingerprint of the key that has logged in' }],
    load: async () => (await import('./access/shell.ts')).run,
  },
  {
    name: 'git create',
    summary: 'make a repository here that deploys an app with each `git push`, or change how',
    args: [APP],
    options: [
      { flags: '--branch <name>', summary: 'branch that is deployed (default: main)' },
      {
        flags: '--build <command>',
        summary:
          'command that builds what was pushed (default: what the files say, such as npm ci)',
      },
      { flags: '--host <name>', summary: 'host that a new app answers at: shop.example.com' },
      {
        flags: '--machine <user@machine>',
        summary: 'how your SSH reaches this machine (default: as it did just now)',
      },
    ],
    examples: [
      'mesh git create shop --host shop.example.com',
      'mesh --host root@203.0.113.7 git create shop',
      "mesh git create shop --build 'go build -o server .'",
    ],
    load: async () => (await import('./git/commands.ts')).create,
  },
  {
    name: 'git ls',
    summary: 'list these repositories',
    load: async () => (await import('./git/commands.ts')).ls,
  },
  {
    name: 'git rm',
    summary: 'delete the repository of an app; the app stays',
    args: [APP],
    load: async () => (await import('./git/commands.ts')).rm,
  },
  {
    name: 'git receive-pack',
    summary: 'take a push, as Git on another machine asks for it',
    isHidden: true,
    args: [{ name: '<path>', summary: 'repository' }],
    load: async () => (await import('./git/commands.ts')).receive,
  },
  {
    name: 'git deploy',
    summary: 'deploy what was pushed, as the hook of a repository',
    isHidden: true,
    args: [
      APP,
      { name: '<ref>', summary: 'branch or tag' },
      { name: '<old>', summary: 'commit that it had' },
      { name: '<new>', summary: 'commit that it gets' },
    ],
    load: async () => (await import('./git/deploy.ts')).deploy,
  },
  {
    name: 'notify add',
    summary: 'tell a webhook or a mail address when something fails, and when it is over',
    args: [
      {
        name: '[address]',
        summary: 'of a webhook (Slack, Discord, ntfy, others), or a mail address (default: stdin)',
      },
    ],
    options: [
      { flags: '--name <name>', summary: 'name for `mesh notify rm` (default: its kind)' },
      {
        flags: '--kind <kind>',
        summary: 'what the webhook expects (default: seen from the address, else json)',
        choices: ['slack', 'discord', 'ntfy', 'json'],
      },
      { flags: '--app <app>', summary: 'tell only of this app, and of the machine', isList: true },
      {
        flags: '--only <what>',
        summary:
          'tell only of crash, deployment, job, certificate, disk, backup, machine or notice; `deployed` is each deployment that succeeds, `all` is all of these',
        isList: true,
      },
      {
        flags: '--smtp <server>',
        summary: 'mail server, HOST:PORT or smtps://HOST:PORT (default: localhost:25)',
      },
      {
        flags: '--smtp-user <user>',
        summary: 'user of the mail server; its password is read from stdin',
      },
      { flags: '--password-file <file>', summary: 'read that password from a file' },
      {
        flags: '--from <address>',
        summary: 'sender of mail (default: the user, or mesh@ this machine)',
      },
      { flags: '--untested', summary: 'add it without sending a first message' },
    ],
    examples: [
      'mesh notify add https://hooks.slack.com/services/T…/B…/…',
      'mesh notify add https://ntfy.sh/TOPIC --app shop',
      'mesh notify add me@example.com --smtp smtp.example.com --smtp-user me@example.com',
    ],
    load: async () => (await import('./notices/notify.ts')).add,
  },
  {
    name: 'notify ls',
    summary: 'list who is told, whether messages arrive, and what fails now',
    load: async () => (await import('./notices/notify.ts')).ls,
  },
  {
    name: 'notify test',
    summary: 'send a message now',
    args: [{ name: '[name]', summary: 'name from `mesh notify ls` (default: all)' }],
    load: async () => (await import('./notices/notify.ts')).test,
  },
  {
    name: 'notify rm',
    summary: 'tell somebody no more',
    args: [RECEIVER],
    load: async () => (await import('./notices/notify.ts')).rm,
  },
  ...NODE_COMMANDS,
  {
    name: 'keygen',
    summary: 'create a signing key: NAME.key (0600) and NAME.pub',
    args: [{ name: '<name>', summary: 'name of the key: lower-case letters, digits and hyphens' }],
    examples: ['mesh keygen alice'],
    load: async () => (await import('./commands/spore.ts')).keygen,
  },
  {
    name: 'trust add',
    summary: 'trust a key to sign packages',
    args: [{ name: '<file>', summary: 'public key, NAME.pub' }],
    options: [{ flags: '--app <app>', summary: 'trust it only for this app (default: all apps)' }],
    examples: ['mesh trust add alice.pub', 'mesh trust add bob.pub --app hello'],
    load: async () => (await import('./commands/trust.ts')).add,
  },
  {
    name: 'trust ls',
    summary: 'list trusted keys',
    load: async () => (await import('./commands/trust.ts')).ls,
  },
  {
    name: 'trust rm',
    summary: 'remove a trusted key; lists the apps that it signed and that still run',
    args: [{ name: '<name>', summary: 'name or id of the key' }],
    options: [{ flags: '--stop', summary: 'stop these apps' }],
    load: async () => (await import('./commands/trust.ts')).rm,
  },
  {
    name: 'init',
    summary: 'write a mesh.json that says how the program in a folder starts',
    args: [{ name: '[folder]', summary: 'default: the current folder' }],
    examples: ['mesh init ./shop'],
    load: async () => (await import('./commands/init.ts')).run,
  },
  {
    name: 'build',
    summary: 'pack a folder or a program into one signed file, a package',
    args: [{ name: '<source>', summary: 'folder, script, executable or jar' }],
    options: [
      {
        flags: '-m, --manifest <file>',
        summary: 'JSON file that says how to run it (default: what `mesh init` would write)',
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
    load: async () => (await import('./commands/build.ts')).run,
  },
  {
    name: 'verify',
    summary: 'check a package: format, digest, signature, trust, policy',
    args: [{ name: '<file>', summary: 'package, NAME.spore' }],
    options: [
      {
        flags: '--app <app>',
        summary: 'app that it should run as (default: the name in its manifest)',
      },
      { flags: '--digest <digest>', summary: 'expected digest' },
    ],
    load: async () => (await import('./commands/spore.ts')).verify,
  },
  {
    name: 'publish',
    summary: 'check a package and store it for `mesh run`; prints its digest',
    args: [{ name: '<file>', summary: 'package, NAME.spore' }],
    load: async () => (await import('./commands/spore.ts')).publish,
  },
  {
    name: 'run',
    summary: 'deploy a folder or a program, and wait until it serves',
    args: [
      APP,
      {
        name: '<source>',
        summary:
          'folder, script, executable or jar; or a package: its file, or the digest of a published one',
      },
    ],
    options: [
      { flags: '--min <count>', summary: 'minimum number of instances (default: unchanged, or 1)' },
      {
        flags: '--max <count>',
        summary: 'maximum number of instances (default: unchanged, or the minimum)',
      },
      {
        flags: '--strategy <strategy>',
        summary: 'how to replace running instances (default: unchanged, or blue_green)',
        choices: ['blue_green', 'stop_first'],
      },
      {
        flags: '--host <name>',
        summary: 'host to answer at: shop.example.com, *.example.com, none (default: unchanged)',
        isList: true,
      },
      VARIABLE,
      {
        flags: '--path <path>',
        summary:
          'answer below this path of the hosts only, such as /api; this prefix is cut off, unless mesh.json has edge.keepPath',
      },
      {
        flags: '--process <name>',
        summary: 'run only this line of the Procfile (default: all of them)',
      },
      {
        flags: '--take-host',
        summary: 'move the hosts from the apps that have them, once it serves',
      },
      { flags: '--any-name', summary: 'allow a package whose name is not APP' },
      {
        flags: '--origin <json>',
        summary: 'who deploys it, and from which commit, as `mesh` on another machine says it',
        isHidden: true,
      },
      { flags: '--older', summary: 'allow a package that is older than the deployed one' },
      {
        flags: '--max-instances <count>',
        summary: 'budget: most instances that the app may ever have',
      },
      {
        flags: '--cpu <milli>',
        summary: 'budget: processor time of all instances, in thousandths of a core',
      },
      { flags: '--memory <mb>', summary: 'budget: memory of all instances, in MiB' },
      ...FOLLOW,
      { flags: '-f, --follow', summary: 'with --json: print a line for each step' },
    ],
    examples: [
      'mesh run shop ./shop --host shop.example.com',
      'mesh run files ./minio --host s3.example.com --host console=files.example.com',
      'mesh run hello 3f2a… --min 1 --max 3',
      'mesh run hello hello.spore --detach',
    ],
    load: async () => (await import('./commands/run.ts')).run,
  },
  {
    name: 'apply',
    // It must not end half-way with the connection over which it was started.
    isService: true,
    summary: 'deploy all apps of a file in order, or leave all as they were',
    args: [{ name: '[file]', summary: 'the apps, or - for stdin (default apps.toml)' }],
    options: [
      { flags: '--plan', summary: 'only print what would change' },
      { flags: '--timeout <seconds>', summary: 'wait at most this long per app (default 600)' },
      { flags: '--origin <json>', summary: 'as for `mesh run`', isHidden: true },
    ],
    examples: ['mesh apply --plan', 'mesh apply office/apps.toml'],
    load: async () => (await import('./project/commands.ts')).apply,
  },
  {
    name: 'export',
    summary: 'print the apps that run as a file for `mesh apply`',
    examples: ['mesh export > apps.toml'],
    load: async () => (await import('./project/commands.ts')).exportApps,
  },
  {
    name: 'convert',
    summary: 'print a draft for `mesh apply` from a compose file',
    args: [{ name: '<file>', summary: 'file of docker compose, or - for stdin' }],
    examples: ['mesh convert compose.yaml > apps.toml'],
    load: async () => (await import('./project/commands.ts')).convert,
  },
  {
    name: 'ps',
    summary: 'list instances',
    load: async () => (await import('./commands/ps.ts')).run,
  },
  {
    name: 'top',
    summary: 'show CPU, memory and disk of the instances',
    load: async () => (await import('./commands/top.ts')).run,
  },
  {
    name: 'traffic',
    summary: 'sum the visitors, pages and errors of an app, by the hour or by the day',
    args: [APP],
    options: [{ flags: '--since <time>', summary: 'how far back, at most 5w (default 24h)' }],
    examples: ['mesh traffic shop --since 7d'],
    load: async () => (await import('./commands/traffic.ts')).run,
  },
  {
    name: 'status',
    summary: 'show the state of all apps, or of one in detail',
    args: [{ name: '[app]', summary: 'name of the app (default all)' }],
    load: async () => (await import('./commands/status.ts')).run,
  },
  {
    name: 'history',
    summary: 'list the deployments of an app: who, what changed, and how they ended',
    args: [APP],
    load: async () => (await import('./commands/app.ts')).history,
  },
  {
    name: 'logs',
    summary: 'print the logs of an app, or the requests to it',
    args: [
      { name: '[app]', summary: 'name of the app (default: the only one; with --access all)' },
    ],
    options: [
      { flags: '--access', summary: 'print the access log: a line for each request' },
      { flags: '-f, --follow', summary: 'keep printing new lines' },
      { flags: '-n, --lines <count>', summary: 'number of lines per instance (default 50)' },
      {
        flags: '--since <time>',
        summary: 'print what was written in the last 30s, 10m or 2h',
      },
      { flags: '--instance <instance>', summary: 'print only the log of this instance' },
    ],
    examples: [
      'mesh logs hello -f',
      'mesh logs hello --lines 200 --instance hello-1',
      'mesh logs hello -f --since 10m',
      'mesh logs --access -f',
    ],
    load: async () => (await import('./commands/logs.ts')).run,
  },
  {
    name: 'tree',
    summary: 'print the supervision tree with states and restarts',
    load: async () => (await import('./commands/tree.ts')).run,
  },
  {
    name: 'rollback',
    summary: 'deploy the previous version again, or that of a generation',
    args: [
      APP,
      {
        name: '[generation]',
        summary: 'number from `mesh history` (default: the last success with another digest)',
      },
    ],
    options: [
      {
        flags: '--settings',
        summary: 'also take back variables and secrets as they were then (default: they stay)',
      },
      ...FOLLOW,
    ],
    examples: ['mesh rollback shop', 'mesh rollback shop 3 --settings'],
    load: async () => (await import('./commands/app.ts')).rollback,
  },
  {
    name: 'scale',
    summary: 'change the number of instances',
    args: [APP, { name: '[count]', summary: 'number of instances' }],
    options: [
      { flags: '--min <count>', summary: 'minimum number of instances, in place of the argument' },
      { flags: '--max <count>', summary: 'maximum number of instances (default: the minimum)' },
      ...FOLLOW,
    ],
    examples: ['mesh scale hello 3', 'mesh scale hello --min 2 --max 6'],
    load: async () => (await import('./commands/app.ts')).scale,
  },
  {
    name: 'restart',
    summary: 'replace all instances with new ones of the same version',
    args: [APP],
    options: FOLLOW,
    load: async () => (await import('./commands/app.ts')).restart,
  },
  {
    name: 'stop',
    summary: 'stop all instances of an app',
    args: [APP],
    load: async () => (await import('./commands/app.ts')).stop,
  },
  {
    name: 'rm',
    summary: 'stop an app and delete it, with its history and logs',
    args: [APP],
    options: [{ flags: '--data', summary: 'also delete the data that it keeps' }],
    load: async () => (await import('./commands/app.ts')).rm,
  },
  ...APP_COMMANDS,
  ...COORDINATOR_COMMANDS,
  {
    name: 'inspect',
    summary: 'open the inspector: actors and their state charts in a browser',
    options: [
      { flags: '--port <port>', summary: 'port on 127.0.0.1 (default: any free port)' },
      { flags: '--allow-send', summary: 'allow the page to send events; every event is logged' },
      { flags: '--stately', summary: 'also open a socket for clients of @statelyai/inspect' },
    ],
    examples: ['mesh inspect', 'mesh inspect --port 9091 --allow-send'],
    load: async () => (await import('./commands/inspect.ts')).show,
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
    ],
    examples: ['mesh inspect record --for 30s', 'mesh inspect record -o night.jsonl'],
    load: async () => (await import('./commands/inspect.ts')).record,
  },
  {
    name: 'inspect open',
    isService: true,
    summary: 'show a recording in a browser; no running mesh needed',
    args: [{ name: '<file>', summary: 'recording made by `mesh inspect record`' }],
    options: [{ flags: '--port <port>', summary: 'port on 127.0.0.1 (default: any free port)' }],
    examples: ['mesh inspect open night.jsonl'],
    load: async () => (await import('./commands/inspect.ts')).openRecording,
  },
  {
    name: 'access link',
    summary: 'print a link that logs in to the page at `page_host`, once',
    args: [
      { name: '[name]', summary: 'somebody of `mesh access ls` (default: you, with all rights)' },
    ],
    examples: ['mesh access link', 'mesh access link alice'],
    load: async () => (await import('./commands/inspect.ts')).link,
  },
  {
    name: 'access logout',
    summary: 'end all logins at the page, and remove the passkeys',
    args: [{ name: '[name]', summary: 'whose (default: yours, with all rights)' }],
    examples: ['mesh access logout', 'mesh access logout alice'],
    load: async () => (await import('./commands/inspect.ts')).logOut,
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
    load: async () => (await import('./commands/send.ts')).run,
  },
  {
    name: 'journal ls',
    summary: 'list the saved states of actors that were set aside',
    args: [{ name: '<file>', summary: 'the journal of a tree that is not running' }],
    examples: ['mesh journal ls shop.sqlite', 'mesh journal ls shop.sqlite --json'],
    load: async () => (await import('./commands/journal.ts')).ls,
  },
  {
    name: 'journal restore',
    summary: 'let an actor continue from the state that was set aside',
    args: [
      { name: '<file>', summary: 'the journal of a tree that is not running' },
      { name: '<path>', summary: 'of the actor, as in `mesh journal ls`' },
    ],
    examples: ['mesh journal restore shop.sqlite shop/order-17'],
    load: async () => (await import('./commands/journal.ts')).restore,
  },
  {
    name: 'machine ls',
    summary: 'list the state machines of this package',
    load: async () => (await import('./commands/machine/charts.ts')).ls,
  },
  {
    name: 'machine graph',
    summary: 'draw the chart of a state machine; no running mesh needed',
    args: [{ name: '<machine>', summary: 'name from `mesh machine ls`, or MODULE#EXPORT' }],
    options: [
      {
        flags: '--format <format>',
        summary: 'output format (default: by the file extension, else mermaid)',
        choices: ['svg', 'mermaid', 'json'],
      },
      { flags: '-o, --out <file>', summary: 'output file (default stdout)' },
    ],
    examples: [
      'mesh machine graph rollout -o rollout.svg',
      'mesh machine graph ./door.machine.ts#doorMachine --format mermaid',
    ],
    load: async () => (await import('./commands/machine/charts.ts')).graph,
  },
  {
    name: 'machine check',
    summary: 'check that saved actors can continue with a new release of their machine',
    args: [
      {
        name: '<old>',
        summary: 'chart of the old release, from `mesh machine graph --format json`',
      },
      { name: '<new>', summary: 'the new machine, as MODULE#EXPORT' },
    ],
    options: [
      {
        flags: '--migrate <module>',
        summary: 'function for older snapshots, as MODULE#EXPORT (default export name: migrate)',
      },
    ],
    examples: [
      'mesh machine graph ./order.machine.ts --format json -o order.json',
      'mesh machine check order.json ./order.machine.ts',
      'mesh machine check order.json ./order.machine.ts --migrate ./order.machine.ts',
    ],
    load: async () => (await import('./commands/machine/charts.ts')).check,
  },
  {
    name: 'machine test',
    summary: 'test all transitions of a state machine; no running mesh needed',
    args: [{ name: '<machine>', summary: 'name from `mesh machine ls`, or MODULE#EXPORT' }],
    options: [
      {
        flags: '--model <module>',
        summary: 'test model as MODULE#EXPORT: input, sample events, outputs of effects',
      },
      {
        flags: '--coverage [file]',
        summary:
          'save which transitions were taken (default: in the state folder); as lcov if it ends with .info',
      },
      { flags: '--min <percent>', summary: 'fail when fewer of the transitions are taken' },
    ],
    examples: [
      'mesh machine test ./door.machine.ts',
      'mesh machine test ./door.machine.ts --model ./door.model.ts#doorModel --coverage',
      'mesh machine test ./door.machine.ts --coverage door.info && genhtml door.info -o html',
    ],
    load: async () => (await import('./commands/machine/test.ts')).run,
  },
  {
    name: 'cluster ls',
    summary: 'list processes, slots, waiting mail and dead letters',
    args: [CLUSTER_JOURNAL],
    options: [
      { flags: '--find <key>', summary: 'list actors whose key or path starts so' },
      SCHEMA,
    ],
    examples: ['mesh cluster ls', 'mesh cluster ls postgres://shop@db/shop --find 42'],
    load: async () => (await import('./commands/cluster.ts')).ls,
  },
  {
    name: 'cluster import',
    summary: 'copy keyed actors from a SQLite file into PostgreSQL',
    args: [
      { name: '<file>', summary: 'the journal of a stopped tree' },
      { name: '[journal]', summary: 'postgres://… (default: DATABASE_URL)' },
    ],
    options: [SCHEMA],
    examples: ['mesh cluster import shop.sqlite'],
    load: async () => (await import('./commands/cluster.ts')).importFile,
  },
  {
    name: 'cluster restore',
    summary: 'let a keyed actor continue from the state that was set aside',
    args: [{ name: '<path>', summary: 'of the actor, as in `mesh cluster ls`' }, CLUSTER_JOURNAL],
    options: [SCHEMA],
    examples: ['mesh cluster restore shop/order/42'],
    load: async () => (await import('./commands/cluster.ts')).restore,
  },
  ...GOSSIP_COMMANDS,
  {
    name: 'version',
    summary: 'print the version',
    isHidden: true,
    load: async () => (await import('./commands/help.ts')).version,
  },
  {
    name: 'help',
    summary: 'show help for a command',
    args: [
      { name: '[command]', summary: 'command (default: an overview)' },
      { name: '[subcommand]', summary: 'subcommand, such as `add` in `mesh trust add`' },
    ],
    examples: ['mesh help run', 'mesh help trust add'],
    load: async () => (await import('./commands/help.ts')).run,
  },
  {
    name: 'explain',
    summary: 'explain an error code, or list all codes',
    args: [{ name: '[code]', summary: 'error code, MESH_ERR_…' }],
    load: async () => (await import('./commands/explain.ts')).run,
  },
  {
    name: 'doctor',
    summary: 'check whether a mesh can run on this machine',
    options: SERVING.slice(0, 2),
    load: async () => (await import('./commands/doctor.ts')).run,
  },
  {
    name: 'completion',
    summary: 'print a shell completion script',
    args: [{ name: '<shell>', summary: 'bash, zsh or fish' }],
    examples: [
      'mesh completion bash > ~/.local/share/bash-completion/completions/mesh',
      'mesh completion zsh > ~/.zfunc/_mesh       # with `fpath+=~/.zfunc` before `compinit`',
      'mesh completion fish > ~/.config/fish/completions/mesh.fish',
    ],
    load: async () => (await import('./commands/completion.ts')).run,
  },
  {
    name: 'complete',
    summary: 'print what the last of these words can become, as the completion script asks',
    args: [{ name: '[words...]', summary: 'words after `mesh`' }],
    isHidden: true,
    load: async () => (await import('./commands/completion.ts')).complete,
  },
];
