import { execFileSync } from 'node:child_process';
import { X509Certificate, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, readdirSync, rmdirSync, statSync, writeFileSync } from 'node:fs';
import { createServer, get } from 'node:https';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { connect } from 'node:tls';
import { describe, expect, it } from 'vitest';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { createEdge } from '../../../runtime/edge/edge.ts';
import { RoutingTable } from '../../../runtime/edge/routing-table.ts';
import { AcmeOrders } from '../../../runtime/edge/tls/acme.ts';
import { renewalIdOf, type AcmeSettings } from '../../../runtime/edge/tls/acme-client.ts';
import { Certificates } from '../../../runtime/edge/tls/certificates.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { systemRandom } from '../../../runtime/system/random.system.ts';
import { needs } from '../../support/needs.ts';
import { repeatedly } from '../../support/repeatedly.ts';
import { scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';
import { theAuthority } from '../../runtime/edge/edge-certificates.ts';
import { startPebble } from '../../runtime/edge/pebble.ts';

const DAY_MS = 86_400_000;

async function startWorld(configuration = {}) {
  const folder = scratch();
  const routes = new RoutingTable();
  const certificates = new Certificates();
  const listen = [{ host: '127.0.0.1', port: 0 }];
  const edge = createEdge({ routes, clock: systemClock, port: 0, listen, certificates });
  const port = (await edge.listen()).ports[0] ?? 0;
  const pebble = await startPebble(folder, port, configuration);
  const problems: string[] = [];
  const started = new DisposableStack();
  let aheadMs = 0;
  const clock: Clock = { ...systemClock, now: () => Date.now() + aheadMs };
  return {
    pebble,
    certificates,
    troubles: problems,
    kept: folder.file('acme'),
    keyFile: folder.file('eab.key'),
    goAhead: (ms: number) => (aheadMs += ms),
    claim: (...hosts: string[]) =>
      routes.publish('shop', [], { hosts: hosts.map((host) => ({ host, path: '/' })) }),
    order(options: Partial<AcmeSettings> & { hasPort80?: boolean; into?: Certificates } = {}) {
      const orders = new AcmeOrders({
        ...options,
        email: 'me@example.com',
        directoryUrl: options.directoryUrl ?? pebble.directoryUrl,
        folder: folder.file('acme'),
        certificates: options.into ?? certificates,
        hosts: () => routes.claimedHosts(),
        hasPort80: options.hasPort80 ?? true,
        clock,
        random: systemRandom,
        onError: (host, error) => problems.push(`${host}: ${String(error)}`),
      });
      orders.start();
      started.defer(() => orders.stop());
      started.defer(repeatedly(clock, 1_000, () => orders.poll()));
      return orders;
    },
    certified: (host: string): Promise<void> =>
      until(
        () => certificates.expiryOf(host) !== undefined,
        () => problems.join(),
      ),
    async shown(host: string): Promise<X509Certificate> {
      const socket = connect({
        port,
        host: '127.0.0.1',
        servername: host,
        rejectUnauthorized: false,
      });
      await once(socket, 'secureConnect');
      const certificate = socket.getPeerX509Certificate() as X509Certificate;
      socket.destroy();
      return certificate;
    },
    async [Symbol.asyncDispose]() {
      started.dispose();
      await edge.close(0);
      await pebble[Symbol.asyncDispose]();
      folder[Symbol.dispose]();
    },
  };
}

const serialIn = ({ first }: Certificates): string | undefined =>
  first && new X509Certificate(first.cert).serialNumber;

/** Refuses each order for two hours (RFC 8555 §6.6). */
async function startBusyAuthority() {
  const authority = theAuthority();
  const { cert, key } = authority.issue('DNS:localhost');
  const server = createServer({ cert: cert + authority.intermediate, key }, (request, response) => {
    const { host = '' } = request.headers;
    const at = (path: string): string => `https://${host}${path}`;
    response.setHeader('Replay-Nonce', 'nonce').setHeader('Location', at('/account'));
    const directory = { newNonce: at('/nonce'), newAccount: at('/new'), newOrder: at('/order') };
    if (request.url !== '/order') return void response.end(JSON.stringify(directory));
    response.writeHead(429, { 'Retry-After': 7_200, 'Content-Type': 'application/problem+json' });
    response.end(
      JSON.stringify({
        type: 'urn:ietf:params:acme:error:rateLimited',
        detail: 'too many certificates already issued',
      }),
    );
    return undefined;
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return {
    directoryUrl: `https://localhost:${(server.address() as AddressInfo).port}/dir`,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      server.close();
      await once(server, 'close');
    },
  };
}

/** The directory of another authority, and suggestions for renewals (RFC 9773 §4). */
async function startSuggesting(directoryUrl: string, windowOf: (id: string) => [number, number]) {
  const authority = theAuthority();
  const { cert, key } = authority.issue('DNS:localhost');
  const [answer] = await once(get(directoryUrl), 'response');
  const directory = (await json(answer)) as object;
  const server = createServer({ cert: cert + authority.intermediate, key }, (request, response) => {
    const renewalInfo = `https://${request.headers.host}/renewal`;
    if (request.url === '/dir') return response.end(JSON.stringify({ ...directory, renewalInfo }));
    const [start, end] = windowOf(request.url?.split('/')[2] ?? '').map((ms) => new Date(ms));
    response.setHeader('Retry-After', 600);
    return response.end(JSON.stringify({ suggestedWindow: { start, end } }));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return {
    directoryUrl: `https://localhost:${(server.address() as AddressInfo).port}/dir`,
    [Symbol.dispose]() {
      server.closeAllConnections();
      server.close();
    },
  };
}

describe('renewalIdOf', needs('openssl'), () => {
  it.each([
    ['0x87654321', 'AIdlQyE'],
    ['0x0765', 'B2U'],
  ])('encodes the serial number %s as specified in RFC 9773 §4.1', (serial, written) => {
    using folder = scratch();
    const args = `req -x509 -newkey ed25519 -nodes -subj /CN=a -keyout key -set_serial ${serial}`;
    const ids = ['subjectKeyIdentifier=69885b6b87', 'authorityKeyIdentifier=keyid:always'];
    const more = ids.flatMap((one) => ['-addext', one]);
    const options = { cwd: folder.path, stdio: 'pipe' } as const;
    const cert = execFileSync('openssl', [...args.split(' '), ...more], options);
    expect(renewalIdOf(new X509Certificate(cert))).toBe(`aYhba4c.${written}`);
  });
});

describe('AcmeOrders', { ...needs('pebble', 'openssl'), tags: ['slow'] }, () => {
  it.each([
    ['HTTP-01', true],
    ['TLS-ALPN-01', false],
  ])('gets a certificate for a host by %s, and stores it', async (_, hasPort80) => {
    await using world = await startWorld();
    world.claim('shop.test', '*.shop.test');
    const orders = world.order({ hasPort80 });
    await world.certified('shop.test');
    const shown = await world.shown('shop.test');
    expect(shown.subjectAltName).toBe('DNS:shop.test');
    expect(orders.certificateOf('shop.test')).toEqual({
      host: 'shop.test',
      validUntil: shown.validToDate.toISOString(),
      problem: null,
      nextTryAt: null,
    });
    expect(orders.certificateOf('*.shop.test').problem).toMatch(
      /wildcard host needs a certificate file/,
    );
    expect(readdirSync(world.kept).toSorted()).toEqual(['account.key', 'shop.test.pem']);
    expect(statSync(`${world.kept}/shop.test.pem`).mode & 0o777).toBe(0o600);
    const next = new Certificates();
    world.order({ into: next, directoryUrl: 'https://127.0.0.1:1/dir' });
    expect(next.first?.cert).toContain(shown.toString().trim());
    expect(world.troubles).toEqual([]);
  });

  it('renews a certificate before two thirds of its lifetime have passed', async () => {
    await using world = await startWorld();
    world.claim('shop.test');
    world.order();
    await world.certified('shop.test');
    const { serialNumber, validToDate, validFromDate } = await world.shown('shop.test');
    const lifeMs = validToDate.getTime() - validFromDate.getTime();
    world.goAhead(0.59 * lifeMs);
    const account = readFileSync(`${world.kept}/account.key`);
    world.goAhead(0.1 * lifeMs);
    await until(async () => (await world.shown('shop.test')).serialNumber !== serialNumber);
    expect(readFileSync(`${world.kept}/account.key`)).toEqual(account);
  });

  it('renews a certificate early when the CA suggests it', async () => {
    await using world = await startWorld();
    const asked: string[] = [];
    let revoked = '';
    using authority = await startSuggesting(world.pebble.directoryUrl, (id) => {
      asked.push(id);
      const startMs = Date.now() + (id === revoked ? -2 : 2) * DAY_MS;
      return [startMs, startMs + DAY_MS];
    });
    world.claim('shop.test');
    world.order({ directoryUrl: authority.directoryUrl });
    await until(
      () => asked.length > 0,
      () => world.troubles.join(),
    );
    const first = await world.shown('shop.test');
    expect(asked).toEqual([renewalIdOf(first)]);
    revoked = asked[0] ?? '';
    await until(() => {
      // Until it has the answer, it does not know when to ask again.
      if (asked.length === 1) world.goAhead(60_000);
      return serialIn(world.certificates) !== first.serialNumber;
    });
    expect(world.troubles).toEqual([]);
  });

  it('uses external account binding if the CA requires it, and reports missing credentials', async () => {
    const key = randomBytes(48).toString('base64url');
    const required = { externalAccountBindingRequired: true, externalAccountMACKeys: { kid: key } };
    await using world = await startWorld(required);
    world.claim('shop.test');
    const binding = { keyId: 'kid', keyFile: world.keyFile };
    for (const [text, options, problem] of [
      ['', {}, /external account binding: set `acme_eab_kid`/],
      ['hmac = hunter2', { binding }, /^(?!.*hunter2).*eab\.key must contain only the HMAC key/],
      ['A'.repeat(64), { binding }, /not create an account: check `acme_eab_kid`/],
    ] as const) {
      writeFileSync(world.keyFile, text);
      const orders = world.order(options);
      await until(() => orders.certificateOf('shop.test').problem !== null);
      orders.stop();
      expect(orders.certificateOf('shop.test').problem).toMatch(problem);
    }
    writeFileSync(world.keyFile, `\uFEFF${key}\r\n`);
    world.order({ binding });
    await world.certified('shop.test');
  });

  it('reports why the CA refused, and retries within seconds, then with backoff', async () => {
    await using world = await startWorld();
    await world.pebble.lead('shop.test', '127.0.0.9');
    world.claim('shop.test');
    const orders = world.order();
    await until(() => world.troubles.length > 0);
    expect(orders.certificateOf('shop.test')).toMatchObject({
      validUntil: null,
      problem: expect.stringMatching(/refused|connect/i) as string,
      nextTryAt: expect.any(String) as string,
    });
    world.goAhead(15_000);
    await until(() => world.troubles.length > 1);
    await world.pebble.lead('shop.test', '127.0.0.1');
    world.goAhead(DAY_MS);
    await world.certified('shop.test');
    expect(orders.certificateOf('shop.test').problem).toBeNull();
  });

  it('keeps serving while the CA is down for a day', async () => {
    await using world = await startWorld();
    world.claim('shop.test');
    const orders = world.order({ directoryUrl: 'https://127.0.0.1:1/dir' });
    for (let hours = 0; hours < 24; hours += 12) {
      const before = world.troubles.length;
      await until(() => world.troubles.length > before);
      world.goAhead(DAY_MS);
    }
    expect(orders.certificateOf('shop.test').problem).toMatch(/cannot be reached.*ECONNREFUSED/);
    orders.stop();
    world.order();
    await world.certified('shop.test');
  });

  it('requests a new certificate when the CA changes, and serves the old one until then', async () => {
    await using world = await startWorld();
    world.claim('shop.test');
    world.order().stop();
    await world.certified('shop.test');
    const { serialNumber } = await world.shown('shop.test');
    const next = new Certificates();
    // The edge answers challenges.
    next.onChange = (change) => world.certificates.apply(change);
    const directoryUrl = world.pebble.directoryUrl.replace('127.0.0.1', 'localhost');
    world.order({ into: next, directoryUrl });
    expect(serialIn(next)).toBe(serialNumber);
    await until(
      () => serialIn(next) !== serialNumber,
      () => world.troubles.join(),
    );
  });

  it('serves a certificate that it cannot write to disk, and writes it later', async () => {
    await using world = await startWorld();
    const path = `${world.kept}/shop.test.pem`;
    mkdirSync(path, { recursive: true });
    world.claim('shop.test');
    const orders = world.order();
    await until(() => world.troubles.length > 0);
    const { serialNumber } = await world.shown('shop.test');
    expect(orders.certificateOf('shop.test')).toMatchObject({
      validUntil: expect.any(String) as string,
      problem: expect.stringContaining('shop.test.pem') as string,
    });
    rmdirSync(path);
    world.goAhead(15_000);
    await until(() => orders.certificateOf('shop.test').problem === null);
    const next = new Certificates();
    world.order({ into: next });
    expect(serialIn(next)).toBe(serialNumber);
  });

  it('registers again immediately if the CA has lost its account', async () => {
    await using world = await startWorld();
    world.claim('shop.test');
    world.order();
    await world.certified('shop.test');
    await world.pebble.reinstall();
    world.claim('shop.test', 'new.test');
    await until(
      () => world.certificates.expiryOf('new.test') !== undefined || world.troubles.length > 0,
    );
    expect(world.troubles).toEqual([]);
  });

  it('waits as long as a rate-limiting CA requests', async () => {
    await using world = await startWorld();
    await using authority = await startBusyAuthority();
    world.claim('shop.test');
    const startMs = Date.now();
    const orders = world.order({ directoryUrl: authority.directoryUrl });
    await until(() => world.troubles.length > 0);
    const { problem, nextTryAt } = orders.certificateOf('shop.test');
    expect(problem).toBe('too many certificates already issued');
    expect(Date.parse(nextTryAt ?? '')).toBeGreaterThanOrEqual(startMs + 7_200_000);
  });
});
