import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, it } from 'vitest';
import { createEdge } from '../../../runtime/edge/edge.ts';
import { RoutingTable } from '../../../runtime/edge/routing-table.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { listeningPorts } from '../../../runtime/workload/process/tcp-listeners.ts';
import { eventually, until } from '../../support/until.ts';

it('the edge leaves no port open if it is closed while it starts listening', async () => {
  const edge = createEdge({
    port: 0,
    listen: ['127.0.0.2', '127.0.0.3'].map((host) => ({ host, port: 0 })),
    routes: new RoutingTable({ allowedHosts: [] }),
    clock: systemClock,
  });
  const listening = edge.listen();
  // The ports open one after the other, and the first takes one tick.
  await new Promise((resolve) => void process.nextTick(resolve));
  await edge.close(1_000);
  const { port, ports } = await listening;
  // The duplicate of a listening socket closes a few turns of the event loop later.
  await eventually(() => {
    expect([port, ...ports].filter((one) => listeningPorts().has(one))).toEqual([]);
  });
});

it('the edge gives a new connection its full grace period if the process stalled before closing', async () => {
  let [stalledMs, ticks] = [0, 0];
  const clock = {
    ...systemClock,
    monotonicNow: () => systemClock.monotonicNow() + stalledMs,
    setTimeout: (callback, ms) => (ticks++, systemClock.setTimeout(callback, ms)),
  };
  const routes = new RoutingTable({ allowedHosts: [] });
  const edge = createEdge({ port: 0, routes, clock, limits: { keepAliveTimeoutMs: 600_000 } });
  const client = connect((await edge.listen()).port, '127.0.0.1');
  const response = text(client);
  await until(() => edge.counters().connections === 1);
  stalledMs = 300_000;
  const closed = edge.close(600_000, 200_000);
  const before = ticks;
  await until(() => client.readableEnded || ticks > before + 1);
  if (client.writable) client.write('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n');
  expect(await response).toMatch(/^HTTP\/1.1 \d{3}/);
  await closed;
});
