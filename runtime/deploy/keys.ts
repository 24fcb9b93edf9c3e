/** Signing keys and the trust store, for the CLI and for scripts. Documented in `runtime/spore-calls.ts`. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { isName } from '../../machines/kernel/ids.ts';
import { sporeError } from '../../machines/workload/spore-errors.ts';
import type { TrustEntry } from '../../machines/workload/spore-rules.ts';
import { ensureHome, homePaths } from '../system/home.ts';
import * as keyFiles from '../workload/spore/keys.fs.ts';
import { createTrustStore } from '../workload/spore/trust.fs.ts';
import type { HomeOptions } from './deploy-context.ts';
import { isDigestOrPrefix, expandDigest } from './digests.ts';
import { scriptCall } from './script-call.ts';

export interface GenerateKeyOptions {
  /** The base name of both files: lower-case letters, digits and inner hyphens. */
  readonly name: string;
  /** The folder for the files, created if it is missing. Default: the working directory. */
  readonly folder?: string | undefined;
  /** Returns the key of this name if it exists, so that a script can run again. Default: false. */
  readonly reuse?: boolean | undefined;
}

/** The files of a key pair that signs spores. */
export interface SigningKey {
  readonly name: string;
  /** The SHA-256 of the public key, in lower-case hex. */
  readonly id: string;
  readonly keyPath: string;
  readonly publicKeyPath: string;
}

export const generateKey = (options: GenerateKeyOptions): Promise<SigningKey> =>
  scriptCall('generateKey', options, ['name'], async () => {
    const { name, folder = '.' } = options;
    await mkdir(folder, { recursive: true, mode: 0o700 });
    const create = options.reuse === true ? reuseKey : keyFiles.generateKey;
    const { id, keyPath, publicKeyPath } = await create(name, folder);
    return { name, id, keyPath, publicKeyPath };
  });

async function reuseKey(name: string, folder: string): Promise<Omit<SigningKey, 'name'>> {
  if (!isName(name)) return keyFiles.generateKey(name, folder);
  const { id, publicKey } = await keyFiles.ensureKey(name, folder);
  const keyPath = join(folder, `${name}.key`);
  const publicKeyPath = join(folder, `${name}.pub`);
  // The process that created the private key may have been killed before it wrote the public one.
  await keyFiles.generateIfMissing(publicKeyPath, () =>
    keyFiles.writePublicKey(publicKeyPath, publicKey),
  );
  if (keyFiles.readPublicKey(publicKeyPath).id === id) return { id, keyPath, publicKeyPath };
  throw sporeError(
    'MESH_ERR_KEY_MALFORMED',
    `${publicKeyPath} is not the public key of ${keyPath}.`,
    {
      hint: 'Move the public key away. The next call writes the right one.',
    },
  );
}

export interface TrustKeyOptions extends HomeOptions {
  /** The path of a `NAME.pub` file. The key is listed under that name. */
  readonly publicKey: string;
  /** The only app that the key may sign. Default: all apps. */
  readonly app?: string | undefined;
}

export const trustKey = (options: TrustKeyOptions): Promise<TrustEntry> =>
  scriptCall('trustKey', options, ['home', 'publicKey'], () => {
    const { home, app } = options;
    const { name, publicKey } = keyFiles.readPublicKey(options.publicKey);
    const store = createTrustStore(ensureHome(home).trust);
    return store.add(publicKey, { name, ...(app !== undefined && { app }) });
  });

export const listTrustedKeys = (options: HomeOptions): Promise<readonly TrustEntry[]> =>
  scriptCall('listTrustedKeys', options, ['home'], () =>
    createTrustStore(homePaths(options.home).trust).list(),
  );

export interface UntrustKeyOptions extends HomeOptions {
  /** The key's name, its id, or the first digits of its id. */
  readonly key: string;
}

export const untrustKey = (options: UntrustKeyOptions): Promise<readonly TrustEntry[]> =>
  scriptCall('untrustKey', options, ['home', 'key'], async () => {
    const store = createTrustStore(homePaths(options.home).trust);
    return store.remove(await nameOrIdOf(options.key, await store.list()));
  });

/** Expands an abbreviated key id, unless a key has that name. */
export async function nameOrIdOf(given: string, entries: readonly TrustEntry[]): Promise<string> {
  const isName = entries.some(({ name }) => name === given);
  if (isName || !isDigestOrPrefix(given)) return given;
  const ids = [...new Set(entries.map(({ id }) => id))];
  return (await expandDigest(given, ids)) ?? given;
}
