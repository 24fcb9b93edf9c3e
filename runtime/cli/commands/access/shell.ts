/**
 * `mesh access shell NAME`: the forced command that sshd runs for a user's key, whatever the client
 * requested.
 */
import { accessError } from '../../../mesh/access/errors.ts';
import { readUser } from '../../../mesh/access/users.ts';
import { assertUnchanged, watchAccess } from '../../../mesh/access/revocation.ts';
import { formatPermissions, type User } from '../../../mesh/access/permissions.ts';
import { fingerprintOf } from '../../../mesh/access/ssh-keys.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { findApp } from '../../app-names.ts';
import type { Cli, Run } from '../../command.ts';
import { asUser } from '../../../mesh/access/current-user.ts';
import { exitCodeOf } from '../../exit-code.ts';
import { serveGit } from '../git/hook.ts';
import { Output } from '../../../library/commands/output/output.ts';
import { ALLOWED, authorizeRequest, splitShellWords } from './allowed-commands.ts';
import { assertIsolated, isLimitedDeployer, isolationOf } from './isolation.ts';

/** Column of the summaries in the help. */
const SUMMARY_COLUMN = 38;
/** These environment variables would redirect the command to another mesh or server. */
const REDIRECTING_VARIABLES = ['MESH_HOME', 'MESH_CONFIG', 'MESH_HOST'];

/** Runs the request in `SSH_ORIGINAL_COMMAND` without passing it through a shell. */
export const run: Run = async ({ args, options, home, cli }) => {
  const line = process.env['SSH_ORIGINAL_COMMAND'] ?? '';
  const words = splitShellWords(line);
  const json = options['json'] === true || words?.includes('--json') === true;
  const out = new Output({ json, progress: 'auto' });
  try {
    const { name, apps, may, hosts, since, keys } = await readUser(home, args['name'] ?? '');
    // The authorized_keys line may be stale, for example after a change on another server.
    if (!keys.some((key) => fingerprintOf(key) === args['key']))
      throw accessError('MESH_ERR_ACCESS_REFUSED', `This key no longer belongs to ${name}.`);
    const user: User = { name, apps, may, since, ...(hosts && { hosts }) };
    const request = authorizeRequest(user, words, cli, (command, app) =>
      findApp({ home, out }, command, app, user),
    );
    if (request.kind === 'help') {
      out.text(helpFor(user, cli));
      return;
    }
    if (isLimitedDeployer(user)) assertIsolated(user, await isolationOf(home));
    for (const variable of REDIRECTING_VARIABLES) delete process.env[variable];
    Object.assign(process.env, asUser(user));
    // Make sure that a digest is never mistaken for a file in the home directory.
    process.chdir('/');
    using _ = exitOnRevocation(home, user, out);
    if (request.kind === 'git') return await serveGit({ home, ...request });
    const { argv } = request;
    const end = argv.indexOf('--');
    const at = end === -1 ? argv.length : end;
    return await cli.run([...argv.slice(0, at), `--home=${home}`, ...argv.slice(at)]);
  } catch (error) {
    out.error(error);
    return exitCodeOf(error);
  }
};

function helpFor(user: User, { commands }: Cli): string {
  const rows = commands.flatMap(({ name, summary, isHidden }) => {
    const { needs, isForAll } = ALLOWED.get(name) ?? { needs: undefined };
    if (needs === undefined || isHidden || (needs === 'change' && user.may === 'look')) return [];
    const app = isForAll === true ? ' [APP]' : ' APP';
    return [
      `  mesh --host HOST ${name}${needs === null ? '' : app}`.padEnd(SUMMARY_COLUMN) + summary,
    ];
  });
  return `${user.name} may ${formatPermissions(user)}. Shell access is not available. Run these commands on your own computer:\n\n${rows.join('\n')}`;
}

/**
 * Exits when the user is removed or their key or permissions change, so that long sessions such as
 * `logs -f` and `git push` end too.
 */
function exitOnRevocation(home: string, user: User, out: Output): Disposable {
  const access = watchAccess(systemClock, () => assertUnchanged(home, user));
  const { signal } = access;
  signal.addEventListener('abort', () => {
    out.error(signal.reason);
    process.exit(exitCodeOf(signal.reason));
  });
  return access;
}
