import { describe, expect, it } from 'vitest';
import { listFlows, waitForFlow } from '../../../../runtime/library/inspector/flows.ts';
import { FlowRecord } from '../../../../runtime/library/flows/flow-log.ts';

const source = { snapshotOf: () => undefined };
const ping = { from: 'a', to: 'b', name: 'ping' };

describe('the flow log', () => {
  it('keeps the newest 100 flows of each kind', () => {
    const deployment = new FlowRecord().open('deployment', 'old');
    for (let count = 1; count <= 130; count++) new FlowRecord().open('sync', `sync ${count}`);
    const syncs = listFlows({ kind: 'sync' });
    expect([syncs.length, syncs[0].title]).toEqual([100, 'sync 31']);
    expect(listFlows({ kind: 'deployment' }).at(-1).id).toBe(deployment.id);
  });

  it('keeps the first 200 and the latest 100 steps of a flow', () => {
    const record = new FlowRecord();
    for (let count = 0; count < 1_000; count++) record.step(source, ping);
    const { steps, stepCount } = record.flow();
    expect([stepCount, steps.length, steps[199].seq, steps[200].seq]).toEqual([
      1_000, 300, 200, 901,
    ]);
  });
});

describe('waitForFlow', () => {
  it('resolves when a flow starts to match', async () => {
    const record = new FlowRecord().open('recovery', 'awaited');
    const waiting = waitForFlow(({ id, outcome }) => id === record.id && outcome === 'succeeded');
    record.step(source, ping);
    await Promise.resolve();
    record.setOutcome('succeeded');
    expect(await waiting).toMatchObject({ title: 'awaited', steps: [ping] });
  });

  it('awaits a predicate, misses no change meanwhile, and does not wait beyond its timeout', async () => {
    const record = new FlowRecord().open('recovery', 'checked slowly');
    const waiting = waitForFlow(async ({ id, outcome }) => {
      if (id === record.id && outcome !== 'succeeded') record.setOutcome('succeeded');
      return id === record.id && outcome === 'succeeded';
    });
    expect(await waiting).toMatchObject({ id: record.id, outcome: 'succeeded' });
    await expect(waitForFlow(() => new Promise(() => {}), { timeoutMs: 1 })).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_FLOW_TIMED_OUT',
    });
  });

  it('rejects at its timeout, and when it is aborted', async () => {
    await expect(waitForFlow(() => false, { timeoutMs: 1 })).rejects.toMatchObject({
      code: 'MESH_ERR_INSPECT_FLOW_TIMED_OUT',
    });
    const controller = new AbortController();
    const waiting = waitForFlow(() => false, { signal: controller.signal });
    controller.abort('enough');
    await expect(waiting).rejects.toBe('enough');
  });
});
