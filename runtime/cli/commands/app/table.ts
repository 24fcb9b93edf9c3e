/** The commands that deploy, inspect and configure apps. */
import type { CommandSpec, OptionSpec } from '../../command.ts';

export const APP = { name: '<app>', summary: 'name of the app' };
/** Options of the commands that wait for a deployment. */
const FOLLOW: readonly OptionSpec[] = [
  { flags: '-d, --detach', summary: 'do not wait for the deployment to end' },
  { flags: '--timeout <seconds>', summary: 'wait at most this long (default 600)' },
];

export const VARIABLE: OptionSpec = {
  flags: '-e, --env <NAME=VALUE>',
  summary: 'variable for this run only (default: see `mesh env`)',
  isRepeated: true,
};

const TARGET = {
  name: '[target]',
  summary:
    'folder, USER@MACHINE:FOLDER or s3:HOST/BUCKET (default: that of the last backup); its passphrase is typed or read from stdin',
};

export const APP_COMMANDS: readonly CommandSpec[] = [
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
    load: async () => (await import('./run.ts')).run,
  },
  {
    name: 'ps',
    summary: 'list instances and active job runs',
    load: async () => (await import('./ps.ts')).run,
  },
  {
    name: 'top',
    summary: 'show CPU, memory and disk of the instances',
    load: async () => (await import('./top.ts')).run,
  },
  {
    name: 'traffic',
    summary: 'sum the visitors, pages and errors of an app, by the hour or by the day',
    args: [APP],
    options: [{ flags: '--since <time>', summary: 'how far back, at most 5w (default 24h)' }],
    examples: ['mesh traffic shop --since 7d'],
    load: async () => (await import('./traffic.ts')).run,
  },
  {
    name: 'status',
    summary: 'show the state of all apps, or of one in detail',
    args: [{ name: '[app]', summary: 'name of the app (default all)' }],
    load: async () => (await import('./status.ts')).run,
  },
  {
    name: 'history',
    summary: 'list the deployments of an app: who, what changed, and how they ended',
    args: [APP],
    load: async () => (await import('./app.ts')).history,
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
    load: async () => (await import('./logs.ts')).run,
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
    load: async () => (await import('./app.ts')).rollback,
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
    load: async () => (await import('./app.ts')).scale,
  },
  {
    name: 'restart',
    summary: 'replace all instances with new ones of the same version',
    args: [APP],
    options: FOLLOW,
    load: async () => (await import('./app.ts')).restart,
  },
  {
    name: 'stop',
    summary: 'stop all instances of an app',
    args: [APP],
    load: async () => (await import('./app.ts')).stop,
  },
  {
    name: 'rm',
    summary: 'stop an app and delete it, with its history and logs',
    args: [APP],
    options: [{ flags: '--data', summary: 'also delete the data that it keeps' }],
    load: async () => (await import('./app.ts')).rm,
  },
  {
    name: 'env set',
    summary: 'set variables of an app; a running one is deployed again with them',
    args: [APP, { name: '<variables...>', summary: 'NAME=VALUE' }],
    options: FOLLOW,
    examples: ['mesh env set shop LOG=debug REGION=eu'],
    load: async () => (await import('./env.ts')).set,
  },
  {
    name: 'env ls',
    summary: 'list the variables and the names of the secrets of an app',
    args: [APP],
    options: [
      {
        flags: '--generation <number>',
        summary: 'as they were then, by the number in `mesh history`',
      },
    ],
    load: async () => (await import('./env.ts')).ls,
  },
  {
    name: 'env rm',
    summary: 'remove variables or secrets of an app',
    args: [APP, { name: '<names...>', summary: 'names of variables or secrets' }],
    options: FOLLOW,
    examples: ['mesh env rm shop LOG'],
    load: async () => (await import('./env.ts')).rm,
  },
  {
    name: 'secret set',
    summary: 'set a secret of an app, typed or read from stdin',
    args: [APP, { name: '[name]', summary: 'name of the variable that it is given as' }],
    options: [
      { flags: '--env-file <file>', summary: 'set all variables of a file such as .env' },
      { flags: '--import', summary: 'set all variables of lines NAME=VALUE on stdin' },
      { flags: '--from-file <file>', summary: 'read it from a file' },
      { flags: '--as-file', summary: 'give it as a file; the variable has the path' },
      ...FOLLOW,
    ],
    examples: [
      'mesh secret set shop DATABASE_PASSWORD < password.txt',
      'mesh secret set shop TLS_KEY_FILE --from-file key.pem --as-file',
      'mesh secret set shop --env-file .env',
      'mesh secret set shop --import < .env',
    ],
    load: async () => (await import('./env.ts')).setSecret,
  },
  {
    name: 'exec',
    summary: 'run a command once in the environment of an app',
    args: [APP, { name: '<command...>', summary: 'program and arguments, after --' }],
    examples: ['mesh exec shop -- node migrate.js', 'mesh exec shop -- bash'],
    load: async () => (await import('./exec.ts')).run,
  },
  {
    name: 'job ls',
    summary: 'show when a job runs next, and what came of its last runs',
    args: [APP],
    load: async () => (await import('./job.ts')).ls,
  },
  {
    name: 'job run',
    summary: 'run a job now',
    args: [APP],
    load: async () => (await import('./job.ts')).runJob,
  },
  {
    name: 'data export',
    summary: 'save the data of an app as a .tar.gz, also while it runs',
    args: [APP],
    options: [
      {
        flags: '-o, --out <file>',
        summary: 'output file, which must not exist (default APP-data.tar.gz)',
      },
    ],
    examples: ['mesh data export shop -o backup.tar.gz'],
    load: async () => (await import('./data.ts')).exportData,
  },
  {
    name: 'data import',
    summary: 'replace the data of an app; a running one is stopped meanwhile',
    args: [APP, { name: '<file>', summary: 'file made by `mesh data export`' }],
    options: FOLLOW.slice(1),
    examples: ['mesh data import shop backup.tar.gz'],
    load: async () => (await import('./data.ts')).importData,
  },
  {
    name: 'data move',
    summary: 'move an app that keeps data to another machine; it is stopped meanwhile',
    args: [APP, { name: '<machine>', summary: 'name from `mesh node ls`' }],
    examples: ['mesh data move shop beta'],
    load: async () => (await import('./data.ts')).move,
  },
  {
    name: 'data init',
    summary: 'let an app whose data is missing begin with an empty folder',
    args: [APP],
    load: async () => (await import('./data.ts')).init,
  },
  {
    name: 'backup',
    summary: 'save the whole mesh with the data of its apps, encrypted',
    args: [TARGET],
    options: [
      { flags: '--schedule <cron>', summary: 'repeat it at these times, or no more: off' },
      {
        flags: '--time-zone <zone>',
        summary: 'of the schedule, such as Europe/Berlin (default UTC)',
      },
    ],
    examples: [
      'mesh backup /mnt/backup --schedule "0 3 * * *"',
      'mesh backup me@203.0.113.8:backups < passphrase.txt',
      'mesh backup',
    ],
    load: async () => (await import('./backup.ts')).backup,
  },
  {
    name: 'backup ls',
    summary: 'list the backups, newest first',
    args: [TARGET],
    load: async () => (await import('./backup.ts')).ls,
  },
  {
    name: 'restore',
    summary: 'bring back a mesh on an empty machine, or the data of one app',
    args: [TARGET],
    options: [
      { flags: '--id <id>', summary: 'backup from `mesh backup ls` (default: the newest)' },
      { flags: '--app <app>', summary: 'only replace the data of this app, in the running mesh' },
    ],
    examples: ['mesh restore /mnt/backup', 'mesh restore --app shop --id 3f2a1bc4'],
    load: async () => (await import('./backup.ts')).restore,
  },
];
