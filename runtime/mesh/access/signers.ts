/**
 * Keys that sign packages on behalf of a user. They are trusted only as long as that user has
 * access.
 */
import type { TrustEntry } from '../../../machines/workload/spore-rules.ts';
import { homePaths } from '../../system/home.ts';
import { createTrustStore } from '../../workload/spore/trust.fs.ts';
import { keyId } from '../../workload/spore/signing.ts';
import { changeUsers, findUser, type UserRecord } from './users.ts';
import { mayChange, type User } from './permissions.ts';

/** How many characters of the key ID go into the trust entry's name. */
const ID_CHARS = 8;
/** Keeps the whole entry name within the 63-character limit for names. */
const USER_CHARS_MAX = 54;

/**
 * Trusts a raw Ed25519 key for one app, or for all apps, until the user is removed. Does nothing if
 * the key is already trusted. `assertAllowed` runs while the user list is locked.
 */
export async function trustSigner(
  home: string,
  user: string,
  publicKey: Uint8Array,
  app: string | null,
  assertAllowed?: (users: readonly UserRecord[]) => void,
): Promise<void> {
  const store = createTrustStore(homePaths(home).trust);
  const hex = Buffer.from(publicKey).toString('hex');
  const isKnown = (one: TrustEntry): boolean =>
    one.publicKey === hex && (one.app === undefined || one.app === app);
  if ((await store.list()).some(isKnown)) return;
  // The name is deterministic, and unique to this user and key.
  const name = `${user.slice(0, USER_CHARS_MAX)}-${keyId(publicKey).slice(0, ID_CHARS)}`;
  await changeUsers(
    home,
    (users) => {
      assertAllowed?.(users);
      const { signers } = findUser(users, user);
      if (signers.includes(name)) return users;
      return users.map((one) =>
        one.name === user ? { ...one, signers: [...signers, name] } : one,
      );
    },
    async () => {
      await store.add(publicKey, { name, ...(app !== null && { app }) });
    },
  );
}

/**
 * Revokes the signing keys for apps that the user may no longer deploy, and returns the removed
 * entries. A null user revokes all.
 */
export async function distrustSigners(
  home: string,
  signers: readonly string[],
  user: User | null,
): Promise<readonly TrustEntry[]> {
  const store = createTrustStore(homePaths(home).trust);
  const isKept = ({ app }: TrustEntry): boolean =>
    user !== null &&
    (app === undefined ? user.apps === null && user.may === 'deploy' : mayChange(user, app));
  const removed: TrustEntry[] = [];
  for (const name of signers) {
    const entries = (await store.list()).filter((entry) => entry.name === name);
    const lost = entries.filter((entry) => !isKept(entry));
    if (lost.length === 0) continue;
    await store.remove(name);
    for (const { publicKey, app } of entries.filter(isKept))
      await store.add(Buffer.from(publicKey, 'hex'), { name, ...(app !== undefined && { app }) });
    removed.push(...lost);
  }
  return removed;
}
