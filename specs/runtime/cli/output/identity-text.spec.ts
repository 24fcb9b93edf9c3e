import { describe, expect, it } from 'vitest';
import {
  formatCertificate,
  hasIdentities,
  formatIdentity,
} from '../../../../runtime/cli/output/identity-text.ts';
import type { InstanceView } from '../../../../runtime/workload/mesh-status.ts';
import { rowsOf } from '../../../support/control/records.ts';

const NOW_MS = Date.parse('2026-01-01T00:00:00Z');
const notAfter = '2026-01-01T23:50:00.000Z';
const spiffeId = 'spiffe://mesh.local/workload/hello';
const [plain] = rowsOf('hello') as [InstanceView];
const rowWith = (identity: InstanceView['identity']): InstanceView => ({ ...plain, identity });

describe('an instance that serves an earlier certificate', () => {
  const served = { serialNumber: 'aa', notAfter: new Date(3_600_000).toISOString() };
  const notAfter = new Date(86_400_000).toISOString();
  const identity = {
    spiffeId: 'spiffe://mesh.local/workload/shop',
    state: 'valid',
    notAfter,
    served,
  };

  it('is shown with the remaining lifetime of that certificate', () => {
    expect(formatIdentity({ identity }, 0)).toMatch(/^workload\/shop, serves an old one, 1h/);
    expect(formatCertificate({ identity }, 7_200_000)).toBe('expired (old)');
  });
});

describe('formatIdentity', () => {
  it.each<[InstanceView['identity'], string]>([
    [null, '-'],
    [{ spiffeId: null, notAfter: null, state: 'obtaining' }, 'obtaining'],
    [{ spiffeId: null, notAfter: null, state: 'refused' }, 'refused'],
    [{ spiffeId, notAfter, state: 'valid' }, 'workload/hello, 23h 50m'],
    [{ spiffeId, notAfter, state: 'renewing' }, 'workload/hello, 23h 50m, renewing'],
    [{ spiffeId, notAfter, state: 'expired' }, 'workload/hello, expired'],
  ])('formats %j as %s', (identity, text) => {
    expect(formatIdentity(rowWith(identity), NOW_MS)).toBe(text);
  });
});

describe('formatCertificate', () => {
  it.each<[InstanceView['identity'], string]>([
    [null, '-'],
    [{ spiffeId: null, notAfter: null, state: 'obtaining' }, 'obtaining'],
    [{ spiffeId, notAfter, state: 'renewing' }, '23h 50m'],
    [{ spiffeId, notAfter, state: 'expired' }, 'expired'],
  ])('formats %j as %s', (identity, text) => {
    expect(formatCertificate(rowWith(identity), NOW_MS)).toBe(text);
  });
});

describe('hasIdentities', () => {
  it('is true if any instance has or has requested a certificate', () => {
    expect(hasIdentities([plain])).toBe(false);
    const refused = { spiffeId: null, notAfter: null, state: 'refused' } as const;
    expect(hasIdentities([plain, rowWith(refused)])).toBe(true);
  });
});
