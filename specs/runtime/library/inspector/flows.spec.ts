import { expect, it } from 'vitest';
import { startTestTree } from '../../../../runtime/library/testing/index.ts';
import { listFlows, waitForFlow } from '../../../../runtime/library/inspector/flows.ts';
import { laneGroups } from '../../../../runtime/library/inspector/ui/flows/flow-diagram.ts';
import { flowsView } from '../../../../runtime/library/inspector/views/flows-view.ts';
import { FlowRecord } from '../../../../runtime/library/flows/flow-log.ts';

it("flowsView shows only a tree's own flows, and waitForFlow finds the newest match", async () => {
  const spec = { id: 'root', type: 'supervisor', children: [] };
  await using tree = await startTestTree(spec);
  await using other = await startTestTree(spec);
  const [own, foreign] = [tree, other].map((source) => {
    const record = new FlowRecord().open('recovery', 'one of two');
    record.step(source, { from: 'a', to: 'b', name: 'ping' });
    return record.id;
  });
  expect(listFlows({ tree })).toMatchObject([{ id: own }]);
  expect(flowsView({ what: 'flows' }, [{ tree }]).flows).toMatchObject([{ id: own }]);
  const shown = [own, foreign].map((id) => flowsView({ what: 'flow', id }, [{ tree }])?.id);
  expect(shown).toEqual([own, undefined]);
  expect(await waitForFlow(({ title }) => title === 'one of two')).toMatchObject({ id: foreign });
});

it('laneGroups separates adjacent groups with similar names', () => {
  const lanes = ['web', 'web', 'web-2', undefined, undefined].map((group) => ({ group }));
  expect(laneGroups(lanes).map(({ first }) => first)).toEqual([0, 2, 3, 4]);
});
