/**
 * Stores a mesh certificate in a private directory (0700) with private files (0600). Each file is
 * replaced atomically, and a renewal keeps an instance's key, so a reader always finds a matching key
 * and certificate.
 *
 *     cert.pem      the leaf, then the intermediate
 *     key.pem       the leaf's P-384 key as PKCS #8, unique to this instance
 *     ca.pem        the mesh's root, the current manifest's CA, then any incoming or outgoing roots
 *     secret        the workload secret, 32 bytes; present only if the policy specifies one
 */
import { X509Certificate, createPrivateKey, generateKeyPair, type KeyObject } from 'node:crypto';
import {
  chmodSync,
  closeSync,
  existsSync,
  fchownSync,
  mkdirSync,
  openSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import {
  RENEWAL_MS_MIN,
  type CertificateInfo,
} from '../../../machines/workload/certificate-rules.ts';
import { readCertificate, verifyLeaf } from '../x509/certificate-profile.ts';

/** The contents of the directory, as PEM. */
export interface IdentityPem {
  readonly key: string;
  readonly certificates: string;
  readonly authorities: string;
}

/** The Coordinator's response. Certificates are DER. */
export interface IssuedIdentity {
  readonly chain: readonly Uint8Array[];
  readonly root: Uint8Array;
  readonly meshAuthority: Uint8Array;
  readonly otherRoots?: readonly Uint8Array[];
  readonly secret: Uint8Array | undefined;
}

const FILES = {
  certificate: 'cert.pem',
  key: 'key.pem',
  authorities: 'ca.pem',
  secret: 'secret',
};

const PEM_CERTIFICATE = /-----BEGIN CERTIFICATE-----[\s\S]+?-----END CERTIFICATE-----/g;
const makeKeyPair = promisify(generateKeyPair);

const dersOf = (pem: string): readonly Uint8Array[] =>
  (pem.match(PEM_CERTIFICATE) ?? []).map((one) => new X509Certificate(one).raw);
const pemOf = (ders: readonly Uint8Array[]): string =>
  ders.map((der) => new X509Certificate(der).toString()).join('');

/** Reads a file. Returns `undefined` if it is missing or accessible to other users. */
async function privateText(path: string): Promise<string | undefined> {
  try {
    const { mode } = await stat(path);
    return (mode & 0o077) === 0 ? await readFile(path, 'latin1') : undefined;
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}

/** Reads the three PEM files. Returns `undefined` if any is missing. */
async function readPem(folder: string): Promise<IdentityPem | undefined> {
  const [key, certificates, authorities] = await Promise.all(
    [FILES.key, FILES.certificate, FILES.authorities].map((name) =>
      privateText(join(folder, name)),
    ),
  );
  if (key === undefined || certificates === undefined || authorities === undefined)
    return undefined;
  return { key, certificates, authorities };
}

/**
 * Reads and verifies the identity in a directory. Returns null if it is incomplete, invalid or
 * expired.
 */
export async function readIdentity(
  folder: string,
  nowMs: number,
): Promise<{ readonly info: CertificateInfo; readonly pem: IdentityPem } | null> {
  const pem = await readPem(folder);
  if (pem === undefined) return null;
  try {
    const chain = dersOf(pem.certificates);
    const [leaf = Buffer.of()] = chain;
    const [root = Buffer.of(), , ...otherRoots] = dersOf(pem.authorities);
    const verified = verifyLeaf(chain, { certificate: root, kind: 'root' }, nowMs);
    const certificate = new X509Certificate(leaf);
    if (!certificate.checkPrivateKey(createPrivateKey(pem.key))) return null;
    // Use the file's time as the issue time, because `notBefore` is backdated to allow for clock
    // differences.
    const { mtimeMs } = await stat(join(folder, FILES.certificate));
    const issuedAtMs = Math.min(nowMs, Math.max(mtimeMs, certificate.validFromDate.getTime()));
    const { spiffeId, serialNumber, notAfterMs } = verified;
    const isRenewed = mtimeMs - (await stat(join(folder, FILES.key))).mtimeMs > RENEWAL_MS_MIN;
    const own = { spiffeId, serialNumber, notAfterMs, issuedAtMs: Math.floor(issuedAtMs) };
    const info = { ...own, ...issuersOf({ chain, root, otherRoots }), isRenewed };
    return { info, pem };
  } catch {
    // An invalid or expired certificate is simply replaced.
    return null;
  }
}

function issuersOf({
  chain,
  root,
  otherRoots = [],
}: Omit<IssuedIdentity, 'meshAuthority' | 'secret'>) {
  const roots = [root, ...otherRoots].map((der) => readCertificate(der, 'root'));
  const above = [
    ...chain.slice(1).map((der) => readCertificate(der, 'mesh')),
    ...roots.slice(0, 1),
  ];
  return {
    roots: roots.map(({ serialNumber }) => serialNumber.toLowerCase()),
    authorityNotAfterMs: Math.min(...above.map(({ validToDate }) => Number(validToDate))),
  };
}

/** Returns the key in the directory, or a new key that has not been saved yet. */
export async function keyIn(folder: string): Promise<{ key: KeyObject; isNew: boolean }> {
  const pem = await privateText(join(folder, FILES.key));
  if (pem !== undefined)
    try {
      return { key: createPrivateKey(pem), isNew: false };
    } catch {
      // An invalid key file is replaced.
    }
  return { key: await newKey(), isNew: true };
}

export const newKey = async (): Promise<KeyObject> =>
  (await makeKeyPair('ec', { namedCurve: 'P-384' })).privateKey;

/** Verifies an issued certificate for `key`. Throws MESH_ERR_CERTIFICATE_UNSOUND. */
export function checkIssued(
  issued: IssuedIdentity,
  key: KeyObject,
  nowMs: number,
): CertificateInfo {
  const { chain, root, meshAuthority } = issued;
  try {
    const leaf = verifyLeaf(chain, { certificate: root, kind: 'root' }, nowMs);
    verifyLeaf(chain.slice(0, 1), { certificate: meshAuthority, kind: 'mesh' }, nowMs);
    if (!new X509Certificate(chain[0] ?? Buffer.of()).checkPrivateKey(key))
      throw new TypeError('the certificate is for a different key');
    const { spiffeId, serialNumber, notAfterMs } = leaf;
    return { spiffeId, serialNumber, notAfterMs, issuedAtMs: nowMs, ...issuersOf(issued) };
  } catch (cause) {
    const found = errorMessage(cause);
    throw certificateError(
      'MESH_ERR_CERTIFICATE_UNSOUND',
      `The issued certificate failed verification: ${found}`,
      { cause },
    );
  }
}

export const identityPem = (issued: IssuedIdentity, key: KeyObject): IdentityPem => ({
  key: key.export({ type: 'pkcs8', format: 'pem' }),
  certificates: pemOf(issued.chain),
  authorities: pemOf([issued.root, issued.meshAuthority, ...(issued.otherRoots ?? [])]),
});

/**
 * Writes the files: the key first, and the certificate last because readers watch it. The writes
 * are synchronous, because thirty asynchronous steps would each queue behind the other work of a
 * busy mesh. Rejects with MESH_ERR_CERTIFICATE_IO, or with the signal's reason if nothing was
 * written yet.
 */
export async function writeIdentity(
  folder: string,
  issued: IssuedIdentity,
  { key, isNew }: { readonly key: KeyObject; readonly isNew: boolean },
  signal: AbortSignal,
): Promise<IdentityPem> {
  const pem = identityPem(issued, key);
  signal.throwIfAborted();
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    const user = userOf(folder);
    // The parent directory admits only the app's user. This directory stays owned by the runtime,
    // which writes to it.
    chmodSync(folder, user === null ? 0o700 : 0o755);
    const put = (name: string, content: string | Uint8Array): void =>
      replace(join(folder, name), content, user);
    if (isNew) put(FILES.key, pem.key);
    if (issued.secret !== undefined) put(FILES.secret, issued.secret);
    put(FILES.authorities, pem.authorities);
    put(FILES.certificate, pem.certificates);
    return pem;
  } catch (cause) {
    throw certificateError(
      'MESH_ERR_CERTIFICATE_IO',
      `Cannot write the certificate to ${folder}.`,
      {
        cause,
      },
    );
  }
}

/**
 * Returns the instance's dedicated user, if any. Its id is the group of the instance's directory.
 */
function userOf(folder: string): number | null {
  const { gid } = statSync(dirname(folder));
  return process.getuid?.() === 0 && gid !== 0 ? gid : null;
}

/**
 * Replaces a file atomically. There is no fsync, because a lost certificate can be requested again.
 */
function replace(path: string, content: string | Uint8Array, user: number | null): void {
  const temp = `${path}.new`;
  rmSync(temp, { force: true });
  const file = openSync(temp, 'wx', 0o600);
  try {
    writeFileSync(file, content);
    if (user !== null) fchownSync(file, user, user);
  } finally {
    closeSync(file);
  }
  renameSync(temp, path);
}

/**
 * Returns the environment variables that point to the files. The secret is included only if it
 * exists.
 */
export function environmentOf(folder: string): Readonly<Record<string, string>> {
  const exists = (name: string): boolean => existsSync(join(folder, name));
  if (!exists(FILES.certificate)) return {};
  return {
    MESH_CERT_FILE: join(folder, FILES.certificate),
    MESH_KEY_FILE: join(folder, FILES.key),
    MESH_CA_FILE: join(folder, FILES.authorities),
    ...(exists(FILES.secret) && { MESH_WORKLOAD_SECRET_FILE: join(folder, FILES.secret) }),
  };
}
