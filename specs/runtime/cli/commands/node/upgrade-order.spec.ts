import { describe, expect, it } from 'vitest';
import { upgradeOrder } from '../../../../../runtime/cli/commands/node/upgrade-order.ts';
import type { MachineView } from '../../../../../runtime/mesh/servers/servers.ts';

const server = (name: string, over: Partial<MachineView> = {}): MachineView => ({
  name,
  address: '10.0.0.1',
  isHere: false,
  state: 'alive',
  nodes: [name],
  data: [],
  isVoter: false,
  foreignKeys: [],
  hasStore: false,
  isLeading: false,
  version: '0.1.0',
  ...over,
});

describe('upgradeOrder', () => {
  it('upgrades etcd members after the other servers, and the leader last', () => {
    const servers = [
      server('alpha', { isVoter: true, isLeading: true }),
      server('beta', { isVoter: true }),
      server('gamma'),
      server('new', { version: '0.2.0' }),
      server('silent', { state: 'silent', version: null }),
    ];
    expect(upgradeOrder(servers, '0.2.0')).toEqual(['gamma', 'beta', 'alpha']);
    expect(upgradeOrder(servers, '0.1.0')).toEqual(['new']);
  });
});
