/** @module-tag slow */
import { X509Certificate, createPublicKey } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { Worker } from 'node:worker_threads';
import { describe, expect, it } from 'vitest';
import {
  checkIssued,
  environmentOf,
  keyIn,
  readIdentity,
  writeIdentity,
} from '../../../../runtime/coordinator/client/identity-files.ts';
import { createMeshAuthority, newKey } from '../../../support/certificates/authority.ts';
import { scratch } from '../../../support/scratch.ts';

const HOUR_MS = 3_600_000;
const mesh = createMeshAuthority({ leafLifetimeMs: HOUR_MS });
const going = new AbortController().signal;
const mode = (path: string): number => statSync(path).mode & 0o777;

/** A folder with a certificate in it. */
async function written(secret?: Uint8Array) {
  const root = scratch();
  const folder = root.file('identity');
  const identity = mesh.issue('workload/hello');
  const issued = { ...identity.issued, secret };
  const pem = await writeIdentity(folder, issued, { key: identity.key, isNew: true }, going);
  const file = (name: string): string => `${folder}/${name}`;
  return { ...identity, folder, file, pem, [Symbol.dispose]: () => root[Symbol.dispose]() };
}

/** Reads a file until it has seen ten different texts. */
const READER = `
  const { parentPort, workerData } = require('node:worker_threads');
  const seen = new Set();
  while (seen.size < 10) seen.add(require('node:fs').readFileSync(workerData, 'latin1'));
  parentPort.postMessage([...seen]);
`;

describe('writeIdentity', () => {
  it('creates a 0700 directory that contains only the 0600 identity files', async () => {
    using at = await written(Buffer.alloc(32, 7));
    expect(mode(at.folder)).toBe(0o700);
    const names = readdirSync(at.folder).toSorted();
    expect(names).toEqual(['ca.pem', 'cert.pem', 'key.pem', 'secret']);
    for (const name of names) expect(mode(at.file(name))).toBe(0o600);
    expect(readFileSync(at.file('secret'))).toEqual(Buffer.alloc(32, 7));
  });

  it('renews the certificate in place, and keeps the key', async () => {
    using at = await written();
    const before = readFileSync(at.file('key.pem'), 'utf8');
    const own = await keyIn(at.folder);
    expect(own.isNew).toBe(false);
    const { issued } = mesh.issue('workload/hello', own.key);
    await writeIdentity(at.folder, issued, own, going);
    expect(readFileSync(at.file('key.pem'), 'utf8')).toBe(before);
    expect(readFileSync(at.file('cert.pem'), 'utf8')).not.toBe(at.pem.certificates);
    const found = await readIdentity(at.folder, Date.now());
    expect(found?.info.serialNumber).toMatch(/^[0-9a-f]{32}$/);
  });

  it('never exposes a certificate that does not match the key to a concurrent reader', async () => {
    using at = await written();
    const own = await keyIn(at.folder);
    // In a thread of its own, as all is written in one turn of this one.
    const reader = new Worker(READER, { eval: true, workerData: `${at.folder}/cert.pem` });
    let seen: string[] | undefined;
    reader.once('message', (texts) => (seen = texts));
    await once(reader, 'online');
    for (;;) {
      if (seen !== undefined) break;
      await writeIdentity(at.folder, mesh.issue('workload/hello', own.key).issued, own, going);
      await new Promise(setImmediate);
    }
    for (const text of seen) expect(new X509Certificate(text).checkPrivateKey(own.key)).toBe(true);
  });

  it('writes nothing after it is aborted', async () => {
    using root = scratch();
    const { issued, key } = mesh.issue('workload/hello');
    const folder = root.file('identity');
    const given = AbortSignal.abort(new Error('Given up.'));
    await expect(writeIdentity(folder, issued, { key, isNew: true }, given)).rejects.toThrow('up.');
    expect(readdirSync(root.path)).toEqual([]);
  });

  it('fails with MESH_ERR_CERTIFICATE_IO if it cannot write', async () => {
    using root = scratch();
    const { issued, key } = mesh.issue('workload/hello');
    writeFileSync(root.file('identity'), 'a file');
    const own = { key, isNew: true };
    await expect(writeIdentity(root.file('identity'), issued, own, going)).rejects.toMatchObject({
      code: 'MESH_ERR_CERTIFICATE_IO',
      retryable: true,
    });
  });
});

