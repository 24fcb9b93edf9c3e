/** Who may speak to whom, line by line. */
import { describe, expect, it } from 'vitest';
import type { CoordinatorView } from '../../../../runtime/coordinator/coordinator-view.ts';
import { accessLines, type AccessFacts } from '../../../../runtime/dashboard/views/access-view.ts';
import { meshView } from '../../../../runtime/dashboard/views/mesh-view.ts';
import type { AppStatus, CertificateView } from '../../../../runtime/workload/mesh-status.ts';
import { createFakeMesh } from '../../../support/control/fake-mesh.ts';
import {
  CERTIFICATES,
  DIGEST_1,
  deploymentOf,
  statusOf,
} from '../../../support/control/records.ts';
import { guardedMesh, recoveringCoordinator } from '../../../support/inspector/sample-mesh.ts';

const [EDGE, REFUSED] = CERTIFICATES as readonly [CertificateView, CertificateView];
const CERTIFICATE: CertificateView = {
  ...REFUSED,
  state: 'renewing',
  spiffeId: 'spiffe://mesh.local/workload/hello',
};

function app(name: string, ...schemes: readonly ('http' | 'https')[]): AppStatus {
  const run = { app: name, digest: DIGEST_1 };
  const endpoints = schemes.map((scheme, index) => ({
    app: name,
    url: `${scheme}://127.0.0.1:${String(30_000 + index)}`,
    node: 'node-1',
    instance: `${name}-${String(index)}`,
    generation: 1,
    expiresAtMs: 0,
  }));
  return { ...statusOf(name, [deploymentOf(run, 1, 'succeeded')]), endpoints };
}

const BARE: AccessFacts = {
  edgeUrl: 'http://127.0.0.1:8080',
  apps: [],
  certificates: [],
  coordinator: undefined,
};

/** Each line in short, by who speaks to whom. */
const summaryOf = (facts: Partial<AccessFacts>): Record<string, readonly string[]> =>
  Object.fromEntries(
    accessLines({ ...BARE, ...facts }).map(({ from, to, over, guard, meaning }) => [
      `${from.name} → ${to.name}`,
      [over, guard, meaning],
    ]),
  );

const coordinator = (changes: Partial<CoordinatorView> = {}): CoordinatorView => ({
  ...recoveringCoordinator(),
  ...changes,
});

