import { once } from 'node:events';
import { createServer } from 'node:net';
import { describe, expect, it } from 'vitest';
import { addressList } from '../../../../runtime/edge/origin.ts';
import { proxyTrust } from '../../../../runtime/mesh/ingress/proxy-trust.ts';
import { HomeMigration } from '../../../../runtime/mesh/migration/home-migration.ts';
import { oldHome } from '../../../support/old-values.ts';
import { RawClient, codeIn, getAt, startEdgeFor } from '../../edge/edge-world.ts';

const VISITOR = '192.0.2.1';
const FORWARDED = `X-Forwarded-For: ${VISITOR}\r\nX-Forwarded-Host: front.example\r\n`;
const REFUSED = 'MESH_ERR_EDGE_PROXY_UNTRUSTED';
const hosts = [{ host: 'shop.example', path: '/' }];
const listen = [{ host: '127.0.0.1', port: 0 }];

const mirror = ({ headers }, response) =>
  response.end(`${headers['x-forwarded-for']} ${headers['x-forwarded-host']}`);
const outcomeOf = (reply: string) => codeIn(reply) ?? reply.split('\r\n\r\n')[1];

function edgeOf(paths, settings, app = {}, options = {}) {
  const { trustedProxies, ...refusals } = proxyTrust(paths, settings);
  const trust = { ...refusals, trustedProxies: addressList(trustedProxies) };
  return startEdgeFor(mirror, {}, { hosts, ...app }, { ...trust, ...options });
}

/** What a forwarded request to the local port gets from an open app, and from one with `allowFrom`. */
async function outcomes(paths, settings) {
  await using open = await edgeOf(paths, settings);
  await using gated = await edgeOf(paths, settings, { gate: { allowFrom: [VISITOR] } });
  const request = getAt('shop.example', '/', FORWARDED);
  return [outcomeOf(await open.ask(request)), outcomeOf(await gated.ask(request))];
}

const SERVED = `${VISITOR} shop.example`;

describe('proxyTrust', () => {
  it.each([
    [{}, [REFUSED, REFUSED]],
    [{ trustedProxies: ['127.0.0.1'] }, [SERVED, SERVED]],
    [{ trustedProxies: [] }, ['127.0.0.1 shop.example', 'MESH_ERR_EDGE_ADDRESS_DENIED']],
  ])('with %j gives a forwarded request %j', async (settings, expected) => {
    await using home = oldHome();
    expect(await outcomes(home.paths, settings)).toEqual(expected);
  });

  it('ignores forwarding headers at a public address by default', async () => {
    await using home = oldHome();
    await using world = await edgeOf(home.paths, { listen }, {}, { listen });
    const client = new RawClient(world.ports[0]).send(getAt('shop.example', '/', FORWARDED));
    expect(outcomeOf(await client.closed())).toBe('127.0.0.1 shop.example');
  });

  it('trusts a local proxy that is said to use the PROXY protocol', async () => {
    await using home = oldHome();
    const settings = { proxyProtocol: true };
    await using world = await edgeOf(home.paths, settings, {}, settings);
    const header = `PROXY TCP4 ${VISITOR} 127.0.0.1 1 80\r\n`;
    const request = getAt('shop.example', '/', 'X-Forwarded-For: 192.0.2.2\r\n');
    expect(outcomeOf(await world.ask(header + request))).toBe(SERVED);
  });

  it("passes on the calling app's client and host at a service address", async () => {
    await using home = oldHome();
    await using service = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
    await once(service, 'listening');
    const appListeners = {
      open: async (adopt) => void service.on('connection', (socket) => adopt(socket, 'app')),
      close: async () => {},
    };
    await using _ = await edgeOf(home.paths, {}, {}, { appListeners });
    const client = new RawClient(service.address().port).send(getAt('127.0.0.1', '/', FORWARDED));
    expect(outcomeOf(await client.closed())).toBe(`${VISITOR} front.example`);
  });
});

describe('a mesh that 0.6.0 has used', () => {
  async function upgraded(request, edge, release = '0.6.0') {
    const home = oldHome();
    await home.fabric.registerAgent({ node: 'node-1', cpuMilli: 0, memoryMb: 0 });
    await home.set({}, {}, request);
    if (release) home.usedBy(release);
    (await HomeMigration.begin(home.paths, edge)).finish();
    return home;
  }

  it.each([
    ['a domain', { hosts }, {}, [SERVED, REFUSED]],
    ["only the dashboard's domain", {}, { pageHost: 'mesh.example' }, [SERVED, REFUSED]],
    ['no domain', {}, {}, [REFUSED, REFUSED]],
    ['a public address', { hosts }, { listen }, [REFUSED, REFUSED]],
  ])('assumes a local proxy or not, if it has %s', async (_, request, edge, expected) => {
    await using home = await upgraded(request, edge);
    expect(await outcomes(home.paths, {})).toEqual(expected);
  });

  it('is told from a restored backup, which has no home.json', async () => {
    await using home = await upgraded({ hosts }, {}, null);
    expect(await outcomes(home.paths, {})).toEqual([REFUSED, REFUSED]);
  });

  it.each([{ trustedProxies: [] }, { listen }])('forgets the assumption with %j', async (edge) => {
    await using home = await upgraded({ hosts }, {});
    proxyTrust(home.paths, edge);
    expect(await outcomes(home.paths, {})).toEqual([REFUSED, REFUSED]);
  });
});
