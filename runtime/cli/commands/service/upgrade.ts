import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import { VERSION } from '../../../system/version.ts';
import type { MeshInfo } from '../../../workload/mesh-status.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { renewService } from '../../service/systemctl.ts';
import { upgradeOrder } from '../node/upgrade-order.ts';

/** Time allowed for the new runtime to open its databases and adopt the instances. */
const SERVING_MS = 90_000;
const POLL_MS = 50;

/** Replaces the running runtime with this version of the program. */
export const run: Run = async ({ home, out, options }) => {
  const client = connectControl(home);
  if (options['plan'] === true) {
    const order = upgradeOrder(await client.machines(), VERSION);
    out.data(order, (names) => names.join('\n'));
    out.note(
      order.length === 0
        ? `No server runs a version other than ${VERSION}.`
        : 'Run `mesh upgrade` on one server at a time, in this order.',
    );
    return;
  }
  const before = await client.info();
  const [node = process.execPath, script = ''] = process.argv;
  const program = [node, script] as const;
  const { pid } = await client.upgrade({ program }).catch((cause: unknown) => {
    if (codeOf(cause) !== 'MESH_ERR_CONTROL_UNKNOWN_ROUTE') throw cause;
    throw cliError(
      'MESH_ERR_CLI_UPGRADE',
      `The running mesh (version ${before.version}) is too old for \`mesh upgrade\`.`,
      {
        cause,
        hint: `Stop it with Ctrl-C or \`kill ${before.pid}\`. Then start the new version with \`mesh up --home ${shellWord(home)}\` and the same options as before.`,
      },
    );
  });
  const after = await nextInfo(() => client.info(), before);
  if (after.pid !== pid)
    throw cliError(
      'MESH_ERR_CLI_UPGRADE',
      `The new runtime (process ${pid}) failed to start serving. Process ${after.pid} keeps running.`,
    );
  out.data(after, ({ version }) =>
    version === before.version
      ? `Version ${version} is now running as process ${pid}.`
      : `Version ${version} is now running as process ${pid}, replacing ${before.version}.`,
  );
  if (!(await renewService(home, program)))
    out.note(
      'The systemd service still points to the previous program. To update it: sudo mesh upgrade',
    );
};

/** Waits for the mesh to restart, and returns its new info. */
async function nextInfo(info: () => Promise<MeshInfo>, before: MeshInfo): Promise<MeshInfo> {
  const deadline = performance.now() + SERVING_MS;
  while (performance.now() < deadline) {
    try {
      const found = await info();
      if (found.startedAt !== before.startedAt) return found;
    } catch (error) {
      // The control socket does not respond during the handover.
      if (codeOf(error)?.startsWith('MESH_ERR_CONTROL_') !== true) throw error;
    }
    await new Promise((resolve) => void setTimeout(resolve, POLL_MS));
  }
  throw cliError('MESH_ERR_CLI_UPGRADE', `No runtime responded within ${SERVING_MS / 1_000} s.`);
}
