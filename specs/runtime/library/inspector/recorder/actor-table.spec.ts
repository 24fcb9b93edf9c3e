import { expect, it } from 'vitest';
import { Recorder } from '../../../../../runtime/library/inspector/recorder/recorder.ts';
import {
  childrenOf,
  overviewOf,
  treeRows,
  withSaved,
} from '../../../../../runtime/library/inspector/ui/tree-rows.ts';
import { savedDetails } from '../../../../../runtime/library/inspector/views/cluster-view.ts';
import {
  ACTOR,
  bug,
  log,
  machineOf,
  releases,
  wrapped,
} from '../../../../support/durable/family.ts';

it("a sleeping actor's child machines have not ended, and are read from the journal", async () => {
  await using app = releases('keyed');
  await app.start(
    wrapped(
      machineOf({ initial: 'idle', states: { idle: {} }, on: { 't.go': { actions: log() } } }),
      ['invoke', 'spawn'],
    ),
  );
  const recorder = new Recorder(app.tree);
  const details = { childPath: `${ACTOR}//kid/kid`, context: { log: ['t.go'] } };
  await app.send(ACTOR, 't.go');
  expect(recorder.detailsOf(`${ACTOR}/kid/kid`)).toMatchObject(details);

  await app.tree.advance(120_000);
  expect(recorder.all().ended).toEqual([]);
  expect((await savedDetails(app.tree, ACTOR, recorder)).children).toMatchObject([
    { path: `${ACTOR}/kid` },
  ]);
  expect(await savedDetails(app.tree, `${ACTOR}/kid/kid`, recorder)).toMatchObject({
    ...details,
    saved: { state: 'idle' },
  });

  const { savedRows } = await savedDetails(app.tree, `${ACTOR}/kid`, recorder);
  expect(savedRows).toHaveLength(3);
  const running = new Map(recorder.all().actors.map((row) => [row.path, row]));
  expect(treeRows(childrenOf(withSaved(running, savedRows)), new Set()).slice(-3)).toMatchObject([
    { depth: 2, row: { path: ACTOR, status: 'saved' } },
    { depth: 3, row: { path: `${ACTOR}/kid` } },
    { depth: 4, row: { path: `${ACTOR}/kid/kid`, state: 'idle' } },
  ]);
});

it.each(['durable', 'keyed'])(
  'a %s actor that keeps crashing keeps its row and its count',
  async (kind) => {
    await using app = releases(kind);
    await app.start(wrapped(machineOf({ after: { 100: { actions: bug } } }), ['invoke']));
    const recorder = new Recorder(app.tree);
    await app.send(ACTOR, 'create');
    await app.tree.advance(5000);

    const crashes = app.tree.reports.filter(({ type }) => type === 'crash').length;
    const { actors, ended } = recorder.all();
    expect(crashes).toBeGreaterThan(3);
    expect(overviewOf(actors)).toMatchObject({ crashed: 1, restarts: crashes - 1 });
    expect(ended.findLast(({ id }) => id === 'kid').status).toBe('crashed');
  },
);

it('a crashed keyed actor ends with its supervisor', async () => {
  await using app = releases('keyed');
  await app.start(machineOf({ after: { 100: { actions: bug } } }));
  const recorder = new Recorder(app.tree);
  await app.send(ACTOR, 'create');
  await app.tree.advance(5000);
  await app.tree.stop();
  await new Promise(setImmediate);

  const { actors, ended } = recorder.all();
  expect(actors.map(({ path }) => path)).toEqual([app.tree.path]);
  expect(ended.findLast(({ endedFrom }) => endedFrom === ACTOR).status).toBe('crashed');
  expect(ended.filter(({ endedFrom }) => endedFrom === 'app/a')).toMatchObject([
    { status: 'stopped' },
  ]);
});
