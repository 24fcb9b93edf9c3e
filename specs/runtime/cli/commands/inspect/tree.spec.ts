import { stripVTControlCharacters } from 'node:util';
import { describe, expect, it } from 'vitest';
import { drawTree } from '../../../../../runtime/cli/commands/inspect/tree.ts';
import { EPOCH_MS, treeOf } from '../../../../support/control/records.ts';

describe('drawTree', () => {
  it('draws the supervision tree with states and restart counts', () => {
    const root = treeOf('mesh', [
      treeOf('mesh/edge', [{ ...treeOf('mesh/edge/listener'), lastRunAtMs: EPOCH_MS + 60_000 }]),
      treeOf('mesh/agents', [
        {
          ...treeOf('mesh/agents/a', [], 2),
          state: 'ready.steady',
          lastError: { code: 'MESH_ERR_X', message: 'The disk is full.', hint: '', atMs: EPOCH_MS },
        },
      ]),
    ]);
    const lines = drawTree(root, EPOCH_MS + 65_000).map(stripVTControlCharacters);
    expect(lines).toEqual([
      'mesh  running, 1m 5s',
      '├─ edge  running, 1m 5s',
      '│  └─ listener  running, 1m 5s, last run 5.0s ago',
      '└─ agents  running, 1m 5s',
      '   └─ a  running ready.steady, 2 restarts, 1m 5s, last error: The disk is full. (MESH_ERR_X), 1m 5s ago',
    ]);
  });
});
