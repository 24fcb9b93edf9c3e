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
  it('takes a chain in which each transition is of its manifest and of the one before', () => {
    expect(() => checkHistory(responseOf(['a', 'b', 'c']))).not.toThrow();
  });

  it.each([
    ['a manifest was replaced', (one) => one.manifests[0]?.fill(1)],
    ['two were swapped', (one) => (one.manifests = one.manifests.toReversed())],
    ['a transition is missing', (one) => one.transitionHashes.pop()],
    ['the first was cut off', (one) => [one.manifests.shift(), one.transitionHashes.shift()]],
    ['there is none', (one) => (one.manifests = one.transitionHashes = [])],
  ])('refuses a history of which %s', (_, tamper) => {
    const response = responseOf(['a', 'b', 'c']);
    tamper(response);
    expect(() => checkHistory(response)).toThrow(/different numbers|does not match/);
  });
});

describe('checkHistory, against what was kept earlier,', () => {
  const ids = responseOf(['a', 'b', 'c']).transitionHashes.map((id) =>
    Buffer.from(id).toString('hex'),
  );

  it('takes one that goes on from it, and refuses one that is older or another', () => {
    expect(() => checkHistory(responseOf(['a', 'b', 'c']), ids.slice(0, 2))).not.toThrow();
    expect(() => checkHistory(responseOf(['a', 'b']), ids)).toThrow(ids[2]);
    expect(() => checkHistory(responseOf(['a', 'x', 'c']), ids)).toThrow(ids[1]);
  });
});

describe('checkManifest', () => {
  it('takes the expected one in force, and says of another whether it was ever set', () => {
    const response = responseOf(['a', 'b']);
    expect(() => checkManifest(response, Buffer.from('b'))).not.toThrow();
    expect(() => checkManifest(response, Buffer.from('a'))).toThrow('generation 1');
    expect(() => checkManifest(response, Buffer.from('c'))).toThrow('never');
  });
});

describe('checkAuthority', () => {
  it('takes certificates of the profile that their own keys signed', () => {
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
  it('takes any root the first time, and the same key from then on', () => {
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

describe('checked', () => {
  it('makes a finding of what is thrown', async () => {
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
