/** The commands of a history, as an operator types them. Each has a number, which marks everything that it changes. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { put } from '../../support/scratch.ts';
import { apiPackage, shopPackage } from './packages.ts';

export const hostOf = (number: number) => `shop-${number}.example.com`;

const flag = (isSet: boolean, ...words: string[]) => (isSet ? words : []);

function projectText(command, digest: string): string {
  const { number, hasApi, hasHost } = command;
  return [
    ...flag(hasApi, '[apps.api]', `source = "${apiPackage(command)}"`),
    '[apps.shop]',
    `source = "${digest}"`,
    `env = { FILE_${number} = "set" }`,
    ...flag(hasApi, 'after = ["api"]'),
    ...flag(hasHost, `hosts = ["${hostOf(number)}"]`),
  ].join('\n');
}

/** Does what `git-receive-pack` does: stores the commit, runs the `update` hook, and moves the branch if that succeeds. */
async function push({ server, digest, onPacked }) {
  const { openRepository, repositoryOf, gitOptions } = server.product;
  const repository = repositoryOf(server.home, 'shop');
  if (!existsSync(repository)) await openRepository(server.home, 'shop');
  const git = (args: string[], input = '') =>
    execFileSync('git', args, { ...gitOptions(repository), input, encoding: 'utf8' }).trim();

  const branch = 'refs/heads/main';
  const old = server.pushed ?? '0'.repeat(40);
  const commit = git(
    ['fast-import', '--quiet'],
    `commit refs/incoming/${digest}\nmark :1\ncommitter Alice <alice@example.com> 1767225600 +0000\ndata 0\n` +
      `M 644 inline digest\ndata ${digest.length}\n${digest}\n\nget-mark :1\n`,
  );
  const result = await server.command(['git', 'deploy', 'shop', branch, old, commit], onPacked);
  if (result.exitCode === 0) git(['update-ref', branch, (server.pushed = commit)]);
  return result;
}

/** Each returns the arguments of `mesh`. `write` creates a file and returns its path. */
const LINES = {
  run: ({ number, hasHost, hasOnce }, { digest }) => [
    'run',
    'shop',
    digest,
    '--older',
    ...flag(hasHost, '--host', hostOf(number)),
    ...flag(hasOnce, '--env', `ONCE=${number}`),
  ],
  apply: (command, { digest, write }) => [
    'apply',
    write('apps.toml', projectText(command, digest)),
  ],
  rollback: () => ['rollback', 'shop'],
  stop: () => ['stop', 'shop'],
  rm: () => ['rm', 'shop'],
  'rm --data': () => ['rm', 'shop', '--data'],
  restart: () => ['restart', 'shop'],
  scale: ({ number }) => ['scale', 'shop', String(number)],
  'scale worker': ({ number }) => ['scale', 'shop', `worker=${number}`],
  'env set': ({ number }) => ['env', 'set', 'shop', `NAME_${number}=set`],
  'secret set': ({ number }, { write }) => [
    'secret',
    'set',
    'shop',
    'API_KEY',
    '--from-file',
    write('secret', String(number)),
  ],
  'db add': () => ['db', 'add', 'postgres', '--for', 'shop'],
  'data import': ({ number }, { write }) => [
    'data',
    'import',
    'shop',
    '--force',
    join(write('backup/content', String(number)), '..'),
  ],
};

/** Resolves to the exit code, the error and the output. `onPacked` is called when a push has been built. */
export function perform(server, command, hasVolume: boolean, onPacked) {
  const digest = command.kind && shopPackage(command, hasVolume);
  if (command.name === 'git push') return push({ server, digest, onPacked });

  const folder = server.world.folder.file(`operator-${command.number}`);
  function write(path: string, text: string): string {
    put(folder, { [path]: text });
    return join(folder, path);
  }
  return server.command(LINES[command.name](command, { digest, write }));
}

const among =
  (...names: string[]) =>
  ({ name }) =>
    names.includes(name);

export const isDeployment = among('run', 'apply', 'git push', 'rollback');
export const isRemoval = among('rm', 'rm --data');
export const isDecision = (command) =>
  isDeployment(command) || isRemoval(command) || command.name === 'stop';
export const stopsApp = among('stop', 'rm', 'rm --data', 'data import');
export const isAdjustment = (command) => !isDeployment(command) && !stopsApp(command);

export const nameOf = ({ name, number, kind = 'good', hasHost, hasOnce, hasApi }) =>
  [
    `${name} #${number}`,
    ...flag(kind !== 'good', kind),
    ...flag(hasHost, '+host'),
    ...flag(hasOnce, '+env'),
    ...flag(hasApi, '+api'),
  ].join(' ');
