import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { Duplex } from 'node:stream';
import { createSecureContext, type TLSSocket } from 'node:tls';
import { describe, expect, it } from 'vitest';
import { addressList } from '../../../../runtime/edge/origin.ts';
import { openHttps } from '../../../../runtime/edge/tls/https.ts';
import { systemRandom } from '../../../../runtime/system/random.system.ts';
import {
  checkCertificateFiles,
  useCertificateFiles,
} from '../../../../runtime/edge/tls/certificate-files.ts';
import { Certificates } from '../../../../runtime/edge/tls/certificates.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';
import { theAuthority, type Issued } from '../edge-certificates.ts';
import { RawClient, codeIn, getAt, statusesOf } from '../edge-world.ts';
import { checked, startPublic } from '../public-edge.ts';
import { errorWith } from '../../../support/thrown-code.ts';

async function responseTo(socket: TLSSocket, request: string): Promise<string> {
  let received = '';
  socket.on('data', (chunk: Buffer) => {
    received += chunk.toString('latin1');
  });
  socket.write(request);
  await once(socket, 'close');
  return received;
}

describe('a public address of the edge', needs('openssl'), () => {
  it("serves TLS with the requested host's certificate", async () => {
    await using world = await startPublic({ hstsSeconds: 60 });
    const socket = await world.secure('a.test');
    expect(socket.getProtocol()).toBe('TLSv1.3');
    const reply = await responseTo(socket, getAt('a.test'));
    expect(reply).toMatch(/\r\n\r\nhttps \/x$/);
    expect(reply).toContain('Strict-Transport-Security: max-age=60\r\n');
    const other = await world.secure('z.b.test');
    expect(other.getPeerCertificate().subjectaltname).toBe('DNS:*.b.test');
    other.destroy();
  });

  it('presents its only certificate for any name, and negotiates ALPN after a HelloRetryRequest', async () => {
    await using world = await startPublic();
    world.certificates.drop('b');
    // The key that the client sends at first is of a group that the edge does not take.
    const options = { ecdhCurve: 'X448:X25519', ALPNProtocols: ['h2', 'http/1.1'] };
    for (const name of ['a.test', 'z.b.test']) {
      const socket = await world.secure(name, { ...options, rejectUnauthorized: false });
      expect(socket.getPeerCertificate().subjectaltname).toBe('DNS:a.test');
      expect(socket.alpnProtocol).toBe('h2');
      socket.destroy();
    }
  });

  it('presents a new certificate from the next connection on', async () => {
    await using world = await startPublic();
    const serial = async (): Promise<string> => {
      const socket = await world.secure('a.test');
      const { serialNumber } = socket.getPeerCertificate();
      socket.destroy();
      return serialNumber;
    };
    const before = await serial();
    world.certificates.use('a', checked(world.issue('DNS:a.test')));
    expect(await serial()).not.toBe(before);
  });

  it('does not send a body before its headers while it connects to the instance', async () => {
    const isListening = () => new Promise<boolean>((resolve) => void setTimeout(resolve, 20, true));
    await using world = await startPublic(
      { isListening },
      (incoming, response) => void incoming.pipe(response),
      { streamsRequests: true },
    );
    // Decrypted in two pieces at once, though the edge wants the second later.
    const head =
      'POST / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\nContent-Length: 16384\r\n\r\n';
    const socket = await world.secure('a.test');
    expect(await responseTo(socket, head + 'x'.repeat(16_384))).toMatch(/^HTTP\/1.1 200 [^]*x{9}/);
    expect(world.upstream.received()).toMatch(/^POST /);
  });

  it('redirects plain HTTP to HTTPS', async () => {
    await using world = await startPublic({
      listen: [{ host: '127.0.0.1', port: 0 }],
    });
    const reply = await world.ask(getAt('a.test:80', '/x?y=1'));
    expect(statusesOf(reply)).toEqual([308]);
    expect(reply).toMatch(/\r\nLocation: https:\/\/a\.test(:\d+)?\/x\?y=1\r\n/);
  });

  const SECURE = { host: 'c.example', path: '/' };
  const PLAIN = { host: 'd.example', path: '/', scheme: 'http' };
  it.each([
    ['c.example', { hosts: [SECURE, PLAIN] }, 'https://c.example'],
    ['d.example', { hosts: [SECURE, PLAIN] }, undefined],
    ['www.d.example', { hosts: [PLAIN] }, 'http://d.example'],
    ['d.example', { hosts: [SECURE, PLAIN], redirectToFirstHost: true }, 'https://c.example'],
    ['c.example', { hosts: [PLAIN, SECURE], redirectToFirstHost: true }, 'http://d.example'],
  ])('sends %s, which has no certificate, with %j to %s', async (host, settings, origin) => {
    await using world = await startPublic({}, undefined, settings);
    const reply = await world.ask(getAt(host));
    expect(statusesOf(reply)).toEqual([origin ? 308 : 200]);
    expect(/Location: (\w+:\/\/[\w.]+)/.exec(reply)?.[1]).toBe(origin);
    expect(world.routes.claimedHosts()).not.toContain(PLAIN.host);
  });

  it('rejects local and unknown host names', async () => {
    await using world = await startPublic();
    for (const host of [
      'localhost',
      'app.localhost',
      '127.0.0.1',
      'app',
      'c.example',
      'allowed.test',
    ])
      expect(codeIn(await world.ask(getAt(host, '/app/')))).toBe('MESH_ERR_EDGE_HOST_UNKNOWN');
  });

  it('redirects a www host to HTTPS on the bare host in one step', async () => {
    await using world = await startPublic();
    world.certificates.use('c', checked(world.issue('DNS:c.example')));
    world.routes.publish('app', [], { hosts: [{ host: 'c.example', path: '/' }] });
    expect(await world.ask(getAt('www.c.example'))).toMatch(
      /Location: https:\/\/c\.example(?::\d+)?\/x/,
    );
  });

  it("reports health to a load balancer, for the server and for an app's host", async () => {
    await using world = await startPublic();
    const ask = async (host: string) =>
      statusesOf(await world.ask(getAt(host, '/.well-known/mesh-health')))[0];
    expect([await ask('10.0.0.1'), await ask('a.test')]).toEqual([200, 200]);
    world.routes.publish('app', []);
    expect([await ask('10.0.0.1'), await ask('a.test')]).toEqual([200, 503]);
    world.routes.publish('app', [], { hosts: [{ host: 'a.test', path: '/' }], waitMs: 3_600_000 });
    expect(await ask('a.test')).toBe(200);
    world.routes.setDrained(true);
    expect([await ask('10.0.0.1'), await ask('a.test')]).toEqual([503, 503]);
  });

  it('responds to ACME HTTP challenges before routing', async () => {
    await using world = await startPublic();
    world.certificates.httpChallenges.set('token', 'token.thumbprint');
    const path = '/.well-known/acme-challenge/token';
    expect(await world.ask(getAt('new.example', path))).toMatch(
      /^HTTP\/1.1 200 [^]*\r\n\r\ntoken\.thumbprint$/,
    );
    expect(statusesOf(await world.ask(getAt('new.example', `${path}s`)))).toEqual([421]);
  });

  it('answers TLS-ALPN-01 also when the hello comes in two packets', async () => {
    await using world = await startPublic();
    const { cert, key } = world.issue('DNS:new.example');
    world.certificates.alpnChallenges.set('new.example', createSecureContext({ cert, key }));
    const { socket: raw } = new RawClient(world.port);
    let isFirst = true;
    const halves = new Duplex({
      read() {},
      write(chunk: Buffer, _, done) {
        if (!isFirst) return void raw.write(chunk, done);
        isFirst = false;
        raw.write(chunk.subarray(0, 50));
        // An answer on another connection: the first half has been read by then.
        void world.ask(getAt('a.test')).then(() => raw.write(chunk.subarray(50), done));
        return undefined;
      },
    });
    raw.on('data', (chunk: Buffer) => halves.push(chunk));
    const options = { socket: halves, rejectUnauthorized: false, ALPNProtocols: ['acme-tls/1'] };
    const socket = await world.secure('new.example', options);
    expect(socket.alpnProtocol).toBe('acme-tls/1');
    expect(socket.getPeerCertificate().subjectaltname).toBe('DNS:new.example');
    socket.destroy();
  });

  it('reads a PROXY header in front of the handshake', async () => {
    await using world = await startPublic({
      proxyProtocol: true,
      trustedProxies: addressList(['127.0.0.0/8']),
    });
    const plain = new RawClient(world.port).send('PROXY TCP4 203.0.113.9 10.0.0.1 5 443\r\n');
    const socket = await world.secure('a.test', { socket: plain.socket });
    expect(await responseTo(socket, getAt('a.test'))).toMatch(/https \/x$/);
  });

  it('closes a connection that sends nothing or an invalid handshake', async () => {
    await using world = await startPublic({ limits: { headTimeoutMs: 50 } });
    await new RawClient(world.port).closed();
    await new RawClient(world.port).send('\x16\x03\x01nonsense, and much of it'.repeat(9)).closed();
  });
});

