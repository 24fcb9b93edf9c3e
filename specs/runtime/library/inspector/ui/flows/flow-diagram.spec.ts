import { describe, expect, it } from 'vitest';
import {
  flowToFollow,
  flowToMermaid,
  onlyGroup,
} from '../../../../../../runtime/library/inspector/ui/flows/flow-diagram.ts';

const code = (point: number): string => `#${point};`;

describe('flowToMermaid', () => {
  it('draws groups, replies, failures and gaps, and escapes what Mermaid would interpret', () => {
    const participants = [
      { id: 'a', name: 'Peer x;\n<b>#' },
      { id: 'b:1', name: 'Agent', group: 'node-1' },
      { id: 'c:1', name: 'service', group: 'node-1' },
    ];
    const steps = [
      { seq: 1, from: 'a', to: 'b:1', name: 'Plan', detail: '1.0.0', isInferred: true },
      { seq: 2, from: 'b:1', to: 'a', name: 'Ready', isReply: true },
      { seq: 9, from: 'c:1', to: 'b:1', name: 'ProcessExit', isFailure: true },
    ];
    expect(flowToMermaid({ title: 'Deploy', participants, steps }).split('\n')).toEqual([
      'sequenceDiagram',
      '  title Deploy',
      `  participant p1 as Peer x${code(59)} ${code(60)}b${code(62)}${code(35)}`,
      '  box transparent node-1',
      '    participant p2 as Agent',
      '    participant p3 as service',
      '  end',
      '  p1->>p2: Plan (1.0.0, inferred)',
      '  p2-->>p1: Ready',
      '  Note over p1: 6 steps were dropped',
      '  p3-xp2: ProcessExit',
      '',
    ]);
  });
});

describe('flowToFollow', () => {
  it.each([
    ['stays with a flow that is making progress', 'running', 1_000, 1],
    ['leaves a flow that has ended', 'succeeded', 1_000, 2],
    ['leaves a running flow that has been idle', 'running', 60_000, 2],
  ])('%s', (_, outcome, laterMs, followed) => {
    const flows = [
      { id: 1, outcome, updatedAtMs: 0 },
      { id: 2, outcome: 'succeeded', updatedAtMs: laterMs },
    ];
    expect(flowToFollow(flows, 1).id).toBe(followed);
  });
});

describe('onlyGroup', () => {
  it("keeps one agent's steps and the shared ones, or all if the flow has no such agent", () => {
    const participants = [{ id: 'f' }, { id: 'a', group: 'node-1' }, { id: 'b', group: 'node-10' }];
    const steps = ['ff', 'fa', 'fb', 'bf', 'aa'].map(([from, to]) => ({ from, to }));
    const shown = (group: string) =>
      onlyGroup({ participants, steps }, group).steps.map(({ from, to }) => from + to);
    expect(shown('node-1')).toEqual(['ff', 'fa', 'aa']);
    expect(shown('node-2')).toHaveLength(5);
  });
});
