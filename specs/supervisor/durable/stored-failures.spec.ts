import { describe, expect, it } from 'vitest';
import { journalOperations } from '../../../runtime/library/storage/journal/operations.ts';
import RECORDS from '../../support/durable/family-failures.json' with { type: 'json' };
import { failingFamilies } from '../../support/durable/family-failures.ts';
import { ACTOR, releases } from '../../support/durable/family.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';

describe.each(['durable', 'keyed'])('a %s actor that 0.4.0 stored with a failed child', (kind) => {
  const fixed = (on?) => failingFamilies(() => ({}), on);

  async function suspended(shape) {
    const app = releases(kind);
    app.journal.commit([{ path: ACTOR, record: RECORDS[shape], ids: [] }]);
    await app.start(fixed()[shape]);
    await app.tree.advance(100);

    const report = JSON.stringify(app.tree.reports.find(({ type }) => type === 'set_aside'));
    expect(report).toContain('MESH_ERR_JOURNAL_CHILD_FAILED');
    expect(report).toMatch(/kid.*out of stock/);
    return app;
  }

  it.each(Object.keys(RECORDS))('is suspended until a repair: %s', async (shape) => {
    await using app = await suspended(shape);
    const { cluster } = app.tree;
    if (cluster) await cluster.repair(ACTOR, await cluster.get(ACTOR));
    else {
      const operations = journalOperations(app.journal, new VirtualClock());
      await operations.repair(ACTOR, await operations.show(ACTOR));
      await app.start(fixed()[shape]);
    }

    await app.send(ACTOR, 'add');
    const { context, children } = await app.tree.read(ACTOR);
    expect(context.count).toBe(2);
    expect(Object.keys(children)).toEqual(shape === 'spawned' ? ['sibling'] : ['kid', 'sibling']);
  });

  it('continues in a release that handles the error', async () => {
    await using app = await suspended('spawned');
    await app.start(fixed({ 'xstate.error.actor.kid': { actions: () => {} } }).spawned);
    await app.send(ACTOR, 'add');
    expect((await app.tree.read(ACTOR)).context.count).toBe(2);
  });
});