const behindItsChain = (_: Issued, { cert }: Issued): Partial<Issued> => ({
  cert: theAuthority().intermediate + cert,
});

describe('a certificate', needs('openssl'), () => {
  it.each([
    ['is not PEM', () => ({ cert: 'x' }), /no PEM certificate/],
    ['has a damaged key', () => ({ key: 'x' }), /no PEM private key/],
    ['lacks its chain', () => ({}), /"between".*fullchain\.pem/],
    ['comes after its chain', behindItsChain, /chain.*first/],
    ['has the key of another one', (one: Issued) => ({ key: one.key }), /match.*key/],
  ])('that %s is rejected with a specific error', (_, change, message) => {
    const authority = theAuthority();
    const own = authority.issue('DNS:a.test');
    const given = { ...own, ...change(authority.issue('DNS:b.test'), own) };
    expect(() => checked(given)).toThrow(errorWith('MESH_ERR_EDGE_CERTIFICATE', message));
  });

  it('that is expired or not valid yet is rejected', () => {
    const authority = theAuthority();
    const { cert, key } = authority.issue('DNS:a.test, IP:127.0.0.1');
    const whole = { cert: cert + authority.intermediate + authority.root, key };
    const day = 86_400_000;
    expect(checked(whole).names).toEqual(['a.test', '127.0.0.1']);
    expect(() => checked(whole, Date.now() + 6 * day)).toThrow(
      errorWith('MESH_ERR_EDGE_CERTIFICATE', /expired.*\d{4}-/),
    );
    expect(() => checked(whole, Date.now() - day)).toThrow(
      errorWith('MESH_ERR_EDGE_CERTIFICATE', /not valid until.*\d{4}-/),
    );
  });

  it('is loaded in normalized form, however its file was saved or concatenated', () => {
    using folder = scratch();
    const { intermediate, issue } = theAuthority();
    const { cert, key } = issue('DNS:a.test');
    const clean = { cert: cert + intermediate, key };
    const ways: ((text: string) => string | Buffer)[] = [
      (text) => `\uFEFF${text.replaceAll('\n', '\r\n')}`,
      (text) => Buffer.from(`\uFEFF${text}`, 'utf16le'),
      (text) => text.replaceAll('\n', '\r'),
      (text) => text.replaceAll('-\n-', '--').trimEnd(),
      (text) => text.replaceAll('\n', ' \n\n  '),
      (text) => text.replaceAll('\n', ' '),
      (text) => JSON.stringify(text),
      (text) => Buffer.from(`subject=M\u00FCller\n${text}`, 'latin1'),
    ];
    for (const save of ways) {
      const file = { cert: folder.file('cert.pem'), key: folder.file('key.pem') };
      writeFileSync(file.cert, save(clean.cert));
      writeFileSync(file.key, save(clean.key));
      const certificates = new Certificates();
      const onError = (error: unknown) => expect.unreachable(String(error));
      useCertificateFiles({ files: [file], certificates, clock: systemClock, onError });
      expect(certificates.first).toMatchObject(clean);
    }
  });

  it('that is expired, damaged or missing causes a warning, and the others are still served', () => {
    using folder = scratch();
    const { intermediate, issue } = theAuthority();
    const files = ['cut', 'binary', 'absent', 'old'].map((name) => {
      const { cert, key } = issue(`DNS:${name}.test`);
      const file = { cert: folder.file(`${name}.pem`), key: folder.file(`${name}.key`) };
      const whole = name === 'cut' ? cert + intermediate.slice(0, 200) : cert + intermediate;
      if (name !== 'absent')
        writeFileSync(file.cert, name === 'binary' ? new X509Certificate(cert).raw : whole);
      writeFileSync(file.key, key);
      return file;
    });
    const warnings: string[] = [];
    const https = openHttps({
      certificateFiles: files,
      folder: folder.path,
      hasPort80: false,
      clock: { ...systemClock, now: () => Date.now() + 6 * 86_400_000 },
      random: systemRandom,
      warn: (_, error) => void warnings.push(String(error)),
    });
    const causes = [
      'certificate 2 of 2 in the file is damaged',
      'is binary',
      'ENOENT',
      'expired on',
    ];
    expect(warnings).toEqual(causes.map((cause) => expect.stringContaining(cause)));
    expect(https?.certificates.expiryOf('old.test')).toBeDefined();
    expect(https?.certificateOf('old.test').problem).toMatch(/has expired/);
    expect(https?.certificateOf('cut.test').problem).toMatch(/cut\.pem.*damaged/);
    expect(() => checkCertificateFiles(files)).toThrow(
      errorWith('MESH_ERR_EDGE_CERTIFICATE', /cut\.pem.*2 of 2/),
    );
  });
});
