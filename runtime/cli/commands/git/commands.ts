/** `mesh git create`, `ls` and `rm`, and the server side of a push. */
import { isIPv6 } from 'node:net';
import { hostname } from 'node:os';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';
import { table } from '../../../library/commands/output/table.ts';
import { removeBuildDirs } from '../../../deploy/git/build.ts';
import {
  appOfRepository,
  branchOf,
  removeRepository,
  repositoriesIn,
  repositoryOf,
} from '../../../deploy/git/repository.ts';
import { userName } from '../../../system/user-name.ts';
import { openWithHook, serveGit } from './hook.ts';

const SSH_PORT = '22';

/**
 * Returns this server's SSH address: the given one (from `mesh --host`, for example), or else that
 * of the current SSH session.
 */
function sshAddressOf(input: string | undefined): string {
  if (input !== undefined) {
    const server = input.replace(/^ssh:\/\//, '').replace(/\/$/, '');
    if (/^[^\s/-][^\s/]*$/.test(server)) return server;
    throw cliError('MESH_ERR_CLI_USAGE', `--machine must be USER@SERVER, not "${input}".`);
  }
  const { SUDO_USER, SSH_CONNECTION = '' } = process.env;
  const [, , address = hostname(), port = SSH_PORT] = SSH_CONNECTION.split(' ');
  const host = isIPv6(address) ? `[${address}]` : address;
  return `${SUDO_USER ?? userName()}@${host}${port === SSH_PORT ? '' : `:${port}`}`;
}

export const create: Run = async ({ args, options, home, out }) => {
  const app = args['app'] ?? '';
  const server = sshAddressOf(text(options['machine']));
  const repository = await openWithHook(home, app, {
    branch: text(options['branch']),
    build: text(options['build']),
    host: text(options['host']),
  });
  const branch = await branchOf(repository);
  const url = `ssh://${server}${encodeURI(repository)}`;
  // A non-root user must push through `mesh`, which may be the only command that sudo allows them
  // to run.
  const isSudo = process.env['SUDO_USER'] !== undefined && !server.startsWith('root@');
  const commands = [
    `git remote add mesh ${shellWord(url)}`,
    ...(isSudo ? [`git config remote.mesh.receivepack 'mesh git receive-pack'`] : []),
    `git push mesh ${shellWord(branch)}`,
  ];
  out.data({ app, branch, url, repository, commands }, ({ commands }) => commands.join('\n'));
  out.note(
    `The repository is ready, and each push to ${branch} deploys ${app}. Run the commands above in your clone.`,
  );
};

/** Replaces Git's own `git-receive-pack` for users who need sudo. */
export const receive: Run = ({ args, home }) => {
  const path = args['path'] ?? '';
  const app = appOfRepository(path);
  if (app !== undefined) return serveGit({ home, service: 'git-receive-pack', app });
  throw cliError('MESH_ERR_CLI_USAGE', `${path} is not an app repository.`);
};

export const ls: Run = async ({ home, out }) => {
  const rows = await Promise.all(
    repositoriesIn(home).map(async (app) => {
      const repository = repositoryOf(home, app);
      const branch = await branchOf(repository).catch((error: unknown) => {
        out.warn(`Could not read the repository of ${app}: ${errorMessage(error)}`);
        return null;
      });
      return { app, branch, repository };
    }),
  );
  if (rows.length === 0)
    out.note('There are no repositories. To create one, run: mesh git create APP');
  if (rows.length > 0 || out.json)
    out.data(rows, (rows) =>
      table(
        ['app', 'branch', 'repository'],
        rows.map(({ app, branch, repository }) => [app, branch ?? '-', repository]),
      ),
    );
};

export const rm: Run = async ({ args, home, out }) => {
  const app = args['app'] ?? '';
  removeRepository(home, app);
  removeBuildDirs(home, app);
  out.data({ app, removed: true }, () => app);
  out.note(
    `Removed the repository of ${app}. The app is not affected; to remove it, run \`mesh rm ${app}\`.`,
  );
};
