/**
 * Maps the commands of Kamal, Dokku, Fly, PM2, Docker Compose and systemctl to their equivalents
 * here.
 */

/** Standard names for top-level commands, including all their subcommands. The help shows them. */
const SYNONYMS: Readonly<Record<string, string>> = {
  alerts: 'notify',
  dashboard: 'inspect',
  server: 'node',
};

export const synonymsOf = (name: string): string[] =>
  Object.keys(SYNONYMS).filter((word) => SYNONYMS[word] === name);

/** Replaces a synonym in the first word: `server ls` becomes `node ls`. */
export const withoutSynonym = (words: readonly string[]): string[] =>
  words.map((word, at) =>
    at === 0 && Object.hasOwn(SYNONYMS, word) ? (SYNONYMS[word] ?? word) : word,
  );

/** Exact equivalents. They work as commands, but are hidden from the help. */
export const ALIASES: Readonly<Record<string, string>> = {
  deploy: 'run',
  start: 'restart',
  reload: 'restart',
  list: 'status',
  ls: 'status',
  apps: 'status',
  info: 'status',
  show: 'status',
  describe: 'status',
  releases: 'history',
  log: 'logs',
  stats: 'top',
  monit: 'top',
  delete: 'rm',
  remove: 'rm',
  destroy: 'rm',
  config: 'env ls',
  'config:show': 'env ls',
  'config:set': 'env set',
  'config:unset': 'env rm',
  'secret rm': 'env rm',
  'secret ls': 'env ls',
};

const SHELL = 'mesh exec APP -- bash';
const RUN = 'mesh run APP SOURCE';
const HOST = 'mesh run APP SOURCE --host shop.example.com';
const SERVICE = 'sudo mesh service install';
const SECRET = 'mesh secret set APP NAME';
const GATE = 'edge.basicAuth and edge.allowFrom in mesh.json or apps.toml';

/** Suggestions for commands that have no exact equivalent. */
const SUGGESTIONS: Readonly<Record<string, string>> = {
  shell: SHELL,
  sh: SHELL,
  bash: SHELL,
  ssh: SHELL,
  console: SHELL,
  enter: SHELL,
  launch: RUN,
  create: RUN,
  new: RUN,
  add: RUN,
  push: RUN,
  release: RUN,
  update: `${RUN}, or for the mesh itself: mesh upgrade`,
  open: 'mesh inspect',
  ui: 'mesh inspect',
  tail: 'mesh logs APP -f',
  attach: 'mesh logs APP -f',
  events: 'mesh history APP',
  kill: 'mesh stop APP',
  pause: 'mesh stop APP',
  maintenance: 'mesh stop APP',
  down: 'mesh stop APP, or, to stop the mesh itself, Ctrl-C in the terminal of `mesh up`',
  shutdown: 'mesh stop APP, or, to stop the mesh itself, Ctrl-C in the terminal of `mesh up`',
  domains: HOST,
  domain: HOST,
  hosts: HOST,
  proxy: HOST,
  certs: HOST,
  letsencrypt: HOST,
  'http-auth': GATE,
  secrets: SECRET,
  vars: 'mesh env ls APP',
  storage: 'mesh data export APP',
  volumes: 'mesh data export APP',
  cron: 'mesh job ls APP',
  jobs: 'mesh job ls APP',
  nodes: 'mesh node ls',
  servers: 'mesh node ls',
  join: 'mesh up --join INVITATION',
  install: SERVICE,
  enable: SERVICE,
  startup: SERVICE,
  save: SERVICE,
  daemon: SERVICE,
  uninstall: 'sudo mesh service uninstall',
  check: 'mesh doctor',
  '-v': 'mesh --version',
};

/** Returns the suggestion for a foreign command such as `ssh` or `domains:add`. */
export function suggestCommand(word: string): string | undefined {
  const [group = '', second] = word.split(':');
  const known = Object.hasOwn(SUGGESTIONS, group) ? SUGGESTIONS[group] : undefined;
  if (known !== undefined || second === undefined) return known;
  const alias = Object.hasOwn(ALIASES, second) ? ALIASES[second] : undefined;
  return alias === undefined ? undefined : `mesh ${alias}`;
}

/** Extra hints for commands with missing arguments, when the usage line is not enough. */
export const MISSING_ARGUMENT_HINTS: Readonly<Record<string, string>> = {
  run: 'For example: mesh run shop ./shop. To start a stopped app: mesh restart shop',
  deploy: 'For example: mesh deploy shop ./shop',
  exec: 'For example: mesh exec shop -- bash',
  'secret set':
    'Enter the value at the prompt or pipe it in, because other users can read arguments.',
  start: 'To start the mesh itself: `mesh up`.',
};

/** Suggestions for other tools' options, by command. */
const OPTION_SUGGESTIONS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  up: { '-d': SERVICE, '--detach': SERVICE, '--build': RUN },
  logs: { '--tail': '--lines 100' },
  run: {
    '-p': '--host shop.example.com; the app gets its port in the PORT variable',
    '--port':
      'the PORT variable, which the mesh sets for the app, or for an image: --image-port 80',
    '--name': RUN,
    '--env-file': 'mesh secret set APP --env-file .env',
    '--basic-auth': GATE,
    '-v': '--volume /data, with only the path in the container',
    '--mount': '--volume /data, with only the path in the container',
    '-m': 'nutrients.memory_mb in mesh.json or apps.toml',
    '--cpus': 'nutrients.cpu_milli in mesh.json or apps.toml',
  },
};

export const suggestOption = (command: string, option: string): string | undefined =>
  OPTION_SUGGESTIONS[command]?.[option];
