import { describe, expect, it } from 'vitest';
import { spiffeIdIn, spiffeIdOfApp } from '../../../../runtime/coordinator/client/spiffe-id.ts';

describe('spiffeIdIn', () => {
  it.each([
    ['DNS:a, URI:spiffe://m/workload/a', 'spiffe://m/workload/a'],
    ['DNS:a, IP Address:127.0.0.1', undefined],
    ['DNS:a, URI:https://m/workload/a', undefined],
    ['URI:spiffe://m/workload/a, URI:spiffe://m/workload/b', undefined],
    ['DNS:"a, URI:spiffe://m/workload/b", URI:spiffe://m/workload/a', undefined],
    ['DNS:"a, URI:spiffe://m/workload/b, c"', undefined],
  ])('parses %s as %s', (subjectaltname, found) => {
    expect(spiffeIdIn({ subjectaltname })).toBe(found);
  });
});

describe('spiffeIdOfApp', () => {
  it("returns an id in the caller's trust domain", () => {
    expect(spiffeIdOfApp('spiffe://mesh.local/edge/edge', 'hello')).toBe(
      'spiffe://mesh.local/workload/hello',
    );
  });
});
