/** @module-tag slow */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import {
  createTlsIdentity,
  pemOf,
} from '../../../../runtime/coordinator/attested-tls/tls-identity.ts';
import { nodeKeyring } from '../../../../runtime/coordinator/keyring.ts';
import { createAuthorities } from '../../../../runtime/coordinator/x509/certificate-authority.ts';
import {
  certificatesIn,
  showCertificates,
} from '../../../../runtime/coordinator/x509/show-certificate.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { scratch } from '../../../support/scratch.ts';
import { needs } from '../../../support/needs.ts';

const authority = createAuthorities(systemClock).create(
  nodeKeyring.createSeed(),
  nodeKeyring.createMeshKey(),
);
const leaf = authority.issue({
  publicKey: createTlsIdentity(Date.now()).publicKey,
  commonName: 'hello',
  san: ['hello.mesh.local', '127.0.0.1'],
  spiffeId: 'spiffe://mesh.local/workload/hello',
});
const chain = [leaf.certificate, authority.intermediateCertificate, authority.rootCertificate];
const show = (text: string | Uint8Array, nowMs = Date.now()) =>
  showCertificates(certificatesIn(Buffer.from(text as string)), nowMs);

describe('showCertificates', () => {
  it('shows each certificate of a chain, and that the next certificate signed it', () => {
    const shown = show(chain.map(pemOf).join('some text between\n'));
    expect(shown.map(({ kind, isSignedByNext }) => [kind, isSignedByNext])).toEqual([
      ['leaf', true],
      ['mesh', true],
      ['root', true],
    ]);
    expect(shown[0]).toMatchObject({
      subject: 'CN=hello',
      names: [
        'DNS:hello.mesh.local',
        'IP Address:127.0.0.1',
        'URI:spiffe://mesh.local/workload/hello',
      ],
      spiffeId: 'spiffe://mesh.local/workload/hello',
      serialNumber: leaf.serialNumber,
      key: 'P-256',
      isAuthority: false,
      isValidNow: true,
    });
    expect(shown[1]).toMatchObject({ key: 'P-384', isAuthority: true, spiffeId: null });
  });

  it('flags a certificate that is expired or not signed by the next certificate', () => {
    const [first] = show(pemOf(leaf.certificate), leaf.notAfterMs + 1);
    expect(first).toMatchObject({ isValidNow: false, isSignedByNext: null });
    const shown = show([leaf.certificate, authority.rootCertificate].map(pemOf).join(''));
    expect(shown[0]?.isSignedByNext).toBe(false);
  });

  it('reads DER, and rejects input that is not a certificate', () => {
    expect(show(leaf.certificate)).toHaveLength(1);
    expect(() => show('-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----')).toThrow(
      expect.objectContaining({ code: expect.stringMatching(/^ERR_OSSL_/) }),
    );
    expect(() => show('')).toThrow(
      expect.objectContaining({ code: expect.stringMatching(/^ERR_OSSL_/) }),
    );
  });

  it('shows a certificate that openssl created', needs('openssl'), () => {
    using folder = scratch();
    const [key, cert] = [folder.file('key.pem'), folder.file('cert.pem')];
    const ask = `req -x509 -newkey rsa:2048 -nodes -subj /CN=foreign -keyout ${key} -out ${cert}`;
    execFileSync('openssl', ask.split(' '), { stdio: 'ignore' });
    const [shown] = show(readFileSync(cert));
    expect(shown).toMatchObject({
      subject: 'CN=foreign',
      key: 'rsa 2048',
      kind: null,
      spiffeId: null,
      isSignedByNext: true,
    });
  });
});
