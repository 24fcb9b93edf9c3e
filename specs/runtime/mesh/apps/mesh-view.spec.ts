import { describe, expect, it } from 'vitest';
import { pairPath } from '../../../../actors/workload/paths.ts';
import { staleAgents } from '../../../../runtime/mesh/apps/mesh-view.ts';

const slot = { app: 'shop', node: 'beta-1', ordinal: 0 };

describe('staleAgents', () => {
  it.each([
    ['a healthy instance on a full disk', { isFull: true, row: 'healthy' }, false],
    ['an instance that its server calls unknown', { row: 'unknown' }, true],
    ['an instance that its server calls gone', { row: 'gone' }, true],
    ['no instance on a full disk', { isFull: true }, true],
    ['no instance on a disk with space', {}, false],
    ['an own report that failed', { failed: slot }, true],
    ['a failed report of a slot that was removed', { failed: { ...slot, ordinal: 1 } }, false],
  ])('judges a stored report by %s', (_, { isFull = false, row, failed }, isStale) => {
    const mesh = {
      ports: { unreported: new Set(failed ? [pairPath(failed)] : []) },
      servers: { serverOf: () => 'beta', hasFullDisk: () => isFull },
    };
    const view = { assignments: [slot], reports: [{ ...slot, state: 'serving' }] };
    const rows = row ? [{ ...slot, state: row }] : [];
    expect([...staleAgents(mesh, view, rows)]).toEqual(isStale ? ['beta-1'] : []);
  });
});
