/**
 * Usage: node specs/support/other-passt.ts SUITE FOLDER
 *
 * Unpacks the passt of another Debian release, with its libc, from this computer's Debian mirror.
 * It installs nothing. Specs use that version if FOLDER is at the start of PATH.
 */
import { execFileSync } from 'node:child_process';
import { globSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';

const [suite, folder] = process.argv.slice(2);
if (folder === undefined) throw new Error('Usage: other-passt.ts SUITE FOLDER');
const at = (path: string): string => resolve(folder, path);
const run = (file: string, ...args: string[]): string =>
  execFileSync(file, args, { cwd: at('apt'), encoding: 'utf8' });

mkdirSync(at('apt/partial'), { recursive: true });
const debian = ['--format', '$(REPO_URI)', 'Origin: Debian', 'Label: Debian'];
const [mirror] = run('apt-get', 'indextargets', ...debian).split('\n');
writeFileSync(at('sources.list'), `deb ${mirror} ${suite} main\n`);
const options = Object.entries({
  'Etc::SourceList': at('sources.list'),
  'Etc::SourceParts': '-',
  'State::Status': '/dev/null',
  'State::Lists': at('apt'),
  Cache: at('apt'),
}).map(([name, value]) => `-oDir::${name}=${value}`);
run('apt-get', '-qq', ...options, 'update');
run('apt-get', '-qq', ...options, 'download', 'passt', 'libc6');
for (const file of globSync(at('apt/*.deb'))) run('dpkg-deb', '-x', file, at('root'));
const [loader] = globSync(at('root/{usr/,}lib/*/ld-linux*'));
const line = [
  loader,
  '--argv0',
  'pasta',
  '--library-path',
  dirname(loader),
  at('root/usr/bin/pasta'),
];
const script = `#!/bin/sh\nexec ${line.map((word) => `'${word}'`).join(' ')} "$@"\n`;
writeFileSync(at('pasta'), script, { mode: 0o755 });
