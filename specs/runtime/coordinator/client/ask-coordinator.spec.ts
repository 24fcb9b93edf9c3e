import { statSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { COORDINATOR_IDENTITY } from '../../../../machines/coordinator/identities.ts';
import { codeOf, CodedError } from '../../../../machines/kernel/coded-error.ts';
import { refuse } from '../../../../runtime/coordinator/attested-tls/exchange.ts';
import { askCoordinator } from '../../../../runtime/coordinator/client/ask-coordinator.ts';
import {
  addressesOf,
  sourceOf,
  nodeKeyOf,
} from '../../../../runtime/coordinator/client/coordinator-link.ts';
import { checkIssued } from '../../../../runtime/coordinator/client/identity-files.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { keyId } from '../../../../runtime/workload/spore/signing.ts';
import { issuerOf, nodeKey } from '../../../support/attest/attested-world.ts';
import { rpcWorld } from '../../../support/attest/rpc-world.ts';
import { createMeshAuthority, newKey } from '../../../support/certificates/authority.ts';
import { scratch } from '../../../support/scratch.ts';
import { certifiedWorld } from '../../../support/mesh/certified-world.ts';

const { publicKey, secretKey } = nodeKey;
/** Of the node and of the Coordinator at once: who is who is told by what is proved with it. */
const NODE_KEY = { name: 'node', id: keyId(publicKey), publicKey, secretKey };
const KEY_HEX = Buffer.from(publicKey).toString('hex');
const WORKLOAD = 'ab'.repeat(32);
const FACTS = { spore: WORKLOAD, binary: 'cd'.repeat(32), instance: 'hello-1' };
const going = new AbortController().signal;
const mesh = createMeshAuthority();
const key = newKey();

const { issued } = mesh.issue('workload/hello', key);
const give = () => ({
  meshCaCert: issued.meshAuthority,
  certChain: issued.chain,
  rootCaCert: issued.root,
});
const refuseWith = (code) => () => {
  throw CodedError.fromJSON({ code, message: 'Refused.' });
};

/** A server with this handler, proving to be a Coordinator unless said otherwise. */
async function front(newMeshCert, identity = COORDINATOR_IDENTITY, listen = {}) {
  const issuer = issuerOf(identity);
  const rpc = await rpcWorld({ meshApi: { newMeshCert }, listen: { issuer, ...listen } });
  return { ...rpc, address: rpc.world.listener };
}

type Address = Awaited<ReturnType<typeof front>>['address'];

const ask = (addresses: readonly Address[], keys: readonly string[] = [KEY_HEX]) =>
  askCoordinator(
    {
      addresses: () => Promise.resolve(addresses),
      keys,
      nodeKey: NODE_KEY,
      clock: systemClock,
    },
    FACTS,
    key,
    going,
  );
const outcome = (...given: Parameters<typeof ask>): Promise<unknown> =>
  ask(...given).then(
    () => 'given',
    (error: unknown) => codeOf(error),
  );

describe('askCoordinator', () => {
  it('returns the certificate that the Coordinator issued for its key', async () => {
    await using at = await front(give);
    const given = await ask([at.address]);
    expect(checkIssued(given, key, Date.now())).toMatchObject({
      spiffeId: 'spiffe://mesh.local/workload/hello',
    });
    expect(given.secret).toBeUndefined();
  });

  it('tries the next Coordinator if one is unreachable or not ready', async () => {
    await using down = await front(give, COORDINATOR_IDENTITY, {
      onConnection: ({ socket }) => refuse(socket, { code: 'MESH_ERR_COORDINATOR_NO_MANIFEST' }),
    });
    await using at = await front(give);
    const closedPort = { host: '127.0.0.1', port: 1 };
    expect(await outcome([closedPort, down.address, at.address])).toBe('given');
    expect(await outcome([down.address, closedPort])).toBe('MESH_ERR_CERTIFICATE_UNAVAILABLE');
    expect(await outcome([])).toBe('MESH_ERR_CERTIFICATE_UNAVAILABLE');
  });

  it('retries once if the manifest changed during the request', async () => {
    let asked = 0;
    const closing = refuseWith('MESH_ERR_RPC_UNAVAILABLE');
    await using once = await front(() => (asked++ === 0 ? closing : give)());
    expect(await outcome([once.address])).toBe('given');
    asked = 0;
    await using always = await front(() => {
      asked++;
      return closing();
    });
    expect(await outcome([always.address])).toBe('MESH_ERR_CERTIFICATE_UNAVAILABLE');
    expect(asked).toBe(2);
  });

  it('reports clock skew as a clock error, not as a key error', { tags: ['slow'] }, async () => {
    await using world = await certifiedWorld();
    await world.certify([]);
    const clock = { ...systemClock, now: () => Date.now() + 3 * 3_600_000 };
    const asking = await sourceOf(world.link, world.home);
    await expect(askCoordinator({ ...asking, clock }, FACTS, key, going)).rejects.toMatchObject({
      code: 'MESH_ERR_CERTIFICATE_UNAVAILABLE',
      details: { code: 'MESH_ERR_ATTEST_CLOCK' },
      message: expect.stringContaining('minutes behind'),
      hint: expect.stringContaining('clock'),
    });
  });

  it('does not try another Coordinator after a refusal', async () => {
    let asked = 0;
    await using strict = await front(refuseWith('MESH_ERR_COORDINATOR_NOT_AUTHORISED'));
    await using other = await front(() => asked++);
    const error = await ask([strict.address, other.address]).catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({
      code: 'MESH_ERR_CERTIFICATE_REFUSED',
      retryable: false,
      details: { code: 'MESH_ERR_COORDINATOR_NOT_AUTHORISED' },
      message: expect.stringContaining('MESH_ERR_COORDINATOR_NOT_AUTHORISED'),
    });
    expect(asked).toBe(0);
  });

  it.each([
    ['has another key', COORDINATOR_IDENTITY, ['ee'.repeat(32)]],
    ['attests another identity', WORKLOAD, [KEY_HEX]],
  ])('sends no request to a server that %s', async (_, identity, keys) => {
    let requests = 0;
    await using at = await front(() => requests++, identity);
    expect(await outcome([at.address], keys)).toBe('MESH_ERR_CERTIFICATE_UNTRUSTED');
    expect(requests).toBe(0);
  });
});

describe('addressesOf', () => {
  const keys = ['ab'.repeat(32)];

  it('parses host names, IPv4 and IPv6 addresses with a port', () => {
    expect(addressesOf({ addresses: ['c.example:7443', '127.0.0.1:1', '[::1]:2'], keys })).toEqual([
      { host: 'c.example', port: 7443 },
      { host: '127.0.0.1', port: 1 },
      { host: '::1', port: 2 },
    ]);
  });

  it.each<[string, readonly string[], readonly string[]]>([
    ['no address', [], keys],
    ['an address without a port', ['c.example'], keys],
    ['port 0', ['c.example:0'], keys],
    ['a port above 65535', ['c.example:65536'], keys],
    ['an address with a scheme', ['https://c.example:1'], keys],
    ['a bare IPv6 address', ['::1:1'], keys],
    ['no key', ['c.example:1'], []],
    ['a short key', ['c.example:1'], ['ab']],
    ['a key in upper case', ['c.example:1'], ['AB'.repeat(32)]],
  ])('refuses %s', (_, addresses, pinned) => {
    expect(() => addressesOf({ addresses, keys: pinned })).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_CERTIFICATE_LINK' }),
    );
  });
});

describe('nodeKeyOf', () => {
  it('creates one private key per state directory, and reuses it', async () => {
    using folder = scratch();
    const { id } = await nodeKeyOf(folder.path);
    expect((await nodeKeyOf(folder.path)).id).toBe(id);
    expect(statSync(folder.file('keys/node.key')).mode & 0o777).toBe(0o600);
  });
});
