import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { createEdge } from '../../../runtime/edge/edge.ts';
import { RoutingTable } from '../../../runtime/edge/routing-table.ts';
import { openHttps, type Https } from '../../../runtime/edge/tls/https.ts';
import {
  shareCertificates,
  type SharingParts,
} from '../../../runtime/mesh/ingress/edge-certificates.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { systemRandom } from '../../../runtime/system/random.system.ts';
import { createSecrets } from '../../../runtime/workload/secrets.fs.ts';
import { freePort } from '../../support/mesh/free-port.ts';
import { needs } from '../../support/needs.ts';
import { repeatedly } from '../../support/repeatedly.ts';
import { scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';
import { startPebble } from '../../runtime/edge/pebble.ts';

type Route = (request: { body: unknown }) => Promise<unknown>;

const serialOf = ({ certificates: { first } }: Https): string | undefined =>
  first && new X509Certificate(first.cert).serialNumber;

/** Machines whose questions to each other pass as JSON. The authority comes to the one that `serve` is called with. */
async function startServers() {
  const stack = new AsyncDisposableStack();
  const folder = stack.use(scratch());
  const port = await freePort();
  const pebble = stack.use(await startPebble(folder, port));
  const secrets = createSecrets(folder.file('secrets'));
  await secrets.seal('');
  const routes = new Map<string, Route>();
  const output: string[] = [];
  const problems: string[] = [];
  /** Machines that are known to be alive, and how often one was asked that did not answer. */
  const alive = new Set<string>();
  let unanswered = 0;
  let aheadMs = 0;
  const json = async (server: string, _: string, { body }: { body: unknown }) => {
    const route = routes.get(server);
    if (route === undefined && alive.has(server)) unanswered++;
    if (route === undefined) throw new Error(`${server} is gone.`);
    const text = JSON.stringify(await route({ body: JSON.parse(JSON.stringify(body)) }));
    output.push(text);
    return JSON.parse(text);
  };
  const start = (name: string, hasPort80 = true) => {
    const https = openHttps({
      acme: { email: 'me@example.com', directoryUrl: pebble.directoryUrl },
      folder: folder.file(name),
      hasPort80,
      clock: { ...systemClock, now: () => Date.now() + aheadMs },
      random: systemRandom,
      warn: (_, error) => problems.push(`${name}: ${String(error)}`),
    }) as Https;
    const servers = {
      identity: { settings: { name } },
      links: { json },
      route: (_: string, route: Route) => routes.set(name, route),
      view: () =>
        ['a', 'b', 'c'].map((one) => ({
          name: one,
          isHere: one === name,
          state: alive.has(one) ? 'alive' : 'silent',
        })),
    } as unknown as SharingParts['servers'];
    stack.use(shareCertificates({ servers, https, isPublic: true, secrets, clock: systemClock }));
    void https.start(
      () => ['shop.test'],
      async () => {},
    );
    stack.defer(() => https.orders.stop());
    stack.defer(repeatedly(systemClock, 1_000, () => https.orders.poll()));
    return https;
  };
  return {
    pebble,
    said: output,
    troubles: problems,
    start,
    alive,
    unanswered: () => unanswered,
    accountOf: (name: string) => readFileSync(folder.file(`${name}/acme/account.key`), 'utf8'),
    goAhead: (ms: number) => (aheadMs += ms),
    lose(name: string, https: Https) {
      https.orders.stop();
      routes.delete(name);
    },
    async serve({ certificates }: Https) {
      const listen = [{ host: '127.0.0.1', port }];
      const options = { routes: new RoutingTable(), clock: systemClock, port: 0 };
      const edge = createEdge({ ...options, listen, certificates });
      await edge.listen();
      stack.defer(async () => void (await edge.close(0)));
    },
    agree: (all: readonly Https[], not?: string) =>
      until(
        () =>
          all.every((one) => serialOf(one) !== not && serialOf(one) === serialOf(all[0] ?? one)),
        () => problems.join(),
      ),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

describe('shareCertificates', { ...needs('pebble', 'openssl'), tags: ['slow'] }, () => {
  it('lets one server order, another answer the challenge, and the rest renew if the first is lost', async () => {
    await using world = await startServers();
    const [a, b, c] = [world.start('a'), world.start('b', false), world.start('c', false)];
    await world.serve(c);
    await world.agree([a, b, c]);
    expect([world.accountOf('b'), world.accountOf('c')]).toEqual(
      Array(2).fill(world.accountOf('a')),
    );
    expect(world.said.join()).not.toContain('PRIVATE KEY');
    expect(c.certificates.httpChallenges.size).toBe(0);
    const first = serialOf(a);
    world.lose('a', a);
    world.goAhead(0.7 * (a.certificates.lifetimeOf('shop.test') ?? 0));
    await world.agree([b, c], first);
    expect(world.troubles).toEqual([]);
  });

  it('orders no certificate until every live server has responded', async () => {
    await using world = await startServers();
    world.alive.add('a');
    const b = world.start('b');
    await world.serve(b);
    // Twice is enough for one that is gone.
    await until(() => world.unanswered() > 3);
    expect(b.orders?.report()).toMatchObject({
      hosts: { 'shop.test': { isDue: true, isUnderWay: false } },
    });
    const a = world.start('a');
    await world.agree([a, b]);
    expect(world.accountOf('b')).toBe(world.accountOf('a'));
  });

  it("shows why another server's order failed, and places the next order itself", async () => {
    await using world = await startServers();
    await world.pebble.lead('shop.test', '127.0.0.9');
    const [a, b] = [world.start('a'), world.start('b')];
    await world.serve(a);
    await until(() => b.certificateOf('shop.test').problem !== null);
    expect(b.certificateOf('shop.test').problem).toMatch(/^on a: .*(?:refused|connect)/i);
    world.goAhead(15_000);
    await until(() => world.troubles.length > 1);
    expect(world.troubles.slice(0, 2).map((one) => one[0])).toEqual(['a', 'b']);
    await world.pebble.lead('shop.test', '127.0.0.1');
    world.goAhead(86_400_000);
    await world.agree([a, b]);
    await until(() => [a, b].every((one) => one.certificateOf('shop.test').problem === null));
  });
});
