import { describe, expect, it } from 'vitest';
import {
  addressIn,
  addressLines,
  nameWarning,
  otherHosts,
} from '../../../../runtime/cli/output/app-address.ts';
import type { AppStatus } from '../../../../runtime/workload/mesh-status.ts';

const UNTIL = '2030-01-01T00:00:00.000Z';
const edgeUrl = 'http://127.0.0.1:8080';

const statusOf = (validUntil: string | null, problem: string | null) =>
  ({
    app: 'shop',
    plan: { hosts: [{ host: 'shop.test', path: '/api' }] },
    endpoints: [{ url: 'http://127.0.0.1:4000' }],
    certificates: [{ host: 'shop.test', validUntil, problem, nextTryAt: null }],
  }) as unknown as AppStatus;

describe('addressIn', () => {
  it.each([
    ['a certificate', 443, UNTIL, null, 'https://shop.test/api'],
    ['a failed renewal', 443, UNTIL, 'refused', 'https://shop.test/api'],
    ['another port', 8443, UNTIL, null, 'https://shop.test:8443/api'],
    ['no certificate', 443, null, 'no file', 'https://shop.test/api'],
  ])('returns the URL of an app with %s', (_, httpsPort, validUntil, problem, address) => {
    expect(addressIn({ edgeUrl, httpsPort }, statusOf(validUntil, problem))).toBe(address);
  });

  it('notes that the certificate is still being requested', () => {
    expect(addressIn({ edgeUrl, httpsPort: 443 }, statusOf(null, null))).toBe(
      'https://shop.test/api once it has its certificate: see mesh status shop',
    );
  });

  it('returns an HTTP URL for a host that stays on plain HTTP', () => {
    const plan = { hosts: [{ host: 'shop.test', path: '/', scheme: 'http' }] };
    const info = { edgeUrl, httpPort: 80, httpsPort: 443 };
    expect(addressIn(info, { ...statusOf(UNTIL, null), plan })).toBe('http://shop.test/');
  });

  it('returns an HTTP URL if HTTPS is not configured', () => {
    const { certificates: _, ...status } = statusOf(null, null);
    expect(addressIn({ edgeUrl }, status)).toBe('http://shop.test:8080/api');
    expect(addressIn({ edgeUrl, httpPort: 80 }, status)).toBe('http://shop.test/api');
  });
});

describe('otherHosts', () => {
  it('returns all hosts except the first non-wildcard host', () => {
    const hosts = ['*.shop.test', 'shop.test', 'a.test'].map((host) => ({ host, path: '/' }));
    expect(otherHosts({ hosts: [...hosts, { host: 'b.test', path: '/api' }] })).toEqual([
      '*.shop.test',
      'a.test',
      'b.test/api',
    ]);
    expect(otherHosts({})).toEqual([]);
  });
});

describe('addressLines', () => {
  const plain = (hosts) => ({
    ...statusOf(null, null),
    plan: { digest: 'a'.repeat(64), hosts },
    certificates: undefined,
  });
  const shop = { host: 'shop.test', path: '/' };

  it('warns that a host is unreachable while the mesh listens only on localhost', () => {
    const [local, others] = addressLines({ edgeUrl }, plain([shop]), false);
    expect(local).toBe('On this server it answers at http://shop.localhost:8080/');
    expect(others).toMatch(/listens on localhost only.*shop\.test.*--listen :80/);
    expect(addressLines({ edgeUrl, httpPort: 80 }, plain([shop]), false)).toEqual([
      'It answers at http://shop.test/',
    ]);
  });

  it('adds a hint about --host when the command runs over SSH', () => {
    expect(addressLines({ edgeUrl }, plain(undefined), false)).toHaveLength(1);
    expect(addressLines({ edgeUrl }, plain(undefined), true)[1]).toContain('--host');
  });

  it('explains why there is no certificate', () => {
    const info = { edgeUrl, httpPort: 80, httpsPort: 443 };
    const [, why] = addressLines(info, statusOf(null, 'the authority refused'), false);
    expect(why).toContain('no HTTPS certificate yet: the authority refused.');
  });
});

describe('nameWarning', () => {
  it.each([
    ['resolves to this server', ['198.51.100.7'], ['127.0.0.1', '198.51.100.7'], undefined],
    ['resolves to a NAT router', ['198.51.100.7'], ['127.0.0.1', '10.0.0.5'], undefined],
    ['resolves to another server', ['198.51.100.7'], ['10.0.0.5', '203.0.113.4'], /203\.0\.113\.4/],
    ['resolves to another private network', ['192.168.1.9'], ['10.0.0.5'], /10\.0\.0\.5/],
    [
      'resolves to the IPv6 address of another server',
      ['2001:db8::1'],
      ['2001:db8::2', 'fe80::1'],
      /2001:db8::2/,
    ],
    ['was not resolved in time', [], ['203.0.113.4'], undefined],
  ])('decides whether to warn about a host name that %s', (_, found, own, warning) => {
    const output = nameWarning('shop.test', found, own);
    if (warning === undefined) expect(output).toBeUndefined();
    else expect(output).toMatch(warning);
  });
});
