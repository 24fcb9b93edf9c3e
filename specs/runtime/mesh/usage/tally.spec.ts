import { describe, expect, it } from 'vitest';
import { AppCounters } from '../../../../runtime/edge/telemetry.ts';
import {
  trafficSince,
  combine,
  periodOf,
  sumOf,
  visitsIn,
} from '../../../../runtime/mesh/usage/tally.ts';

/** As the edge writes it; a scenario counts those of a real one. */
const line = ({ client = '203.0.113.1', method = 'GET', uri = '/', agent, status = 200 } = {}) =>
  `${JSON.stringify({
    level: 'info',
    request: {
      client_ip: client,
      proto: 'HTTP/1.1',
      method,
      host: 'shop.example.com',
      uri,
      ...(agent && { headers: { 'User-Agent': [agent] } }),
    },
    status,
  })}\n`;

const visitorsOf = (...tallies) => periodOf(0, sumOf(tallies)).visitors;
const crowd = (from, count) =>
  visitsIn(
    Array.from({ length: count }, (_, at) => {
      const nth = from + at;
      return line({ client: `10.${nth >> 16}.${(nth >> 8) & 255}.${nth & 255}` });
    }).join(''),
  );

describe('visitsIn', () => {
  it.each([
    [{ uri: '/' }, 1, 1],
    [{ uri: '/cart?from=ad.png' }, 1, 1],
    [{ uri: '/about.html', status: 304 }, 1, 1],
    [{ uri: '/releases/1.2' }, 1, 1],
    [{ uri: '/logo.png?v=2' }, 0, 1],
    [{ uri: '/orders', method: 'POST' }, 0, 1],
    [{ uri: '/.well-known/acme-challenge/a1' }, 0, 0],
    [{ uri: '/wp-login.php', status: 404 }, 0, 0],
    [{ uri: '/","status":200}', status: 500 }, 0, 0],
  ])('counts the request %j as %i page views and %i visitors', (request, pages, visitors) => {
    expect(visitsIn(line(request))).toMatchObject({ pages, visitors: { length: visitors } });
  });

  it('distinguishes user agents at one address, even if they differ only after a quote', () => {
    const agents = ['a"1', 'a"2', 'a"1', undefined];
    expect(visitorsOf(visitsIn(agents.map((agent) => line({ agent })).join('')))).toBe(3);
  });
});

describe('sumOf', () => {
  it('counts a visitor of two periods once', () => {
    expect(visitorsOf(crowd(0, 600), crowd(300, 600))).toBe(900);
  });

  it('estimates many visitors from a bounded list', () => {
    const sum = sumOf([crowd(0, 20_000), crowd(10_000, 20_000)]);
    expect(sum.visitors).toHaveLength(1_024);
    expect(Math.abs(visitorsOf(sum) / 30_000 - 1)).toBeLessThan(0.1);
  });

  it('averages CPU and memory across periods, and adds them across servers', () => {
    const one = sumOf([{ measuredMs: 10_000, cpuMs: 5_000, memoryByteSeconds: 1_000 }]);
    expect(periodOf(0, sumOf([one, one]))).toMatchObject({ cpuPercent: 50, memoryBytes: 100 });
    expect(periodOf(0, combine(one, one))).toMatchObject({
      cpuPercent: 100,
      memoryBytes: 200,
    });
  });
});

describe('trafficSince', () => {
  it('returns the increase of the counters, or their full values after a reset', () => {
    const counters = new AppCounters();
    counters.recordResponse(200, 1);
    const first = counters.snapshot();
    for (const status of [404, 503]) counters.recordResponse(status, 700);
    const added = periodOf(0, sumOf([trafficSince(first, counters.snapshot())]));
    expect(added).toMatchObject({ requests: 2, clientErrors: 1, errors: 1, p95Ms: 975 });
    expect(trafficSince(counters.snapshot(), first)).toMatchObject({ requests: 1, errors: 0 });
  });
});
