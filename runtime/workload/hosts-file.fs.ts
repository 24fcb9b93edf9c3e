/**
 * Writes the /etc/hosts that apps see: the server's entries, plus NAME.localhost for each app,
 * which glibc does not resolve by itself.
 */
import { existsSync, mkdirSync, readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeAtomically } from '../system/durable.ts';
import { canMountFor } from './data/mount.ts';

export const SYSTEM_HOSTS = '/etc/hosts';

/** `instances` is the folder that contains all instances. */
const hostsFileIn = (instances: string): string => join(instances, 'hosts');

/**
 * Returns the `hosts` sandbox option for an app running as `user`, or nothing if the app cannot
 * have its own mounts.
 */
export const hostsFor = async (
  instances: string,
  user: number | null,
): Promise<{ hosts?: string }> =>
  (await canMountFor(user)) ? { hosts: hostsFileIn(instances) } : {};

/** An existing file is updated in place, because running apps have it bind-mounted. */
export async function writeHosts(instances: string, names: readonly string[]): Promise<void> {
  const path = hostsFileIn(instances);
  const exists = existsSync(path);
  if (!existsSync(SYSTEM_HOSTS)) return;
  const lines = names.map((name) => `127.0.0.1 ${name}.localhost\n`).join('');
  const bytes = Buffer.from(`${readFileSync(SYSTEM_HOSTS, 'latin1')}\n${lines}`, 'latin1');
  if (!exists) {
    mkdirSync(instances, { recursive: true, mode: 0o711 });
    await writeAtomically(path, async (file) => {
      await file.writeFile(bytes);
      // Override the umask: an app that cannot read this file cannot even resolve localhost.
      await file.chmod(0o644);
    });
  } else if (!readFileSync(path).equals(bytes)) {
    writeFileSync(path, bytes, { flag: 'r+' });
    truncateSync(path, bytes.length);
  }
}
