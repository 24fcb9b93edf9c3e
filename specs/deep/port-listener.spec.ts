import { describe, expect, it } from 'vitest';
import { createRealWorld } from '../support/processes-worlds.ts';
import { repetitions } from '../support/repetitions.ts';
import { until } from '../support/until.ts';

describe('listenerOf', () => {
  it('never reports a foreign listener while the process itself opens and closes the port', async () => {
    await using world = await createRealWorld();
    const port = await world.ports.pick();
    const tryOut = `const { createServer } = require('net');
(function again() { const one = createServer().listen(${port}, '127.0.0.1', () => one.close(again)); })()`;
    const identity = await world.processes.spawn(
      world.spec('', { command: process.execPath, args: ['-e', tryOut] }),
    );
    const seen = new Set<string>();
    await until(async () => {
      seen.add(await world.processes.listenerOf(identity, port));
      return seen.has('own') && seen.has('none');
    }, 'a port that is in use and free');
    for (let look = 0; look < repetitions(200, 1_000); look++)
      seen.add(await world.processes.listenerOf(identity, port));
    expect(seen).not.toContain('foreign');
  });
});