describe('readIdentity', () => {
  it('returns the stored identity and its issue time', async () => {
    using at = await written();
    const { info } = (await readIdentity(at.folder, Date.now())) ?? {};
    expect(info).toMatchObject({ spiffeId: at.spiffeId });
    expect(Math.abs((info?.issuedAtMs ?? 0) - Date.now())).toBeLessThan(30_000);
    expect((info?.notAfterMs ?? 0) - (info?.issuedAtMs ?? 0)).toBeGreaterThan(HOUR_MS - 30_000);
  });

  it.each<[string, (at: Awaited<ReturnType<typeof written>>) => void]>([
    ['no key', (at) => writeFileSync(at.file('key.pem'), 'no key')],
    ['the key of another', (at) => writeFileSync(at.file('key.pem'), mesh.issue('edge/e').pem.key)],
    ['a key that others may read', (at) => chmodSync(at.file('key.pem'), 0o640)],
    [
      'half a certificate',
      (at) => writeFileSync(at.file('cert.pem'), at.pem.certificates.slice(9)),
    ],
    [
      'the authorities of another mesh',
      (at) =>
        writeFileSync(at.file('ca.pem'), createMeshAuthority().issue('edge/e').pem.authorities),
    ],
  ])('returns null for %s', async (_, spoil) => {
    using at = await written();
    expect(await readIdentity(at.folder, Date.now())).not.toBeNull();
    spoil(at);
    expect(await readIdentity(at.folder, Date.now())).toBeNull();
  });

  it('returns null for an expired certificate', async () => {
    using at = await written();
    expect(await readIdentity(at.folder, Date.now() + 2 * HOUR_MS)).toBeNull();
  });

  it('returns null for a missing directory', async () => {
    using root = scratch();
    expect(await readIdentity(root.file('none'), Date.now())).toBeNull();
    expect(environmentOf(root.file('none'))).toEqual({});
  });
});

describe('keyIn', () => {
  it('replaces a key file that is invalid or readable by other users', async () => {
    using at = await written();
    const spki = createPublicKey(at.key).export({ type: 'spki', format: 'der' });
    chmodSync(at.file('key.pem'), 0o644);
    const { key, isNew } = await keyIn(at.folder);
    expect(isNew).toBe(true);
    expect(createPublicKey(key).export({ type: 'spki', format: 'der' })).not.toEqual(spki);
    writeFileSync(at.file('key.pem'), 'no key');
    chmodSync(at.file('key.pem'), 0o600);
    expect(await keyIn(at.folder)).toMatchObject({ isNew: true });
  });
});

describe('checkIssued', () => {
  const unsound = expect.objectContaining({ code: 'MESH_ERR_CERTIFICATE_UNSOUND' });

  it('accepts a certificate that chains to its root CA and its mesh CA', () => {
    const { issued, key, spiffeId } = mesh.issue('workload/hello');
    expect(checkIssued(issued, key, Date.now())).toMatchObject({ spiffeId });
  });

  it('rejects a certificate that is for another key, from another mesh or expired', () => {
    const { issued, key } = mesh.issue('workload/hello');
    const other = createMeshAuthority().issue('workload/hello', key).issued;
    expect(() => checkIssued(issued, newKey(), Date.now())).toThrow(unsound);
    expect(() => checkIssued({ ...issued, root: other.root }, key, Date.now())).toThrow(unsound);
    expect(() =>
      checkIssued({ ...issued, meshAuthority: other.meshAuthority }, key, Date.now()),
    ).toThrow(unsound);
    expect(() => checkIssued({ ...issued, chain: [] }, key, Date.now())).toThrow(unsound);
    expect(() => checkIssued(issued, key, Date.now() + 2 * HOUR_MS)).toThrow(unsound);
  });
});

describe('environmentOf', () => {
  it('sets a variable for each file, and for the workload secret only if it exists', async () => {
    using bare = await written();
    expect(environmentOf(bare.folder)).toEqual({
      MESH_CERT_FILE: bare.file('cert.pem'),
      MESH_KEY_FILE: bare.file('key.pem'),
      MESH_CA_FILE: bare.file('ca.pem'),
    });
    using secret = await written(Buffer.alloc(32));
    expect(environmentOf(secret.folder)).toHaveProperty('MESH_WORKLOAD_SECRET_FILE');
  });
});
