/** The commands that deploy, inspect and configure apps. */
import { STRATEGIES } from '../../../../machines/workload/plan.ts';
import type { CommandSpec, OptionSpec } from '../../command.ts';

export const APP = { name: '<app>', summary: 'name of the app' };
/** Options of the commands that wait for a deployment. */
const FOLLOW: readonly OptionSpec[] = [
  { flags: '-d, --detach', summary: 'do not wait for the deployment to finish' },
  { flags: '--timeout <seconds>', summary: 'maximum time to wait (default 600)' },
];

export const EXACT: OptionSpec = {
  flags: '--exact',
  summary: 'use the app with exactly this name, even if it is the short name of another app',
};

export const VARIABLE: OptionSpec = {
  flags: '-e, --env <NAME=VALUE>',
  summary: 'environment variable that lasts until the next `mesh run` (see also `mesh env`)',
  isRepeated: true,
};

const TARGET = {
  name: '[target]',
  summary:
    'folder, USER@SERVER:FOLDER or s3:HOST/BUCKET (default: the last target); the passphrase is prompted for or read from stdin',
};

export const APP_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'run',
    summary: 'deploy a folder, program or image and wait until it is healthy',
    args: [
      APP,
      {
        name: '<source>',
        summary:
          'folder, script, executable, jar, package file, digest of a published package, or image (docker://NAME:TAG, OCI layout, `docker save` archive)',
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
        choices: STRATEGIES,
      },
      {
        flags: '--host <name>',
        summary: 'domain to serve: shop.example.com, *.example.com or none (default: unchanged)',
        isList: true,
      },
      VARIABLE,
      {
        flags: '--path <path>',
        summary:
          'serve only this path prefix of the hosts, such as /api; the prefix is stripped unless mesh.json sets edge.keepPath',
      },
      {
        flags: '--process <name>',
        summary: 'run only this Procfile process (default: all)',
      },
      {
        flags: '--volume <path>',
        summary: 'for an image: a directory to keep, in addition to those of VOLUME',
        isRepeated: true,
      },
      {
        flags: '--image-port <port>',
        summary: 'for an image: the port it listens on (default: from EXPOSE)',
      },
      {
        flags: '--take-host',
        summary: 'take the hosts over from other apps once this app is healthy',
      },
      { flags: '--any-name', summary: 'allow a package whose name is not APP' },
      {
        flags: '--origin <json>',
        summary: 'user and commit of the deployment, as reported by a remote `mesh`',
        isHidden: true,
      },
      { flags: '--older', summary: 'allow a package that is older than the deployed one' },
      {
        flags: '--max-instances <count>',
        summary: 'resource limit: maximum number of instances the app may ever have',
      },
      {
        flags: '--cpu <milli>',
        summary: 'budget for all instances, in thousandths of a core; it does not limit their use',
      },
      {
        flags: '--memory <mb>',
        summary: 'budget for all instances, in MiB; to limit their use, set nutrients.memory_mb',
      },
      ...FOLLOW,
      { flags: '-f, --follow', summary: 'with --json: print a line for each step' },
    ],
    examples: [
      'mesh run shop ./shop --host shop.example.com',
      'mesh run files ./minio --host s3.example.com --host console=files.example.com',
      'mesh run notes docker://neosmemo/memos:stable --volume /var/opt/memos',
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
    summary: 'show the CPU, memory and disk usage of instances',
    load: async () => (await import('./top.ts')).run,
  },
  {
    name: 'traffic',
    summary: "show an app's visitors, page views and errors by hour or day",
    args: [APP],
    options: [{ flags: '--since <time>', summary: 'period to show, at most 5w (default 24h)' }],
    examples: ['mesh traffic shop --since 7d'],
    load: async () => (await import('./traffic.ts')).run,
  },
  {
    name: 'status',
    summary: 'show the status of all apps, or of one in detail',
    args: [{ name: '[app]', summary: 'name of the app (default all)' }],
    load: async () => (await import('./status.ts')).run,
  },
  {
    name: 'history',
    summary: "list an app's deployments with their author, changes and outcome",
    args: [APP],
    load: async () => (await import('./app.ts')).history,
  },
  {
    name: 'logs',
    summary: "print an app's logs or its access log",
    args: [
      {
        name: '[app]',
        summary: 'name of the app (default: the only app, or all apps with --access)',
      },
    ],
    options: [
      { flags: '--access', summary: 'print the access log, with one line per request' },
      { flags: '-f, --follow', summary: 'keep printing new lines' },
      { flags: '-n, --lines <count>', summary: 'number of lines per instance (default 50)' },
      {
        flags: '--since <time>',
        summary: 'print lines from this period, such as 30s, 10m or 2h',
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
    summary: 'roll back to the previous version or to a given generation',
    args: [
      APP,
      {
        name: '[generation]',
        summary:
          'number from `mesh history` (default: the last successful deployment of another package)',
      },
    ],
    options: [
      {
        flags: '--settings',
        summary:
          'also roll back environment variables and secrets (default: keep the current ones)',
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
      {
        flags: '--min <count>',
        summary: 'minimum number of instances (alternative to the argument)',
      },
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
    options: [{ flags: '--data', summary: "also delete the app's volume, variables and secrets" }],
    load: async () => (await import('./app.ts')).rm,
  },
  {
    name: 'env set',
    summary: 'set environment variables, and redeploy the app if it is running',
    args: [APP, { name: '<variables...>', summary: 'NAME=VALUE' }],
    options: [EXACT, ...FOLLOW],
    examples: ['mesh env set shop LOG=debug REGION=eu'],
    load: async () => (await import('./env.ts')).set,
  },
  {
    name: 'env ls',
    summary: "list an app's environment variables and secret names",
    args: [APP],
    options: [
      {
        flags: '--generation <number>',
        summary: 'show the values of this generation from `mesh history`',
      },
      EXACT,
    ],
    load: async () => (await import('./env.ts')).ls,
  },
  {
    name: 'env rm',
    summary: 'remove environment variables or secrets',
    args: [APP, { name: '<names...>', summary: 'names of variables or secrets' }],
    options: [EXACT, ...FOLLOW],
    examples: ['mesh env rm shop LOG'],
    load: async () => (await import('./env.ts')).rm,
  },
  {
    name: 'secret set',
    summary: 'set a secret from a prompt, stdin or a file',
    args: [
      APP,
      { name: '[name]', summary: 'name of the environment variable that holds the secret' },
    ],
    options: [
      { flags: '--env-file <file>', summary: 'import every variable in a file such as .env' },
      { flags: '--import', summary: 'import NAME=VALUE lines from stdin' },
      { flags: '--from-file <file>', summary: 'read the value from a file' },
      { flags: '--as-file', summary: 'provide the secret as a file; the variable holds its path' },
      EXACT,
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
    summary: "run a one-off command in an app's environment",
    args: [APP, { name: '<command...>', summary: 'program and arguments, after --' }],
    examples: ['mesh exec shop -- node migrate.js', 'mesh exec shop -- bash'],
    load: async () => (await import('./exec.ts')).run,
  },
  {
    name: 'job ls',
    summary: "show a cron job's next run and recent results",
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
    summary: "export an app's data as a .tar.gz, even while it is running",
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
    summary: "replace an app's data; the app is stopped during the import",
    args: [APP, { name: '<file>', summary: 'export, or tar archive or folder of a volume' }],
    options: [
      { flags: '--volume <path>', summary: "image's volume to replace (default: the only one)" },
      {
        flags: '--force',
        summary: "import the archive as it is, even if it does not look like the app's data",
      },
      ...FOLLOW.slice(1),
    ],
    examples: ['mesh data import shop backup.tar.gz', 'mesh data import wiki up.tar --volume /up'],
    load: async () => (await import('./data.ts')).importData,
  },
  {
    name: 'data undo',
    summary: 'bring back the data that an import or a restore replaced',
    args: [APP],
    options: [
      { flags: '--id <id>', summary: 'ID from `mesh data replaced` (default: the newest)' },
      ...FOLLOW.slice(1),
    ],
    load: async () => (await import('./data.ts')).undo,
  },
  {
    name: 'data replaced',
    summary: "list an app's replaced data, which is kept for 7 days",
    args: [APP],
    load: async () => (await import('./data.ts')).replaced,
  },
  {
    name: 'data prune',
    summary: "delete an app's replaced data now",
    args: [APP],
    load: async () => (await import('./data.ts')).prune,
  },
  {
    name: 'data move',
    summary: 'move an app and its data to another server; the app is stopped during the move',
    args: [APP, { name: '<machine>', summary: 'server name from `mesh node ls`' }],
    examples: ['mesh data move shop beta'],
    load: async () => (await import('./data.ts')).move,
  },
  {
    name: 'data init',
    summary: 'start an app whose data is missing with an empty volume',
    args: [APP],
    load: async () => (await import('./data.ts')).init,
  },
  {
    name: 'backup',
    summary: 'create an encrypted backup of the mesh and all app data',
    args: [TARGET],
    options: [
      { flags: '--schedule <cron>', summary: 'back up on this cron schedule; "off" disables it' },
      {
        flags: '--time-zone <zone>',
        summary: 'time zone of the schedule, such as Europe/Berlin (default UTC)',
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
    summary: "restore a mesh on an empty server, or one app's data",
    args: [TARGET],
    options: [
      { flags: '--id <id>', summary: 'backup from `mesh backup ls` (default: the newest)' },
      { flags: '--app <app>', summary: "restore only this app's data, into the running mesh" },
    ],
    examples: ['mesh restore /mnt/backup', 'mesh restore --app shop --id 3f2a1bc4'],
    load: async () => (await import('./backup.ts')).restore,
  },
];
