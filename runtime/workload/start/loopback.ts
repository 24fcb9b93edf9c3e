/**
 * Makes well-known servers listen on 127.0.0.1. Many of them listen on all addresses by default,
 * where clients could bypass the edge's TLS, limits and authentication.
 */
import { textIn } from './found.ts';

const HOST = '127.0.0.1';

/** A worker has no PORT, so the server's usual port applies. */
const portOr = (usual: number): string => `\${PORT:-${usual}}`;

interface Server {
  /** The pattern of the program and its subcommand. */
  readonly program: string;
  /** The options to add, for a server that does not default to loopback. */
  readonly add?: string;
  /** Matches the options with which the user has chosen an address. */
  readonly unless?: RegExp;
}

const SERVERS: readonly Server[] = [
  { program: 'next (?:start|dev)', add: `--hostname ${HOST}`, unless: / (?:-H|--hostname)/ },
  { program: 'gunicorn', add: `--bind ${HOST}:${portOr(8000)}`, unless: / (?:-b|--bind)/ },
  { program: 'fastapi run', add: `--host ${HOST}`, unless: / --host/ },
  { program: 'streamlit run', add: `--server.address ${HOST}`, unless: / --server\.address/ },
  { program: 'waitress-serve', add: `--host=${HOST}`, unless: / --(?:host|listen|unix-socket)/ },
  { program: 'http\\.server', add: `--bind ${HOST}`, unless: / (?:-b|--bind)/ },
  { program: 'rails s(?:erver)?', add: `-b ${HOST}`, unless: / (?:-b|--binding)/ },
  { program: 'rackup', add: `-o ${HOST}`, unless: / (?:-o|--host)/ },
  { program: 'puma', add: `-b tcp://${HOST}:${portOr(3000)}`, unless: / (?:-[bp]|--bind|--port)/ },
  { program: 'http-server', add: `-a ${HOST}`, unless: / -a/ },
  { program: 'uvicorn|hypercorn|daphne|granian|flask|manage\\.py runserver|php -S|vite preview' },
];

/** The words that may precede a server's name. Each passes the rest of the line on unchanged. */
const LAUNCHER = [
  'npx(?: -y| --yes)?|bunx|yarn|pnpm(?: exec)?|cross-env|bundle exec',
  '(?:uv|poetry|pipenv|pdm) run|ddtrace-run|newrelic-admin run-program|opentelemetry-instrument',
  String.raw`[^\s=]*python[\d.]*(?: -[uBO]+)*(?: -m)?|\w+=\S*`,
].join('|');
const LAUNCHERS = `(?:(?:${LAUNCHER}) +)*`;
const USES_PORT = /\$\{?PORT\b/;
/** Matches an address that stands for all interfaces, including an empty one before a port. */
const ALL_ADDRESSES = /(?<=[ ='"/])(?:0\.0\.0\.0(?![\d.])|\[::\]|::(?=[ '"]|$)|(?=:\$\{?PORT\b))/g;

function serverOf(command: string): (Server & { readonly start: string }) | undefined {
  for (const server of SERVERS) {
    const pattern = new RegExp(String.raw`^${LAUNCHERS}(?:[\w./-]*/)?(?:${server.program})(?= |$)`);
    const [start] = pattern.exec(command) ?? [];
    if (start !== undefined) return { ...server, start };
  }
  return undefined;
}

/** Whether gunicorn or Puma takes an address from a configuration file or a variable. */
function isConfigured(folder: string, command: string, { program }: Server): boolean {
  const usual = { gunicorn: 'gunicorn.conf.py', puma: 'config/puma.rb' }[program];
  if (usual === undefined) return false;
  const [, file = usual] = / (?:-[cC]|--config)[ =]([\w./-]+)/.exec(command) ?? [];
  const [, address] = /^[ \t]*(?:ssl_)?bind\b(.*)/m.exec(textIn(folder, file)) ?? [];
  return address !== undefined && !(/0\.0\.0\.0/.test(address) && /\bPORT\b/.test(address));
}

/** Returns the options that a command lacks to listen on loopback, if it starts a known server. */
export function loopbackOptions(folder: string, command: string): string | undefined {
  const server = serverOf(command);
  if (server === undefined || server.unless?.test(command.slice(server.start.length)))
    return undefined;
  return isConfigured(folder, command, server) ? undefined : server.add;
}

/** Rewrites one command of a shell line. All addresses with a fixed port are taken as deliberate. */
export function onLoopback(folder: string, written: string): string {
  const server = serverOf(written);
  if (server === undefined) return written;
  const { start, program } = server;
  // Puma's port option adds a listener on all addresses.
  const command =
    program === 'puma'
      ? written.replace(/ (?:-p|--port)[ =](?="?\$\{?PORT\b)/, ` -b tcp://${HOST}:`)
      : written;
  const rest = command.slice(start.length);
  const options = loopbackOptions(folder, command);
  if (options !== undefined) return `${start} ${options}${rest}`;
  const isOnPort = USES_PORT.test(rest) || !/(?::|(?:-p|port)[ =])\d/.test(rest);
  return isOnPort ? start + rest.replaceAll(ALL_ADDRESSES, HOST) : command;
}
