import { once } from 'node:events';
import { connect } from 'node:net';
import { describe, expect, it } from 'vitest';
import { RoutingTable } from '../../../../runtime/edge/routing-table.ts';
import { Services } from '../../../../runtime/mesh/services/services.ts';
import { freePort } from '../../../support/mesh/free-port.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { until } from '../../../support/until.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

const dir = scratchPerSpec();

/** Opens the addresses of a runtime that takes over an app whose package is slow to read. */
async function takeOver() {
  const [clock, port, manifest] = [new VirtualClock(), await freePort(), Promise.withResolvers()];
  const watch = (value) => (listener) => (listener(value), () => {});
  const services = new Services({
    paths: { services: dir.file('services'), instances: dir.path },
    fabric: {
      watchPlans: watch([{ app: 'shop', digest: 'one', intent: 'run' }]),
      watchEndpoints: watch([]),
      instances: async () => [],
    },
    repo: { manifest: () => manifest.promise },
    routes: new RoutingTable(),
    picker: { pick: async () => port },
    clock,
    warn: () => {},
    predecessorDrained: new Promise(() => {}),
    directServices: [],
  });
  const opened = services.open((socket) => socket.destroy());
  return { clock, port, manifest, opened, [Symbol.asyncDispose]: () => services.close(0) };
}

describe('Services during a handover', () => {
  it('listens before the previous runtime is told to release the addresses', async () => {
    await using world = await takeOver();
    let isOpen = false;
    void world.opened.then(() => (isOpen = true));
    await world.clock.advance(1_500);
    await new Promise((resolve) => void setTimeout(resolve, 100));
    expect(isOpen).toBe(false);
    world.manifest.resolve({});
    await world.opened;
    await once(connect(world.port, '127.0.0.1').end(), 'connect');
  });

  it("stops waiting for a package before the edge's own start times out", async () => {
    await using world = await takeOver();
    let isOpen = false;
    void world.opened.then(() => (isOpen = true));
    await world.clock.advance(4_000);
    await until(() => isOpen, 'the addresses');
  });
});
