import { once } from 'node:events';
import { createServer } from 'node:net';
import { describe, expect, it } from 'vitest';
import { systemRandom } from '../../../../runtime/system/random.system.ts';
import {
  createPortPicker,
  instancePorts,
  PORT_REST_MS,
} from '../../../../runtime/workload/process/port-picker.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

describe('instancePorts', () => {
  it.each([
    ['below the ephemeral ports', { from: 32_768, to: 60_999 }, { from: 10_240, to: 32_767 }],
    [
      'above the ephemeral ports if few are below',
      { from: 11_000, to: 60_999 },
      { from: 61_000, to: 65_535 },
    ],
    [
      'anywhere if the ephemeral range covers all ports',
      { from: 1_024, to: 65_535 },
      { from: 10_240, to: 65_535 },
    ],
  ])('are %s', (_, ephemeral, expected) => {
    expect(instancePorts(ephemeral)).toEqual(expected);
  });
});

describe('PortPicker', () => {
  it('reuses a port only after PORT_REST_MS', async () => {
    const clock = new VirtualClock();
    let fraction = systemRandom.fraction();
    const random = { ...systemRandom, fraction: () => fraction };
    const ports = createPortPicker({ clock, random });
    const free = createPortPicker({
      clock,
      random: { ...systemRandom, fraction: () => (fraction = systemRandom.fraction()) },
    });
    const port = await free.pick();
    expect(await ports.pick()).toBe(port);
    await clock.advance(PORT_REST_MS - 1);
    const code = 'MESH_ERR_PROCESS_PORTS_EXHAUSTED';
    await expect(ports.pick()).rejects.toMatchObject({ code, retryable: true });
    await clock.advance(1);
    expect(await ports.pick()).toBe(port);
  });

  it.each(['127.0.0.1', '0.0.0.0', '127.0.0.2'])(
    'skips a port that is in use on %s',
    async (host) => {
      const server = createServer().listen({ host, port: 0 });
      await once(server, 'listening');
      const address = server.address();
      const taken = address !== null && typeof address === 'object' ? address.port : 0;
      // The only port of the range: whether its neighbour is free is nobody's to say.
      const range = { from: taken, to: taken };
      const ports = createPortPicker({ clock: new VirtualClock(), random: systemRandom, range });
      const code = 'MESH_ERR_PROCESS_PORTS_EXHAUSTED';
      await expect(ports.pick()).rejects.toMatchObject({ code });
      server.close();
    },
  );
});
