import { describe, expect, it } from 'vitest';
import { certificatePath, EDGE_CERTIFICATE } from '../../../../actors/workload/paths.ts';
import type { CertificateContext } from '../../../../machines/workload/certificate-rules.ts';
import {
  certificateOf,
  certificateRows,
  certificateState,
  certificateWarnings,
} from '../../../../runtime/mesh/certificates/certificate-view.ts';
import type { MeshParts } from '../../../../runtime/mesh/compose.ts';
import {
  INSTALLED,
  SUBJECT,
} from '../../../../runtime/built-in-machines/models/certificate-model.ts';
import { instanceRecord } from '../../../../runtime/built-in-machines/models/workload-samples.ts';

const NONE: CertificateContext = {
  subject: SUBJECT,
  jitter: 0,
  certificate: null,
  failures: 0,
  failure: null,
  renewals: 0,
};
const REFUSAL = { code: 'MESH_ERR_CERTIFICATE_REFUSED', message: 'No policy.', isFinal: true };

type Seen = Parameters<typeof certificateState>[0];

/** A mesh of which only these actors are there. */
const meshOf = (actors: Readonly<Record<string, Seen>>) =>
  ({
    tree: { snapshotOf: (path: string) => actors[path] },
    fabric: {
      instances: () =>
        Promise.resolve(
          ['hello-2', 'hello-1', 'plain-1'].map((instance) => instanceRecord({ instance })),
        ),
    },
  }) as unknown as MeshParts;

describe('certificateState', () => {
  it.each<[string, Seen['value'], Partial<CertificateContext>, string]>([
    ['reads its files', 'reading', {}, 'obtaining'],
    ['is requesting a certificate', { missing: 'obtaining' }, {}, 'obtaining'],
    ['waits to retry', { missing: 'waiting' }, { failures: 2 }, 'obtaining'],
    ['was refused', { missing: 'refused' }, { failure: REFUSAL }, 'refused'],
    ['retries after a refusal', { missing: 'obtaining' }, { failure: REFUSAL }, 'refused'],
    ['has a certificate', { held: 'fresh' }, { certificate: INSTALLED }, 'valid'],
    ['is renewing its certificate', { held: 'renewing' }, { certificate: INSTALLED }, 'renewing'],
    ['waits to retry a renewal', { held: 'waiting' }, { certificate: INSTALLED }, 'renewing'],
    ['has an expired certificate', { missing: 'waiting' }, { certificate: INSTALLED }, 'expired'],
  ])('returns the state of a certificate actor that %s', (_, value, context, state) => {
    expect(certificateState({ value, context: { ...NONE, ...context } })).toBe(state);
  });
});

describe('certificateRows', () => {
  it("lists the edge's certificate first, then the certificates of instances", async () => {
    const valid: Seen = { value: { held: 'fresh' }, context: { ...NONE, certificate: INSTALLED } };
    const refused: Seen = { value: { missing: 'refused' }, context: { ...NONE, failure: REFUSAL } };
    const rows = await certificateRows(
      meshOf({
        [EDGE_CERTIFICATE]: valid,
        [certificatePath('node-1', 'hello-1')]: valid,
        [certificatePath('node-1', 'hello-2')]: refused,
      }),
    );
    expect(rows).toEqual([
      {
        app: null,
        node: null,
        instance: null,
        state: 'valid',
        spiffeId: INSTALLED.spiffeId,
        serialNumber: '4a',
        notAfter: '1970-01-01T01:00:00.000Z',
        renewAt: '1970-01-01T00:30:00.000Z',
        renewals: 0,
        failure: null,
      },
      expect.objectContaining({ app: 'hello', node: 'node-1', instance: 'hello-1' }),
      expect.objectContaining({
        instance: 'hello-2',
        state: 'refused',
        spiffeId: null,
        notAfter: null,
        renewAt: null,
        failure: 'MESH_ERR_CERTIFICATE_REFUSED: No policy.',
      }),
    ]);
  });

  it('is empty without a Coordinator', async () => {
    expect(await certificateRows(meshOf({}))).toEqual([]);
    expect(certificateOf(meshOf({}), instanceRecord())).toBeNull();
  });
});

describe('certificateWarnings', () => {
  const inHours = (hours: number): string => new Date(hours * 3_600_000).toISOString();
  const row = { app: 'shop', renewAt: inHours(12), notAfter: inHours(24) };
  const commandsFor = (more: object): string[] =>
    certificateWarnings([{ ...row, ...more }], 0).map(({ command }) => command);

  it('warns eight weeks before the CA certificate expires', () => {
    expect(commandsFor({ authorityNotAfter: inHours(57 * 24) })).toEqual([]);
    expect(commandsFor({ authorityNotAfter: inHours(55 * 24) })).toEqual(['mesh cert rotate']);
  });

  it('warns about an old certificate that is still served hours after its renewal', () => {
    expect(commandsFor({ served: { notAfter: inHours(11) } })).toEqual([]);
    expect(commandsFor({ served: { notAfter: inHours(5) } })).toEqual(['mesh restart shop']);
  });
});
