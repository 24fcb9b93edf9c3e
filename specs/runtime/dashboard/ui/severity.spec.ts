import { describe, expect, it } from 'vitest';
import {
  peerSeverity,
  relaySeverity,
  isNearEnd,
} from '../../../../runtime/dashboard/ui/severity.ts';

describe('peerSeverity', () => {
  it.each([
    ['idle', undefined, 'idle'],
    ['requesting', undefined, 'busy'],
    ['idle', 'done', 'good'],
    ['requesting', 'timedOut', 'bad'],
    ['idle', 'misbehaved', 'bad'],
  ])('rates %j after %j as %s', (state, outcome, severity) => {
    expect(peerSeverity(state, outcome)).toBe(severity);
  });
});

describe('relaySeverity', () => {
  it.each([
    ['reachable', 'good'],
    ['unreachable', 'bad'],
    ['unknown', 'idle'],
    ['dialling', 'busy'],
  ])('rates %j as %s', (state, severity) => {
    expect(relaySeverity(state)).toBe(severity);
  });
});

describe('isNearEnd', () => {
  const [renewAt, notAfter] = ['2026-01-01T12:00:00Z', '2026-01-02T00:00:00Z'];

  it.each([
    ['2026-01-01T17:59:59Z', false],
    ['2026-01-01T18:00:01Z', true],
    ['2026-01-02T00:00:01Z', true],
  ])('at %s returns %s for a one-day certificate', (at, isLate) => {
    expect(isNearEnd(renewAt, notAfter, Date.parse(at))).toBe(isLate);
  });

  it('returns false for a certificate without a renewal time', () => {
    expect(isNearEnd(null, notAfter, Date.parse('2026-01-01T23:59:59Z'))).toBe(false);
  });
});
