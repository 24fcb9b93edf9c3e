import { describe, expect, it } from 'vitest';
import {
  parseMeshManifest,
  policyFor,
} from '../../../machines/coordinator/mesh-manifest.schema.ts';
import { hexList, itChecksFields } from '../../support/field-cases.ts';
import { isAccepted } from '../../support/thrown-code.ts';

const [APP, KEY, OTHER] = hexList(3);
const [SHA384] = hexList(1, 96);
const policy = { name: 'app', role: 'workload', san: ['app'] };
const minimumTcb = { bootloader: 1, tee: 1, snp: 1, microcode: 1 };
const snp = { product: 'Milan', measurement: SHA384, minimumTcb };
const tdx = {
  mrTd: SHA384,
  rtMrs: hexList(4, 96),
  xfam: '0'.repeat(16),
  tcbStatuses: ['UpToDate'],
};
const manifest = {
  kind: 'MeshManifest',
  version: 1,
  trustDomain: 'mesh.local',
  policies: { [APP]: policy },
  workloadOwnerKeyDigests: [],
  seedShareOwnerKeys: [],
  referenceValues: {
    process: { nodeKeys: [KEY] },
    sevSnp: [snp],
    tdx: [tdx],
    hardware: 'optional',
  },
};

describe('parseMeshManifest', () => {
  const policies = (count: number) => Object.fromEntries(hexList(count).map((id) => [id, policy]));
  const ended = { id: 'a', trustedUntil: '2026-01-01T00:00:00Z' };
  const isValid = (one) =>
    isAccepted(() => parseMeshManifest(one), 'MESH_ERR_COORDINATOR_MANIFEST_INVALID');

  itChecksFields(isValid, manifest, {
    trustDomain: [
      ['a', '1a.b2'],
      ['A', '*.a', '10', 'a.10', '10.0.0.1'],
    ],
    policies: [[policies(1_024)], [{}, policies(1_025), { [`${APP}0`]: policy }]],
    [`policies.${APP}.name`]: [['a'], ['a/b', '']],
    [`policies.${APP}.san`]: [[['::1', '10.0.0.1', 'a.b']], [[], ['*.a'], ['a', 'a']]],
    [`policies.${APP}.workloadSecretId`]: [
      ['a', 'shop/db'],
      ['../a', 'a b'],
    ],
    [`policies.${APP}.signers`]: [
      [[KEY], hexList(16)],
      [[], hexList(17)],
    ],
    [`policies.${APP}.measurements`]: [[['a', 'b']], [[], ['-a'], ['a-']]],
    roots: [[[ended, { id: 'b' }]], [[], [ended], [{ id: 'a' }, { id: 'a' }], [{ id: 'x' }]]],
    revoked: [[['shop-1']], [[''], hexList(513)]],
    'referenceValues.hardware': [[], ['required']],
    'referenceValues.process.nodeKeys': [[[KEY, OTHER]], [[], [KEY, KEY]]],
    'referenceValues.sevSnp': [
      [[snp, { ...snp, product: 'Turin', minimumTcb: { ...minimumTcb, fmc: 1 } }]],
      [[]],
    ],
    'referenceValues.sevSnp.0.minimumTcb.fmc': [[0], [1]],
    'referenceValues.sevSnp.0.chipIds': [[hexList(1, 128)], [hexList(65, 128)]],
    'referenceValues.sevSnp.0.guestPolicy': [[{ smt: false }], [{ debug: true }]],
    'referenceValues.sevSnp.0.platformInfo': [[{ ecc: true }], [{ ecc: 1 }]],
    'referenceValues.tdx': [[[tdx, tdx]], [[]]],
    'referenceValues.tdx.0.tcbStatuses': [[['UpToDate', 'OutOfDate']], [[], ['Revoked']]],
    'referenceValues.tdx.0.minTcbEvaluationDataNumber': [[18], [-1]],
  });
});

describe('policyFor', () => {
  const process = (claims = {}) => ({
    attested: { kind: 'process', claims: { nodeKey: KEY, instance: 'app-1', ...claims } },
  });
  const hardware = (...measurements: string[]) => ({ attested: { kind: 'tdx' }, measurements });

  it.each([
    ['no evidence', {}, {}, false],
    ['a process', process(), {}, true],
    ['a revoked instance', process({ instance: 'app-0' }), {}, false],
    ['a listed signer', process({ signer: KEY }), { signers: [KEY] }, true],
    ['another signer', process({ signer: OTHER }), { signers: [KEY] }, false],
    ['an unknown signer', process(), { signers: [KEY] }, false],
    ['a listed measurement', hardware('b'), { measurements: ['a', 'b'] }, true],
    ['another measurement', hardware('c'), { measurements: ['a', 'b'] }, false],
    ['hardware, if the policy lists no measurement', hardware('a'), {}, false],
  ])('selects the correct policy, if any, for %s', (_, proven, fields, isGranted) => {
    const policies = { [APP]: { ...policy, ...fields } };
    const found = policyFor(
      { ...manifest, policies, revoked: ['app-0'] },
      { identity: APP, ...proven },
    );
    expect(found).toBe(isGranted ? policies[APP] : undefined);
  });
});
