import { deployFolder } from '../../../deploy/deploy-folder.ts';
import { receivePush, type Checkout } from '../../../deploy/git/push.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { Invocation, Run } from '../../command.ts';
import { EXIT, type ExitCode } from '../../exit-code.ts';
import { eventPrinter } from '../../output/deploy-events.ts';
import { showDeployment } from '../../output/follow-deployment.ts';
import { withDeployContext } from '../../worker-pool.ts';
import { parseHostClaims } from '../app/run.ts';

/**
 * The `update` hook of a repository. If it fails, Git rejects the push, so the same commit can be
 * pushed again.
 */
export const deploy: Run = async (invocation) => {
  const [app = '', ref = '', old = '', commit = ''] = invocation.operands;
  const { home, out } = invocation;
  let exitCode: ExitCode = EXIT.ok;
  // Unlike the default handler, an exit stops the build and removes its files.
  process.once('SIGTERM', () => process.exit(EXIT.terminated));
  await receivePush(
    { home, app, ref, old, commit, onProgress: eventPrinter(out) },
    async (checkout) => {
      exitCode = await deployCheckout(invocation, app, checkout);
      return exitCode === EXIT.ok;
    },
  );
  return exitCode;
};

async function deployCheckout(
  invocation: Invocation,
  app: string,
  { folder, host, ...source }: Checkout,
): Promise<ExitCode> {
  const hosts = host === undefined ? undefined : await parseHostClaims(host);
  const request = { app, folder: '.', ...source, ...(hosts && { hosts }) };
  const control = connectControl(invocation.home);
  const before = process.cwd();
  // Use a relative path, so that messages show file paths as they appear in the repository.
  process.chdir(folder);
  try {
    return await withDeployContext(invocation, ({ pool }) =>
      showDeployment(invocation, control, (wait) =>
        deployFolder({ ...control, pool }, { ...request, ...wait }),
      ),
    );
  } finally {
    process.chdir(before);
  }
}
