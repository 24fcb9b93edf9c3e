/**
 * Support for an external etcd that the user has configured. The mesh then starts none of its own.
 */
import { randomUUID } from 'node:crypto';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { EtcdClient, EtcdError } from '../../system/etcd/etcd-client.ts';
import { readSavedText, trimmedLines } from '../../system/saved-text.ts';
import { serverError } from './errors.ts';
import { refuseOldEtcd } from './etcd-process.ts';
import type { GivenStore } from './server-identity.ts';

/** Like `GivenStore`, but `ca`, `cert`, `key` and `password` are file paths. */
export type StoreSettings = GivenStore;

const TRIAL_SECONDS = 30;
const TRIAL_WATCH_MS = 5_000;
const CHECK_SETTINGS = 'Check etcd, etcd_ca, etcd_cert and etcd_key in mesh.toml.';

/**
 * etcd error patterns, with their meaning and fix. The mesh talks to etcd's JSON gateway, which is
 * itself an etcd client.
 */
const REFUSALS: readonly (readonly [RegExp, string, string])[] = [
  [
    /database space exceeded/,
    'it is full',
    'Free up space: etcdctl compact REVISION, etcdctl defrag, etcdctl alarm disarm.',
  ],
  [
    /CommonName of client/,
    "its JSON gateway cannot authenticate users by a certificate's common name",
    'Give the mesh a certificate without a common name, and set etcd_user and etcd_password_file.',
  ],
  [
    /authentication failed|no password/,
    'it does not accept that user and password',
    'Check etcd_user and etcd_password_file in mesh.toml.',
  ],
  [
    /authentication is not enabled/,
    'authentication is not enabled on it',
    'Remove etcd_user and etcd_password_file from mesh.toml.',
  ],
  [
    /permission denied|user name is empty/,
    'it requires a user with write access to /mesh/',
    'Set etcd_user and etcd_password_file in mesh.toml, and grant access: etcdctl role grant-permission ROLE --prefix=true readwrite /mesh/',
  ],
];

function explainRefusal(error: unknown): readonly [meaning?: string, hint?: string] {
  const message = errorMessage(error);
  const refusal = REFUSALS.find(([pattern]) => pattern.test(message));
  if (refusal !== undefined) return [refusal[1], refusal[2]];

  const status = error instanceof EtcdError ? error.status : undefined;
  if (status === 404)
    return ['its JSON gateway is turned off', 'Start etcd with --enable-grpc-gateway=true.'];
  if (status === 503 && !message.includes('etcdserver:'))
    return [
      'its JSON gateway cannot connect to etcd itself, which happens with a server-only certificate',
      'Give etcd a certificate with the extended key usages serverAuth and clientAuth.',
    ];
  return [];
}

/** Reads the configured files. Throws MESH_ERR_MACHINE_STORE. */
export function readExternalEtcd({ urls, user, ...files }: StoreSettings): GivenStore {
  if ((user === undefined) !== (files.password === undefined))
    throw serverError(
      'MESH_ERR_MACHINE_STORE',
      'etcd_user and etcd_password_file must be set together.',
      {
        hint: 'Set both in mesh.toml, or neither.',
      },
    );
  const found: { ca?: string; cert?: string; key?: string; password?: string } = {};
  for (const name of ['ca', 'cert', 'key', 'password'] as const) {
    const file = files[name];
    if (file !== undefined) found[name] = read(file, name === 'password');
  }
  if (found.password !== undefined) found.password = found.password.replace(/(?<!\n)\n+$/, '');
  return { urls, ...found, ...(user !== undefined && { user }) };
}

/**
 * Reads the files and tests every kind of call that a mesh makes to etcd. Rejects with
 * MESH_ERR_MACHINE_STORE.
 */
export async function openExternalEtcd(settings: StoreSettings): Promise<GivenStore> {
  const store = readExternalEtcd(settings);
  const where = store.urls.join();
  const client = new EtcdClient({ urls: store.urls, tls: () => store });
  const refuse = (cause: unknown): never => {
    const message = errorMessage(cause);
    const [meaning, hint = CHECK_SETTINGS] = explainRefusal(cause);
    const problem = meaning === undefined ? message : `${meaning} (${message})`;
    throw serverError('MESH_ERR_MACHINE_STORE', `etcd at ${where}: ${problem}.`, { cause, hint });
  };
  refuseOldEtcd(where, await client.version().catch(refuse));
  await tryCalls(client).catch(refuse);
  return store;
}

async function tryCalls(client: EtcdClient): Promise<void> {
  const key = `/mesh/trial/${randomUUID()}`;
  const lease = await client.grant(TRIAL_SECONDS);
  const write = [{ key, value: '', lease }];
  const { revision } = await client.transact({ unchanged: { [key]: 0 }, write });
  await client.read(key);
  if (!(await client.keepAlive(lease))) throw new EtcdError('it did not renew a lease');
  for await (const changes of client.watch(key, revision, AbortSignal.timeout(TRIAL_WATCH_MS)))
    if (changes.length > 0) break;
  await client.revoke(lease);
}

function read(file: string, isValue: boolean): string {
  try {
    if (isValue) return readSavedText(file, { isValue });
    return trimmedLines(readSavedText(file, { isLenient: true })).join('\n');
  } catch (cause) {
    const problem = errorMessage(cause);
    throw serverError('MESH_ERR_MACHINE_STORE', `Reading ${file} failed: ${problem}.`, {
      cause,
      hint: 'Check etcd_ca, etcd_cert, etcd_key and etcd_password_file in mesh.toml.',
    });
  }
}
