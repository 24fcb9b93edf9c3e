import { describe, expect, it } from 'vitest';
import { appraise } from '../../../machines/coordinator/appraisal.ts';
import type { SnpClaims, TdxClaims } from '../../../machines/coordinator/evidence.ts';
import type {
  SnpReference,
  TdxReference as Reference,
} from '../../../machines/coordinator/reference-values.schema.ts';

const hex = (digits: string, bytes: number): string => digits.repeat(bytes);
const register = hex('11', 48);
const claims: TdxClaims = {
  mrTd: hex('22', 48),
  rtMrs: [register, register, register, register],
  mrSeam: hex('33', 48),
  mrConfigId: hex('44', 32) + hex('00', 16),
  xfam: hex('55', 8),
  tdAttributes: '0000001000000000',
  fmspc: '00906ed50000',
  tcbStatus: 'UpToDate',
  tcbEvaluation: 18,
  advisories: [],
};
const reference = {
  mrTd: claims.mrTd,
  rtMrs: [register, register, register, register] as [string, string, string, string],
  xfam: claims.xfam,
  tcbStatuses: ['UpToDate' as const],
};

const appraised = (changed: Partial<TdxClaims>, references: readonly Reference[] = [reference]) =>
  appraise(
    { kind: 'tdx', claims: { ...claims, ...changed } },
    { hardware: 'required', tdx: [...references] },
    0,
  );
const refused = (code: string) => expect.objectContaining({ code });

describe('appraise', () => {
  it('returns the MRCONFIGID digest as the identity of a trust domain', () => {
    expect(appraised({})).toMatchObject({ identity: hex('44', 32), isHardware: true });
  });

  it('accepts the TCB statuses of every matching reference value', () => {
    const lenient: Reference = { ...reference, tcbStatuses: ['SWHardeningNeeded'] };
    const foreign: Reference = { ...reference, mrTd: hex('00', 48), tcbStatuses: ['OutOfDate'] };
    const all = [reference, lenient, foreign];
    expect(appraised({ tcbStatus: 'SWHardeningNeeded' }, all)).toBeDefined();
    expect(() => appraised({ tcbStatus: 'OutOfDate' }, all)).toThrow(
      refused('MESH_ERR_ATTEST_TCB'),
    );
  });

  it.each<[string, Partial<TdxClaims>, string]>([
    ['is under debug', { tdAttributes: '0100001000000000' }, 'MESH_ERR_ATTEST_GUEST_POLICY'],
    ['has a revoked TCB', { tcbStatus: 'Revoked' }, 'MESH_ERR_ATTEST_REVOKED'],
    ['has other features', { xfam: hex('00', 8) }, 'MESH_ERR_ATTEST_MEASUREMENT'],
    ['is another one', { mrTd: register }, 'MESH_ERR_ATTEST_MEASUREMENT'],
    [
      'has another runtime register',
      { rtMrs: [register, register, register, hex('00', 48)] },
      'MESH_ERR_ATTEST_MEASUREMENT',
    ],
    [
      'has more than a digest in MRCONFIGID',
      { mrConfigId: hex('44', 48) },
      'MESH_ERR_ATTEST_MEASUREMENT',
    ],
    ['is out of date', { tcbStatus: 'OutOfDate' }, 'MESH_ERR_ATTEST_TCB'],
    ['may be migrated', { tdAttributes: '0000003000000000' }, 'MESH_ERR_ATTEST_GUEST_POLICY'],
    [
      'has no SEPT_VE_DISABLE',
      { tdAttributes: '0000000000000000' },
      'MESH_ERR_ATTEST_GUEST_POLICY',
    ],
    ['may count events', { tdAttributes: '0000001000000080' }, 'MESH_ERR_ATTEST_GUEST_POLICY'],
    [
      'has reserved attributes',
      { tdAttributes: '00ffff1f00000000' },
      'MESH_ERR_ATTEST_GUEST_POLICY',
    ],
  ])('refuses a trust domain that %s', (_, changed, code) => {
    expect(() => appraised(changed)).toThrow(refused(code));
  });

  it('refuses a different TDX module if the manifest specifies one', () => {
    expect(appraised({}, [{ ...reference, mrSeam: claims.mrSeam }])).toBeDefined();
    expect(() => appraised({}, [{ ...reference, mrSeam: register }])).toThrow(
      refused('MESH_ERR_ATTEST_MEASUREMENT'),
    );
  });

  it('accepts the attributes in the manifest, but never a domain in debug mode', () => {
    const migratable: Reference = { ...reference, tdAttributes: '0000003000000000' };
    expect(appraised({ tdAttributes: '0000003000000000' }, [migratable])).toBeDefined();
    const debug: Reference = { ...reference, tdAttributes: '0100001000000000' };
    expect(() => appraised({ tdAttributes: '0100001000000000' }, [debug])).toThrow(
      refused('MESH_ERR_ATTEST_GUEST_POLICY'),
    );
  });

  it('refuses collateral from an older evaluation than the manifest requires', () => {
    const due = (least: number) => [{ ...reference, minTcbEvaluationDataNumber: least }];
    expect(appraised({}, due(18))).toBeDefined();
    expect(() => appraised({}, due(19))).toThrow(refused('MESH_ERR_ATTEST_COLLATERAL'));
  });

  it('lists only the reference values that match in every field', () => {
    const all: Reference[] = [
      { ...reference, name: 'app' },
      { ...reference, name: 'old', tcbStatuses: ['OutOfDate'] },
      { ...reference, name: 'other', mrTd: register },
      reference,
    ];
    expect(appraised({}, all).measurements).toEqual(['app']);
  });
});

