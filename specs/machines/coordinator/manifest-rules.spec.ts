import { describe, expect, it } from 'vitest';
import { checkManifestRules } from '../../../machines/coordinator/manifest-rules.ts';
import {
  parseMeshManifest,
  policyFor,
} from '../../../machines/coordinator/mesh-manifest.schema.ts';
import { manifestSource } from '../../support/coordinator/coordinator-world.ts';

const [COORDINATOR, APP, OTHER] = ['c0', 'ab', 'ef'].map((byte) => byte.repeat(32)) as [
  string,
  string,
  string,
];
const NODE = '11'.repeat(32);
const coordinator = { name: 'c', role: 'coordinator', san: ['c'], nodeKeys: [NODE] };
const { nodeKeys: _, ...open } = coordinator;
const app = { name: 'app', role: 'workload', san: ['app'] };
const software = { process: { nodeKeys: [NODE] }, hardware: 'optional' };
const tcb = { bootloader: 1, tee: 1, snp: 1, microcode: 1 };
const sevSnp = [{ name: 'image', product: 'Milan', measurement: 'aa'.repeat(48), minimumTcb: tcb }];
const hardware = { sevSnp, hardware: 'required' };
const measured = (policy: object) => ({ ...policy, measurements: ['image'] });

const check = (policies: object, referenceValues: object = software): void =>
  checkManifestRules(parseMeshManifest(manifestSource({ policies, referenceValues })));

describe('checkManifestRules', () => {
  it.each<[string, object, object]>([
    ['a Coordinator by its node key', { [COORDINATOR]: coordinator, [APP]: app }, software],
    [
      'everything by its measurement',
      { [COORDINATOR]: measured(open), [APP]: measured(app) },
      hardware,
    ],
    ['two versions of one app under its name', { [APP]: app, [OTHER]: app }, software],
  ])('accepts %s', (_, policies, references) => {
    expect(() => check(policies, references)).not.toThrow();
  });

  it.each<[string, object, object, string]>([
    [
      'a Coordinator role that any agent could claim',
      { [COORDINATOR]: open },
      software,
      'any node could claim it',
    ],
    [
      'an edge role that any agent could claim',
      { [OTHER]: { ...open, role: 'edge' } },
      software,
      'any node could claim it',
    ],
    [
      'a Coordinator whose key counts for nothing',
      { [COORDINATOR]: { ...coordinator, nodeKeys: ['22'.repeat(32)] } },
      software,
      'not in referenceValues.process.nodeKeys',
    ],
    [
      'a Coordinator by its key where hardware is required',
      { [COORDINATOR]: coordinator },
      hardware,
      'lists no measurement',
    ],
    [
      'a workload without a measurement where hardware is required',
      { [APP]: app },
      hardware,
      'lists no measurement',
    ],
    [
      'an undefined measurement',
      { [APP]: { ...app, measurements: ['other'] } },
      hardware,
      'lists the measurement other',
    ],
    [
      'two apps that share an address',
      {
        [APP]: { ...app, san: ['app', '127.0.0.1'] },
        [OTHER]: { ...app, name: 'b', san: ['127.0.0.1'] },
      },
      software,
      'workload/app and workload/b share the name 127.0.0.1',
    ],
  ])('refuses %s', (_, policies, references, found) => {
    expect(() => check(policies, references)).toThrow(
      expect.objectContaining({
        code: 'MESH_ERR_COORDINATOR_MANIFEST_INVALID',
        message: expect.stringContaining(found),
      }),
    );
  });
});

describe('policyFor', () => {
  const claims = { nodeKey: NODE, spore: '', binary: '', instance: '', issuedAtMs: 0 };

  it('grants no role if an earlier manifest specifies neither a key nor a measurement', () => {
    const manifest = parseMeshManifest(
      manifestSource({ policies: { [COORDINATOR]: open, [APP]: app } }),
    );
    const proven = (identity: string) => ({
      identity,
      attested: { kind: 'process' as const, claims },
    });
    expect(policyFor(manifest, proven(COORDINATOR))).toBeUndefined();
    expect(policyFor(manifest, proven(APP))).toMatchObject({ name: 'app' });
  });

  it('falls back to the app’s policy for an unlisted version, but never to another role', () => {
    const manifest = parseMeshManifest(
      manifestSource({
        policies: { [APP]: { ...app, nodeKeys: [NODE] }, [COORDINATOR]: coordinator },
      }),
    );
    const proven = (identity: string, appIdentity: string, nodeKey = NODE) => ({
      identity,
      attested: { kind: 'process' as const, claims: { ...claims, nodeKey, appIdentity } },
    });
    expect(policyFor(manifest, proven(OTHER, APP))).toMatchObject({ name: 'app' });
    expect(policyFor(manifest, proven(OTHER, OTHER))).toBeUndefined();
    expect(policyFor(manifest, proven(OTHER, APP, '22'.repeat(32)))).toBeUndefined();
    expect(policyFor(manifest, proven(OTHER, COORDINATOR))).toBeUndefined();
  });
});
