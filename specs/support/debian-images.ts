/**
 * Builds images from the Debian packages that are installed on this computer. The databases have the
 * variables, volumes and entry point of the official images: they start as root, take over their
 * volume, initialize it, and switch to a user.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, globSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { dirname, normalize } from 'node:path';
import { programOnPath } from '../benches/harness.ts';
import { buildImage, type Layer } from './images.ts';
import { initdb } from './postgres.ts';

const TOOLS = 'sh cat chown chmod id mkdir setpriv sleep printenv'.split(' ');
const PATH = '/usr/local/bin:/usr/bin';

/** Programs with their libraries. Names are placed in /usr/bin, and paths stay where they are. */
function layerOf(programs: readonly string[], data: readonly string[] = []): Layer {
  const files = new Map(
    programs.map((one) =>
      one.startsWith('/') ? [one, one] : [`/usr/bin/${one}`, programOnPath(one)],
    ),
  );
  const libraries = execFileSync('ldd', [...files.values()], { encoding: 'utf8' });
  for (const path of [...libraries.match(/(?<=\s)\/\S+(?= \()/g), ...globSync(data)])
    if (existsSync(path) && statSync(path).isFile()) files.set(path, path);
  return Object.fromEntries([...files].map(([to, from]) => [to.slice(1), readFileSync(from)]));
}

function databaseImage(folder, { programs, data, script, config: { Env = [], ...config } }) {
  const [volume] = Object.keys(config.Volumes);
  const entrypoint = `#!/bin/sh -e
if [ "$(id -u)" = 0 ]; then
  chown -R 1000:1000 ${volume}; chmod 700 ${volume}
  exec setpriv --reuid=1000 --regid=1000 --clear-groups "$0" "$@"
fi
${script}
exec "$@"`;
  const own = {
    'usr/local/bin/docker-entrypoint.sh': entrypoint,
    'bin/sh': { type: 'symlink', linkname: '/usr/bin/sh' },
    ...Object.fromEntries(
      ['tmp', 'var/run/postgresql', 'run/mysqld'].map((path) => [
        path,
        { type: 'directory', mode: 0o1777 },
      ]),
    ),
  };
  return buildImage(folder, {
    layers: [layerOf([...TOOLS, ...programs], data), own],
    config: { Entrypoint: ['docker-entrypoint.sh'], Env: [`PATH=${PATH}`, ...Env], ...config },
  });
}

/** As in the official image, 127.0.0.1 needs no password unless POSTGRES_INITDB_ARGS says so. */
export function postgresImage(folder: string): Promise<string> {
  const bin = dirname(realpathSync(initdb));
  const own = ['initdb', 'postgres', 'pg_isready', 'psql'].map((name) => `${bin}/${name}`);
  return databaseImage(folder, {
    programs: [...own, ...globSync(`${bin}/../lib/{plpgsql,dict_snowball}.so`).map(normalize)],
    data: [
      '/usr/share/postgresql/*/{*,timezonesets/*,tsearch_data/*,extension/plpgsql*}',
      '/usr/share/zoneinfo/{UTC,Etc/UTC}',
    ],
    script: `if [ ! -s "$PGDATA/PG_VERSION" ]; then
  user=\${POSTGRES_USER:-postgres}; echo "\${POSTGRES_PASSWORD:?}" > /var/run/postgresql/password
  initdb --no-sync -U "$user" --pwfile=/var/run/postgresql/password $POSTGRES_INITDB_ARGS
  echo "CREATE DATABASE \${POSTGRES_DB:-$user}" | postgres --single postgres
  echo "host all all all scram-sha-256" >> "$PGDATA/pg_hba.conf"
  echo "listen_addresses = '*'" >> "$PGDATA/postgresql.conf"
fi`,
    config: {
      Cmd: ['postgres'],
      Env: [`PATH=${bin}:${PATH}`, 'PGDATA=/var/lib/postgresql/data'],
      ExposedPorts: { '5432/tcp': {} },
      Volumes: { '/var/lib/postgresql/data': {} },
      StopSignal: 'SIGINT',
    },
  });
}

/** An image of installed programs that runs `sh -c` with its command, as the user `app`. */
export const shellImage = (folder: string, programs: readonly string[], data = []) =>
  buildImage(folder, {
    layers: [
      layerOf([...TOOLS, ...programs], data),
      { 'bin/sh': { type: 'symlink', linkname: '/usr/bin/sh' } },
    ],
    config: { Entrypoint: ['sh', '-c'], Env: [`PATH=${PATH}`], User: 'app' },
  });

/** `name` is `redis` or `valkey`. */
export const keyValueImage = (folder: string, name = 'redis'): Promise<string> =>
  databaseImage(folder, {
    programs: [`${name}-server`, `${name}-cli`],
    data: [],
    script: `case "$1" in -*) set -- ${name}-server "$@";; esac`,
    config: {
      Cmd: [`${name}-server`],
      ExposedPorts: { '6379/tcp': {} },
      Volumes: { '/data': {} },
      WorkingDir: '/data',
    },
  });

/**
 * `POST /?NUMBER` stores a number in PostgreSQL and in Redis. `GET /rows` lists the numbers in
 * both. A request that fails gets status 500.
 */
const SHOP = String.raw`$SIG{TERM} = sub { exit }; $SIG{PIPE} = $SIG{CHLD} = 'IGNORE';
sub run { local $SIG{CHLD}; open(my $out, '-|', @_) or die; my $text = join(' ', map { chomp; $_ } <$out>); close($out) or die "$_[0] failed"; $text }
sub sql { run('psql', '-qAtc', "SET client_min_messages = error; $_[0]", $ENV{DATABASE_URL}) }
sub redis { run('redis-cli', '-e', '--no-auth-warning', '-u', $ENV{REDIS_URL}, @_) }
sql('CREATE TABLE IF NOT EXISTS rows (n int)') if $ENV{DATABASE_URL};
socket(S, 2, 1, 0); bind(S, pack('Sn x12', 2, 80)) or die "bind: $!"; listen(S, 64);
while (1) { accept(C, S) or next; if (fork) { close C; next } sysread(C, $asked, 9999);
  $text = eval { $asked =~ m{^POST /\?(\d+)} ? do { my $n = $1; sql("INSERT INTO rows VALUES ($n)"); redis('RPUSH', 'rows', $n); $ENV{VERSION} }
    : $asked =~ m{^GET /rows} ? sql('SELECT n FROM rows') . "\n" . redis('LRANGE', 'rows', 0, -1) : 'shop' };
  syswrite(C, 'HTTP/1.1 ' . ($@ ? 500 : 200) . " OK\r\nConnection: close\r\nContent-Length: " . length($text) . "\r\n\r\n$text"); exit }`;

export function shopImage(folder: string): Promise<string> {
  const bin = dirname(realpathSync(initdb));
  return buildImage(folder, {
    layers: [layerOf([`${bin}/psql`, 'redis-cli']), { 'shop.pl': SHOP }],
    config: {
      Entrypoint: ['perl', '/shop.pl'],
      Cmd: [],
      User: 'app',
      Env: [`PATH=${bin}:${PATH}`],
    },
  });
}
