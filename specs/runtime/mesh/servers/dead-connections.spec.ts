import { EventEmitter } from 'node:events';
import { expect, it } from 'vitest';
import { DeadConnections } from '../../../../runtime/mesh/servers/dead-connections.ts';

const socketFrom = (remoteAddress) =>
  Object.assign(new EventEmitter(), {
    remoteAddress,
    bytesRead: 0,
    destroyed: false,
    destroy() {
      this.destroyed = true;
    },
  });

// In each round the host is silent (s), refuses the probe (r), or is silent but sends data (d).
it.each([
  ['sssss', false],
  ['ssssss', true],
  ['rrrrrr', false],
  ['sssssrss', false],
  ['sssssrsss', true],
  ['sssssdssss', false],
  ['sssssdsssss', true],
])(
  'after the probe rounds %s, DeadConnections has closed the connection: %s',
  async (rounds, isClosed) => {
    let round;
    const [direct, relayed] = [socketFrom('127.0.0.2'), socketFrom('127.0.0.3')];
    const probe = async (host) => (round === 'r' || host !== '127.0.0.2' ? 'refused' : 'silent');
    const connections = new DeadConnections(probe);
    for (const socket of [direct, relayed]) connections.watch('b', socket);
    for (round of rounds) {
      if (round === 'd') direct.bytesRead++;
      await connections.round();
    }
    expect([direct.destroyed, relayed.destroyed]).toEqual([isClosed, false]);
  },
);