describe('accessLines', () => {
  it('shows only open access to the edge for an empty mesh', () => {
    expect(accessLines(BARE)).toEqual([
      {
        from: { name: 'clients', spiffeId: null },
        to: { name: 'edge', spiffeId: null },
        over: 'plain HTTP',
        guard: 'open',
        meaning: 'Any process on this server can send requests to every app.',
      },
    ]);
  });

  it.each([
    ['http://localhost:80', 'Any process on this server'],
    ['http://[::1]:8080', 'Any process on this server'],
    ['http://0.0.0.0:8080', 'Anyone who can reach 0.0.0.0:8080'],
    ['http://mesh.example:8080', 'Anyone who can reach mesh.example:8080'],
  ])('describes who can reach an edge at %s', (edgeUrl, who) => {
    expect(summaryOf({ edgeUrl })['clients → edge']?.[2]).toBe(
      `${who} can send requests to every app.`,
    );
  });

  it("derives each app's protocol from its endpoints, and sorts apps by name", () => {
    const apps = [app('plain', 'http'), app('idle'), app('hello', 'https', 'https')];
    const lines = accessLines({ ...BARE, apps, certificates: [EDGE, CERTIFICATE] });
    expect(lines.slice(1, 4)).toEqual([
      {
        from: { name: 'edge', spiffeId: 'spiffe://mesh.local/edge/edge' },
        to: { name: 'hello', spiffeId: 'spiffe://mesh.local/workload/hello' },
        over: 'mutual TLS',
        guard: 'proven',
        meaning:
          'The edge connects to hello over TLS and accepts only the identity workload/hello. hello is expected to reject clients without a mesh certificate.',
      },
      expect.objectContaining({
        over: 'nothing',
        guard: 'silent',
        meaning: 'idle has no healthy instances, so the edge sends it no requests.',
      }),
      expect.objectContaining({
        over: 'plain HTTP',
        guard: 'open',
        meaning:
          'The edge connects to plain over plain HTTP, and so can any process on this server.',
      }),
    ]);
  });

  it('marks an app as open while any instance serves plain HTTP', () => {
    const apps = [app('hello', 'https', 'http', 'http')];
    expect(summaryOf({ apps, certificates: [EDGE] })['edge → hello']).toEqual([
      'mutual TLS, plain HTTP',
      'open',
      'The edge connects to hello over TLS and accepts only the identity workload/hello. Any process on this server can reach 2 of 3 instances over plain HTTP.',
    ]);
  });

  it.each([
    ['expired', [{ ...EDGE, state: 'expired' as const }]],
    ['none', []],
  ])("marks TLS as broken if the edge's certificate is: %s", (word, certificates) => {
    expect(summaryOf({ apps: [app('hello', 'https')], certificates })['edge → hello']).toEqual([
      'mutual TLS',
      'broken',
      `hello requires TLS, but the edge has no valid certificate (${word}), so it sends hello no requests.`,
    ]);
  });

  it('counts instances with a certificate, and lists those without one', () => {
    const shop = { ...CERTIFICATE, app: 'shop', instance: 'shop-1' };
    const certificates = [
      EDGE,
      CERTIFICATE,
      { ...CERTIFICATE, instance: 'hello-2' },
      shop,
      REFUSED,
    ];
    const apps = [app('docs', 'http'), app('hello', 'https'), app('shop', 'https')];
    expect(summaryOf({ certificates, apps })['instances → instances']).toEqual([
      'mutual TLS',
      'proven',
      'Instances with a mesh certificate: 2 of hello and 1 of shop. A mesh certificate is expected for connections to hello and shop. No valid certificate: hello-1 (refused).',
    ]);
    const plain = { certificates: [EDGE, CERTIFICATE], apps: [app('hello', 'http')] };
    expect(summaryOf(plain)['instances → instances']).toEqual([
      'mutual TLS',
      'silent',
      'Instances with a mesh certificate: 1 of hello. No app serves TLS, so the certificates are not checked.',
    ]);
    const many = Array.from({ length: 6 }, () => REFUSED);
    expect(summaryOf({ certificates: [EDGE, ...many] })['instances → instances']).toEqual([
      'mutual TLS',
      'silent',
      'No instance has a mesh certificate. No valid certificate: hello-1 (refused), hello-1 (refused), hello-1 (refused), hello-1 (refused) and 2 more.',
    ]);
  });

  it('describes what the current manifest admits, and the running apps that it omits', () => {
    const other = app('docs', 'http');
    const docs = { ...other, plan: { ...other.plan, digest: 'ee'.repeat(32) as typeof DIGEST_1 } };
    const lines = summaryOf({ coordinator: coordinator(), apps: [app('hello', 'http'), docs] });
    expect(lines).toMatchObject({
      'instances, edge → Coordinator': [
        'attested TLS',
        'proven',
        'An instance gets a certificate if its evidence proves that it runs a package of hello or shop. The edge also gets a certificate. No policy matches the current package of docs, so it gets no certificate.',
      ],
      'Coordinators → Coordinators': [
        'attested TLS',
        'proven',
        'Coordinators recover their state from each other. Evidence must be signed by one of the 2 node keys in the manifest.',
      ],
      'owners → Coordinator': [
        'TLS with their key',
        'proven',
        'The next manifest can be set by the owner of 1 key; the state can be recovered by the owner of any of 2 keys.',
      ],
      'clients → Coordinator': ['TLS', 'open', expect.stringContaining('127.0.0.1:8443')],
    });
  });

  it('lists no package if the policies are hidden or empty', () => {
    const apps = [app('hello')];
    const asking = (changes: Partial<CoordinatorView>) =>
      summaryOf({ coordinator: coordinator(changes), apps })['instances, edge → Coordinator']?.[2];
    expect(asking({ policyCount: 300 })).toBe(
      'A certificate is issued to a client whose evidence matches one of the 300 policies.',
    );
    expect(asking({ policies: [], policyCount: 0 })).toBe(
      'The manifest lists no packages, so no instance gets a certificate. No policy matches the current package of hello, so it gets no certificate.',
    );
  });

  it('marks Coordinator access as open if its policy lists no node keys', () => {
    const policies = coordinator().policies.map((one) => ({ ...one, nodeKeys: null }));
    expect(summaryOf({ coordinator: coordinator({ policies }) })).toMatchObject({
      'Coordinators → Coordinators': [
        'attested TLS',
        'open',
        expect.stringContaining('any agent with accepted software evidence'),
      ],
    });
  });

  it('shows that a Coordinator without state issues no certificates, and omits owners', () => {
    const empty = { generation: null, policies: [], policyCount: 0, owners: null, address: null };
    expect(summaryOf({ coordinator: coordinator(empty) })).toEqual({
      'clients → edge': expect.anything(),
      'instances, edge → Coordinator': [
        'attested TLS',
        'silent',
        'The Coordinator has no state in memory, so it issues no certificates.',
      ],
    });
  });
});

describe('meshView', () => {
  it("builds the access rows from the mesh's parts", async () => {
    const { access } = await meshView(guardedMesh());
    expect(access).toMatchObject({ available: true, hiddenApps: 0 });
    expect(access.rows.map(({ guard }) => guard)).toContain('proven');
  });

  it('marks access as unavailable if one part fails, and still shows the other parts', async () => {
    const failed = () => Promise.reject(new Error('it does not answer'));
    const page = await meshView({ ...createFakeMesh(), certificates: failed });
    expect(page).toMatchObject({
      access: { available: false, why: 'it does not answer' },
      certificates: { available: false, why: 'it does not answer' },
      coordinator: { available: false, why: 'This mesh has no Coordinator.' },
    });
  });
});
