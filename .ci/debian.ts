// Installs the Debian packages that the specs or the benches need: `npx node .ci/debian.ts test|bench`, as root.
// Some of them start services (sshd, nginx, PostgreSQL, etcd), so no npm script runs this file.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import debian from './debian.json' with { type: 'json' };

const APT_TIMEOUT_MS = 10 * 60_000;

function fail(message: string): never {
  process.stderr.write(`debian: ${message}\n`);
  process.exit(1);
}

function apt(...args: string[]): void {
  const { status } = spawnSync('apt-get', ['-qq', ...args], {
    timeout: APT_TIMEOUT_MS,
    stdio: ['ignore', 'ignore', 2],
    env: { ...process.env, DEBIAN_FRONTEND: 'noninteractive' },
  });
  if (status !== 0) fail(`apt-get ${args.join(' ')} failed.`);
}

const purpose = process.argv[2];
if (purpose !== 'test' && purpose !== 'bench') fail('expected "test" or "bench".');
const folders = [...(process.env['PATH'] ?? '').split(':').filter(Boolean), '/usr/sbin'];
const missing = Object.entries(debian[purpose])
  .filter(([program]) => !folders.some((folder) => existsSync(join(folder, program))))
  .map(([, name]) => name);

if (missing.length > 0) {
  if (process.getuid?.() !== 0) fail(`run this as root: apt-get install ${missing.join(' ')}`);
  process.stderr.write(`debian: installing ${missing.join(', ')}\n`);
  apt('update');
  apt('install', '-y', '--no-install-recommends', ...missing);
}
