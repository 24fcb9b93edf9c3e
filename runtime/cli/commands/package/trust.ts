import { attemptAll } from '../../../../machines/kernel/attempt-all.ts';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { isTrustedBy, type TrustEntry } from '../../../../machines/workload/spore-rules.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { MeshControl } from '../../../mesh/control/mesh-control.ts';
import { listTrustedKeys, nameOrIdOf, trustKey, untrustKey } from '../../../deploy/keys.ts';
import type { Run } from '../../command.ts';
import { text } from '../../../library/commands/option-values.ts';
import { table } from '../../../library/commands/output/table.ts';
import { replicateAccess } from '../access/replicate.ts';

export const add: Run = async (invocation) => {
  const { args, options, home, out } = invocation;
  const app = text(options['app']);
  const entry = await trustKey({ home, publicKey: args['file'] ?? '', app });
  await replicateAccess(invocation);
  out.data(entry, () => entry.id);
  out.note(`${entry.name} is trusted for ${app ?? 'all apps'}.`);
};

export const ls: Run = async ({ home, out }) => {
  const entries = await listTrustedKeys({ home });
  if (entries.length === 0) out.note('There are no trusted keys. Add one: mesh trust add NAME.pub');
  if (entries.length === 0 && !out.json) return;
  out.data(entries, (entries) =>
    table(
      ['name', 'app', 'id'],
      entries.map(({ name, app, id }) => [name, app ?? '(all)', id]),
    ),
  );
};

/**
 * Removes a key and lists the running apps that it signed. They keep running until someone stops
 * them.
 */
export const rm: Run = async (invocation) => {
  const { args, options, home, out } = invocation;
  const name = await nameOrIdOf(args['name'] ?? '', await listTrustedKeys({ home }));
  const removed = await untrustKey({ home, key: name });
  await replicateAccess(invocation);
  const control = connectControl(home);
  const apps = await appsSignedBy(removed, await listTrustedKeys({ home }), control);
  if (options['stop'] === true) await attemptAll(apps, (app) => control.stopApp(app));
  const isStopped = options['stop'] === true;
  out.data(
    removed.map((entry) => ({ ...entry, apps, isStopped })),
    () =>
      [
        ...removed.map(({ id }) => id),
        ...apps.map(
          (app) => `${app}: ${isStopped ? 'stopped' : 'still running, signed by this key'}`,
        ),
      ].join('\n'),
  );
  out.note(`Removed the trusted key ${name}.`);
  if (apps.length > 0 && !isStopped)
    out.note(
      'These apps keep running, but cannot restart once they exit. To stop them now:\n' +
        apps.map((app) => `  mesh stop ${app}`).join('\n'),
    );
};

/**
 * Returns the running apps that were signed by a removed key and that no remaining entry trusts it
 * for.
 */
export async function appsSignedBy(
  removed: readonly TrustEntry[],
  left: readonly TrustEntry[],
  control: MeshControl,
): Promise<readonly string[]> {
  const keys = new Map(removed.map(({ id, publicKey }) => [id, publicKey]));
  try {
    const running = new Set((await control.ps()).map(({ app }) => app));
    return (await control.apps())
      .filter(({ app, signedBy }) => {
        const key = keys.get(signedBy ?? '');
        return key !== undefined && running.has(app) && !isTrustedBy(left, key, app);
      })
      .map(({ app }) => app);
  } catch (error) {
    if (codeOf(error) === 'MESH_ERR_CONTROL_UNREACHABLE') return [];
    throw error;
  }
}
