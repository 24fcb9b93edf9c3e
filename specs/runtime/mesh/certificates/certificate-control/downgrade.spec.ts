import { expect, it } from 'vitest';
import { refuseDowngrade } from '../../../../../runtime/mesh/certificates/certificate-control.ts';
import { inMemory } from '../../../../support/fabric-world.ts';

it.each([
  [['old'], { digest: 'old' }, false],
  [['old'], { digest: 'old', restart: true }, true],
  [['old'], { digest: 'new' }, true],
  [['new', 'old'], { digest: 'new' }, true],
  [[], { digest: 'new' }, false],
])(
  'if %j have certificates, refuseDowngrade asks the Coordinator before deploying %j: %s',
  async (certified, next, asks) => {
    await using world = inMemory();
    const row = { app: 'hello', instance: 'a', role: 'active', node: 'b-1' };
    const rows = [
      { ...row, digest: 'plain', identity: null },
      ...certified.map((digest) => ({
        ...row,
        digest,
        identity: { spiffeId: 'spiffe://a/hello' },
      })),
    ];
    const servers = { others: () => ['b'], view: () => [], links: { json: async () => rows } };
    let hasAsked = false;
    const ports = { certificates: { rehearse: async () => (hasAsked = true) } };
    await refuseDowngrade({ ...world, servers, ports, agents: [] }, { app: 'hello', ...next });
    expect(hasAsked).toBe(asks);
  },
);
