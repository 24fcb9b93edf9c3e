import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { coordinatorError } from '../../../machines/coordinator/errors.ts';
import { encodeTransition } from '../../../machines/coordinator/transition.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import { checkRoot } from '../../../runtime/deploy/coordinator/owner-files.ts';
import {
  checkAuthority,
  checkHistory,
  checkManifest,
  runCheck,
} from '../../../runtime/deploy/coordinator/verify.ts';
import {
  createTlsIdentity,
  pemOf,
} from '../../../runtime/coordinator/attested-tls/tls-identity.ts';
import { nodeKeyring } from '../../../runtime/coordinator/keyring.ts';
import { GetManifestsResponseSchema } from '../../../runtime/coordinator/rpc/generated/user-api.ts';
import { createAuthorities } from '../../../runtime/coordinator/x509/certificate-authority.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { scratch } from '../../support/scratch.ts';
import { codeThrownBy } from '../../support/thrown-code.ts';

const sha256 = (bytes: Uint8Array): Digest =>
  createHash('sha256').update(bytes).digest('hex') as Digest;
const authorityOf = () =>
  createAuthorities(systemClock).create(nodeKeyring.createSeed(), nodeKeyring.createMeshKey());

/** What a Coordinator with these manifests answers. */
function responseOf(texts: readonly string[], authority = authorityOf()) {
  const manifests = texts.map((text) => new Uint8Array(Buffer.from(text)));
  let previous: Digest | null = null;
  const transitionHashes = manifests.map((manifest) => {
    previous = sha256(encodeTransition({ manifest: sha256(manifest), previous }));
    return new Uint8Array(Buffer.from(previous, 'hex'));
  });
  return create(GetManifestsResponseSchema, {
    manifests,
    transitionHashes,
    rootCaCert: new Uint8Array(authority.rootCertificate),
    meshCaCert: new Uint8Array(authority.meshCertificate),
  });
}

describe('checkHistory', () => {
  it('accepts a chain in which each transition hashes its manifest and its predecessor', () => {
    expect(() => checkHistory(responseOf(['a', 'b', 'c']))).not.toThrow();
  });

  it.each([
    ['a manifest was replaced', (one) => one.manifests[0]?.fill(1)],
    ['two manifests were swapped', (one) => (one.manifests = one.manifests.toReversed())],
    ['a transition is missing', (one) => one.transitionHashes.pop()],
    ['the first entry was removed', (one) => [one.manifests.shift(), one.transitionHashes.shift()]],
    ['there are no entries', (one) => (one.manifests = one.transitionHashes = [])],
  ])('refuses a history in which %s', (_, tamper) => {
    const response = responseOf(['a', 'b', 'c']);
    tamper(response);
    expect(() => checkHistory(response)).toThrow(/different numbers|does not match/);
  });
});

describe('checkHistory with a saved history', () => {
  const ids = responseOf(['a', 'b', 'c']).transitionHashes.map((id) =>
    Buffer.from(id).toString('hex'),
  );

  it('accepts an extension, and refuses an older or diverging history', () => {
    expect(() => checkHistory(responseOf(['a', 'b', 'c']), ids.slice(0, 2))).not.toThrow();
    expect(() => checkHistory(responseOf(['a', 'b']), ids)).toThrow(ids[2]);
    expect(() => checkHistory(responseOf(['a', 'x', 'c']), ids)).toThrow(ids[1]);
  });
});

describe('checkManifest', () => {
  it('accepts the active manifest, and reports whether a different one was ever active', () => {
    const response = responseOf(['a', 'b']);
    expect(() => checkManifest(response, Buffer.from('b'))).not.toThrow();
    expect(() => checkManifest(response, Buffer.from('a'))).toThrow('generation 1');
    expect(() => checkManifest(response, Buffer.from('c'))).toThrow('never');
  });
});

describe('checkAuthority', () => {
  it('accepts only self-signed CA certificates that match the profile', () => {
    const response = responseOf(['a']);
    expect(() => checkAuthority(response)).not.toThrow();
    const other = { ...response, rootCaCert: response.meshCaCert };
    expect(codeThrownBy(() => checkAuthority(other))).toBe(
      'MESH_ERR_COORDINATOR_CERTIFICATE_REFUSED',
    );
    const issued = new Uint8Array(authorityOf().intermediateCertificate);
    expect(() => checkAuthority({ ...response, meshCaCert: issued })).toThrow('its own key');
  });
});

describe('checkRoot', () => {
  it('accepts any root on first use, and only the same key afterwards', () => {
    using folder = scratch();
    const authority = authorityOf();
    const path = folder.file('root-ca.pem');
    expect(() => checkRoot(responseOf(['a'], authority), path)).not.toThrow();
    writeFileSync(path, pemOf(authority.rootCertificate));
    expect(() => checkRoot(responseOf(['a', 'b'], authority), path)).not.toThrow();
    expect(() => checkRoot(responseOf(['a']), path)).toThrow('key differs');
    writeFileSync(path, createTlsIdentity(Date.now()).certificates);
    expect(() => checkRoot(responseOf(['a'], authority), path)).toThrow('key differs');
  });
});

describe('runCheck', () => {
  it('turns a thrown error into a failed check', async () => {
    expect(await runCheck('root', () => undefined)).toEqual({ name: 'root', ok: true });
    const error = coordinatorError('MESH_ERR_COORDINATOR_NOT_AUTHORISED', 'It has no policy.');
    expect(await runCheck('evidence', () => Promise.reject(error))).toEqual({
      name: 'evidence',
      ok: false,
      message: 'It has no policy.',
      code: 'MESH_ERR_COORDINATOR_NOT_AUTHORISED',
    });
  });
});
