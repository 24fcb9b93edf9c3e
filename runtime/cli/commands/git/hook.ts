/**
 * Connects an app's Git repository to the CLI, through its hook and through the streams of an SSH
 * session.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import {
  gitProgram,
  killGroup,
  openRepository,
  PACK_BYTES_MAX,
  repositoriesIn,
} from '../../../deploy/git/repository.ts';
import { assertDiskSpace, availableBytes } from '../../../deploy/push-limits.ts';
import { cliError } from '../../errors.ts';
import type { ExitCode } from '../../exit-code.ts';
import { quoted } from '../../../library/commands/output/format.ts';

/** Like `openRepository`, but also installs the hook that deploys each push. */
export const openWithHook: typeof openRepository = async (home, app, options) => {
  const repository = await openRepository(home, app, options);
  writeHook(repository, home, app);
  return repository;
};

/**
 * Git runs this hook before it updates each branch or tag, and rejects the update if the hook
 * fails.
 */
function writeHook(repository: string, home: string, app: string): void {
  const [node, script] = [process.execPath, process.argv[1] ?? ''].map(quoted);
  const apps = process.env['MESH_APPS_DIR'];
  const args = `--home ${quoted(home)} git deploy ${app} "$@"`;
  mkdirSync(join(repository, 'hooks'), { recursive: true });
  writeFileSync(
    join(repository, 'hooks/update'),
    `#!/bin/sh
# Written by \`mesh git create\`: deploys what is pushed to the branch that HEAD names.
${apps ? `export MESH_APPS_DIR=${quoted(apps)}\n` : ''}[ -x ${node} ] && [ -e ${script} ] && exec ${node} ${script} ${args}
exec mesh ${args}
`,
    { mode: 0o700 },
  );
}

export interface GitRequest {
  readonly home: string;
  readonly service: 'git-receive-pack' | 'git-upload-pack';
  readonly app: string;
}

/**
 * Serves `git push`, `git fetch` and `git clone` over this process's stdio, for a user without a
 * shell. The caller must check permissions. The first push creates the repository. Throws
 * MESH_ERR_CLI_USAGE.
 */
export async function serveGit({ home, service, app }: GitRequest): Promise<ExitCode> {
  if (service === 'git-upload-pack' && !repositoriesIn(home).includes(app))
    throw cliError('MESH_ERR_CLI_USAGE', `Nothing has been pushed to ${app} yet.`, {
      hint: 'The first `git push` creates the repository.',
    });
  const repository = await openWithHook(home, app);
  if (service === 'git-receive-pack') assertDiskSpace('A push', 1, repository);
  const limit = `receive.maxInputSize=${Math.max(1, Math.min(PACK_BYTES_MAX, availableBytes(repository)))}`;
  const child = spawn(gitProgram(), ['-c', limit, service.replace('git-', ''), repository], {
    stdio: 'inherit',
    detached: true,
  });
  // This process exits when the user's access is revoked. Git and its hook must not outlive it.
  const end = (): void => void (child.pid !== undefined && killGroup(child.pid, 'SIGTERM'));
  process.once('exit', end);
  child.once('exit', () => process.off('exit', end));
  const [status, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals | null];
  return (status ?? 128 + constants.signals[signal ?? 'SIGKILL']) as ExitCode;
}