describe('appraise: sev-snp', () => {
  const tcb = { fmc: 0, bootloader: 4, tee: 0, snp: 22, microcode: 213 };
  const snp: SnpClaims = {
    product: 'Milan',
    policy: '0000000000030000',
    platformInfo: '0000000000000001',
    vmpl: 0,
    measurement: hex('66', 48),
    hostData: hex('77', 32),
    chipId: hex('88', 64),
    reportedTcb: tcb,
    launchTcb: tcb,
  };
  const image: SnpReference = { product: 'Milan', measurement: snp.measurement, minimumTcb: tcb };
  const guest = (changed: Partial<SnpClaims>, wanted: Partial<SnpReference> = {}) =>
    appraise(
      { kind: 'sev-snp', claims: { ...snp, ...changed } },
      { hardware: 'required', sevSnp: [{ ...image, ...wanted }] },
      0,
    );

  it.each<[string, Partial<SnpClaims>, Partial<SnpReference>]>([
    ['with page swap disabled', { policy: '0000000002030000' }, {}],
    [
      'with page swap disabled, as is due',
      { policy: '0000000002030000' },
      { guestPolicy: { pageSwapDisabled: true } },
    ],
    ['without multithreading', { policy: '0000000000020000' }, { guestPolicy: { smt: false } }],
    [
      'on a host that has all',
      { platformInfo: '000000000000003e' },
      {
        platformInfo: {
          smt: false,
          tsme: true,
          ecc: true,
          raplDisabled: true,
          ciphertextHiding: true,
          aliasCheck: true,
        },
      },
    ],
  ])('accepts a guest %s', (_, changed, wanted) => {
    expect(guest(changed, wanted)).toMatchObject({ isHardware: true });
  });

  it.each<[string, Partial<SnpClaims>, Partial<SnpReference>, string]>([
    ['with multithreading', {}, { guestPolicy: { smt: false } }, 'GUEST_POLICY'],
    ['with CXL memory', { policy: '0000000000230000' }, {}, 'GUEST_POLICY'],
    ['with page swap', {}, { guestPolicy: { pageSwapDisabled: true } }, 'GUEST_POLICY'],
    ['with visible ciphertext', {}, { guestPolicy: { ciphertextHiding: true } }, 'GUEST_POLICY'],
    ['with unknown bits', { policy: '0000000004030000' }, {}, 'GUEST_POLICY'],
    ['on a host with multithreading', {}, { platformInfo: { smt: false } }, 'TCB'],
    ['on a host without a check for aliases', {}, { platformInfo: { aliasCheck: true } }, 'TCB'],
    ['that can be debugged', { policy: '00000000000b0000' }, {}, 'GUEST_POLICY'],
    ['with a migration agent', { policy: '0000000000070000' }, {}, 'GUEST_POLICY'],
    ['without the reserved bit', { policy: '0000000000010000' }, {}, 'GUEST_POLICY'],
    ['at a lower privilege level', { vmpl: 1 }, {}, 'GUEST_POLICY'],
    ...['singleSocket', 'memAes256Xts', 'raplDisabled'].map((name) => [
      `without ${name}`,
      {},
      { guestPolicy: { [name]: true } },
      'GUEST_POLICY',
    ]),
    ...['tsme', 'ecc', 'raplDisabled', 'ciphertextHiding'].map((name) => [
      `on a host without ${name}`,
      {},
      { platformInfo: { [name]: true } },
      'TCB',
    ]),
    ['of another product', { product: 'Genoa' }, {}, 'MEASUREMENT'],
    ['with another image', { measurement: register }, {}, 'MEASUREMENT'],
    ['on another chip', {}, { chipIds: [hex('00', 64)] }, 'MEASUREMENT'],
    ['that was launched on old firmware', { launchTcb: { ...tcb, snp: 21 } }, {}, 'TCB'],
    ['that runs on old firmware', { reportedTcb: { ...tcb, snp: 21 } }, {}, 'TCB'],
    ['with an old FMC', {}, { minimumTcb: { ...tcb, fmc: 1 } }, 'TCB'],
  ])('refuses a guest %s', (_, changed, wanted, code) => {
    expect(() => guest(changed, wanted)).toThrow(refused(`MESH_ERR_ATTEST_${code}`));
  });
});

describe('appraise: process', () => {
  const NOW = 1e12;
  const software = { hardware: 'optional', process: { nodeKeys: ['key'] } };
  const evidence = (changed = {}) => ({
    kind: 'process',
    claims: { nodeKey: 'key', spore: 'digest', issuedAtMs: NOW, ...changed },
  });

  it.each([-3_600_000, 3_600_000])('accepts a clock that is off by %i ms', (skewMs) => {
    expect(appraise(evidence({ issuedAtMs: NOW + skewMs }), software, NOW)).toMatchObject({
      identity: 'digest',
      isHardware: false,
      measurements: [],
    });
  });

  it.each([
    ['SOFTWARE_ONLY', evidence(), { ...software, hardware: 'required' }],
    ['UNKNOWN_KEY', evidence({ nodeKey: 'other' }), software],
    ['CLOCK', evidence({ issuedAtMs: NOW - 3_600_001 }), software],
    ['CLOCK', evidence({ issuedAtMs: Number.MAX_SAFE_INTEGER }), software],
    ['TYPE', evidence(), { hardware: 'optional' }],
    ['TYPE', { kind: 'tdx', claims }, software],
    ['TYPE', { kind: 'sev-snp', claims: {} }, software],
  ])('refuses with %s, case %#', (code, attested, references) => {
    expect(() => appraise(attested, references, NOW)).toThrow(refused(`MESH_ERR_ATTEST_${code}`));
  });
});
