/**
 * Makes well-known servers listen on 127.0.0.1. Many of them listen on all addresses by default,
 * and would need a second start in their own network namespace. An address that the user has chosen
 * always wins, even if it is 0.0.0.0.
 */
import { textIn } from './found.ts';

const HOST = '127.0.0.1';

/** A worker has no PORT, so the server's usual port applies. */
const portOr = (usual: number): string => `\${PORT:-${usual}}`;

/** An option overrides the server's variable, which the user may set after the deployment. */
const hostOr = (variable: string): string => `\${${variable}:-${HOST}}`;

interface Server {
  /** The pattern of the program and its subcommand. */
  readonly program: string;
  /** The options to add. */
  readonly add: string;
  /** Matches the options with which the user has chosen an address. */
  readonly unless: RegExp;
  /** The server's usual configuration file, and the pattern of an address in it. */
  readonly config?: readonly [file: string, address: RegExp];
  /** Matches a variable with an address, in the command or in mesh.json. */
  readonly variable?: RegExp;
}

const BIND = /^[ \t]*(?:ssl_)?bind\b/m;
/** Gunicorn also accepts `file:PATH` and `python:MODULE`. */
const CONFIG_OPTION = / (?:-[cC]|--config)[ =]["']?(file:|python:|\$PWD\/)?([\w./-]+)/;

const SERVERS: readonly Server[] = [
  { program: 'next (?:start|dev)', add: `--hostname ${HOST}`, unless: / (?:-H|--hostname)/ },
  {
    program: 'gunicorn',
    // The option would override this variable, which the user may set after the deployment.
    add: `$(case " $GUNICORN_CMD_ARGS" in *" -b"*|*" --bind"*) ;; *) echo --bind ${HOST}:${portOr(8000)};; esac)`,
    unless: / (?:-b|--bind)/,
    config: ['gunicorn.conf.py', BIND],
    variable: /\bGUNICORN_CMD_ARGS\b.{0,200}[ ='"](?:-b|--bind)/,
  },
  { program: 'fastapi run', add: `--host ${HOST}`, unless: / --host/ },
  {
    program: 'streamlit run',
    add: `--server.address ${hostOr('STREAMLIT_SERVER_ADDRESS')}`,
    unless: / --server\.address/,
    config: ['.streamlit/config.toml', /^[ \t]*(?:server\.)?address[ \t]*=/m],
    variable: /\bSTREAMLIT_SERVER_ADDRESS\b/,
  },
  { program: 'waitress-serve', add: `--host=${HOST}`, unless: / --(?:host|listen|unix-socket)/ },
  { program: 'http\\.server', add: `--bind ${HOST}`, unless: / (?:-b|--bind)/ },
  {
    program: 'rails s(?:erver)?',
    add: `-b ${hostOr('BINDING')}`,
    unless: / (?:-b|--binding)/,
    variable: /\bBINDING\b/,
  },
  { program: 'rackup', add: `-o ${HOST}`, unless: / (?:-o|--host)/ },
  {
    program: 'puma',
    add: `-b tcp://${HOST}:${portOr(3000)}`,
    unless: / (?:-[bp]|--bind|--port)/,
    config: ['config/puma.rb', BIND],
  },
  { program: 'http-server', add: `-a ${HOST}`, unless: / -a/ },
];

/** The words that may precede a server's name. Each passes the rest of the line on unchanged. */
const LAUNCHER = [
  'npx(?: -y| --yes)?|bunx|yarn|pnpm(?: exec)?|cross-env|bundle exec',
  '(?:uv|poetry|pipenv|pdm) run|ddtrace-run|newrelic-admin run-program|opentelemetry-instrument',
  String.raw`[^\s=]*python[\d.]*(?: -[uBO]+)*(?: -m)?|\w+=\S*`,
].join('|');
const LAUNCHERS = `(?:(?:${LAUNCHER}) +)*`;

function serverOf(command: string): (Server & { readonly start: string }) | undefined {
  for (const server of SERVERS) {
    const pattern = new RegExp(String.raw`^${LAUNCHERS}(?:[\w./-]*/)?(?:${server.program})(?= |$)`);
    const [start] = pattern.exec(command) ?? [];
    if (start !== undefined) return { ...server, start };
  }
  return undefined;
}

/** Whether the server takes an address from a configuration file or a variable. */
function isConfigured(folder: string, command: string, { config, variable }: Server): boolean {
  if (variable?.test(command) || variable?.test(textIn(folder, 'mesh.json'))) return true;
  if (config === undefined) return false;
  const [, prefix, name = config[0]] = CONFIG_OPTION.exec(command) ?? [];
  const file = prefix === 'python:' ? `${name.replaceAll('.', '/')}.py` : name;
  return config[1].test(textIn(folder, file));
}

/** Returns the options that a command lacks to listen on loopback, if it starts a known server. */
export function loopbackOptions(folder: string, command: string, before = ''): string | undefined {
  const server = serverOf(command);
  if (server === undefined || server.unless.test(command.slice(server.start.length)))
    return undefined;
  return isConfigured(folder, before + command, server) ? undefined : server.add;
}

/** Rewrites one command of a shell line. `before` has the variables that precede it. */
export function onLoopback(folder: string, written: string, before = ''): string {
  const server = serverOf(written);
  if (server === undefined) return written;
  const { start, program } = server;
  const rest = written.slice(start.length);
  // Puma's port option adds a listener on all addresses.
  if (
    program === 'puma' &&
    !/ (?:-b|--bind)/.test(rest) &&
    !isConfigured(folder, written, server)
  ) {
    const bound = rest.replace(/ (?:-p|--port)[ =](?="?\$\{?PORT\b)/, ` -b tcp://${HOST}:`);
    if (bound !== rest) return start + bound;
  }
  const options = loopbackOptions(folder, written, before);
  return options === undefined ? written : `${start} ${options}${rest}`;
}
