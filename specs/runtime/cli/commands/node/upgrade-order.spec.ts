import { describe, expect, it } from 'vitest';
import { upgradeOrder } from '../../../../../runtime/cli/commands/node/upgrade-order.ts';
import type { MachineView } from '../../../../../runtime/mesh/servers/servers.ts';

const machine = (name: string, over: Partial<MachineView> = {}): MachineView => ({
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
  it('leaves those that keep the plans for the end, and the one that leads for the very end', () => {
    const machines = [
      machine('alpha', { isVoter: true, isLeading: true }),
      machine('beta', { isVoter: true }),
      machine('gamma'),
      machine('new', { version: '0.2.0' }),
      machine('silent', { state: 'silent', version: null }),
    ];
    expect(upgradeOrder(machines, '0.2.0')).toEqual(['gamma', 'beta', 'alpha']);
    expect(upgradeOrder(machines, '0.1.0')).toEqual(['new']);
  });
});
