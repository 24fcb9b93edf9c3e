import { readFileSync, readdirSync } from 'node:fs';
import { createMachine } from 'xstate';
import { describe, expect, it } from 'vitest';
import { chartOf } from '../../../../../runtime/library/charts/chart.ts';
import type { Migrate } from '../../../../../runtime/library/testing/releases/check-release.ts';
import { readChart } from '../../../../../runtime/library/testing/releases/read-chart.ts';
import {
  checkRelease,
  savedRelease,
  startTestTree,
} from '../../../../../runtime/library/testing/index.ts';
import { openJournal } from '../../../../../runtime/library/storage/journal/journal.sqlite.ts';
import {
  DAY,
  flattenTier,
  plan,
  planModel,
  type PlanRelease,
} from '../../../../support/plan-releases.ts';
import { scratch } from '../../../../support/scratch.ts';
import { errorWith } from '../../../../support/thrown-code.ts';
import { VirtualClock } from '../../../../support/virtual-clock.ts';

const firstPlan = readChart(
  'plan.json',
  JSON.stringify(savedRelease(plan(), { model: planModel })),
);
const shortTrial = {
  states: { trial: { after: { [14 * DAY]: 'charging' }, on: { cancel: 'ended' } } },
};

describe('checkRelease', () => {
  const chargeAgain: Migrate = (saved) =>
    (saved as { value: string }).value === 'active'
      ? { ...(saved as object), value: 'charging' }
      : saved;
  const needsEvent = {
    src: 'charge',
    input: ({ event }: { event: { card: { id: string } } }) => event.card.id,
  };
  const quiet = { initial: 'quiet', states: { quiet: { on: { pay: '#plan.charging' } } } };

  it.each<[string, PlanRelease, string[], Migrate?]>([
    ['nothing changes', {}, []],
    [
      'a renamed state is declared',
      { trial: 'trialing', renamed: { states: { trial: 'trialing' } } },
      [],
    ],
    [
      'a renamed actor is declared',
      { charge: 'chargeCard', renamed: { actors: { charge: 'chargeCard' } } },
      [],
    ],
    ['a state gains substates', { states: { suspended: quiet } }, []],
    ['a state is renamed', { trial: 'trialing' }, ['held trial']],
    ['an actor is renamed', { charge: 'chargeCard' }, ['held charging']],
    ['a state of a child machine is renamed', { waiting: 'pausing' }, ['held pastDue']],
    ['a timer is removed', { states: { trial: { on: { cancel: 'ended' } } } }, ['ends trial']],
    ['a delay is shortened', shortTrial, ['shifts trial']],
    [
      'the only invocation is removed',
      { states: { pastDue: {} } },
      ['stranded pastDue', 'ends pastDue'],
    ],
    [
      'the way to the end is removed',
      { states: { suspended: {} } },
      ['stranded pastDue', 'stranded suspended'],
    ],
    [
      'a child machine loses its end',
      { dunningStates: { over: {} } },
      ['stranded pastDue', 'stranded pastDue'],
    ],
    ['a state becomes final', { states: { suspended: { type: 'final' } } }, ['held suspended']],
    ['`migrate` goes back to a charge', {}, ['ends active', 'begins active'], chargeAgain],
    [
      'a new invocation needs the event',
      { states: { suspended: { invoke: needsEvent, on: { pay: 'charging' } } } },
      ['held suspended'],
    ],
  ])('reports what happens if %s', async (_, release, expected, migrate) => {
    const { isOk, findings } = await checkRelease(firstPlan, plan({ version: '2', ...release }), {
      migrate,
    });
    expect([isOk, findings.map(({ type, sample }) => `${type} ${sample}`)]).toEqual([
      expected.length === 0,
      expected,
    ]);
  });

  it('accepts only the listed kinds of change, and reports that a new version is needed', async () => {
    const outcomes = [];
    for (const [version, accepted] of [
      ['1', 'shifts'],
      ['2', 'shifts'],
      ['2', 'ends'],
    ] as const) {
      const { isOk, needsNewVersion } = await checkRelease(
        firstPlan,
        plan({ version, ...shortTrial }),
        { accept: [accepted] },
      );
      outcomes.push([isOk, needsNewVersion]);
    }
    expect(outcomes).toEqual([
      [true, true],
      [true, false],
      [false, false],
    ]);
  });

  it('migrates only if the version was raised, and suspends actors saved by a newer version', async () => {
    const fail = (): never => {
      throw new Error('migrated');
    };
    expect((await checkRelease(firstPlan, plan(), { migrate: fail })).isOk).toBe(true);
    expect((await checkRelease(firstPlan, plan(), { migrate: fail, version: '2' })).isOk).toBe(
      false,
    );
    expect((await checkRelease(firstPlan, plan({ version: '0' }))).findings).toMatchObject([
      { type: 'held' },
    ]);
  });

  it('covers the states that no sample reaches', async () => {
    const old = savedRelease(plan(), { model: { samples: [] } });
    expect((await checkRelease(old, plan())).findings).toEqual([]);
    for (const release of [{ trial: 'trialing' }, { charge: 'chargeCard' }, { waiting: 'pausing' }])
      expect((await checkRelease(old, plan(release))).findings).toMatchObject([{ type: 'held' }]);
  });

  it('finds the stored row on which `migrate` throws, read-only and while the journal is in use', async () => {
    using dir = scratch();
    const file = dir.file('shop.sqlite');
    const journal = openJournal({ path: file, clock: new VirtualClock() });
    const worker = { id: 'own', logic: plan(), resume: 'snapshot' } as const;
    const other = { ...worker, id: 'other', logic: createMachine({ id: 'other' }) };
    const keyed = {
      id: 'plan',
      type: 'supervisor',
      strategy: 'simple_one_for_one',
      keyed: {},
      children: [worker],
    } as const;
    const tree = await startTestTree(
      { id: 'shop', type: 'supervisor', children: [keyed, worker, other] },
      { journal },
    );
    for (const path of ['plan/ann', 'plan/bob', 'own'])
      tree.send(
        `shop/${path}` as never,
        { type: 'start', tier: path === 'plan/bob' ? null : { name: 'gold' } } as never,
      );
    await tree.settle();
    const files = () =>
      readdirSync(dir.path).map((name) => [name, readFileSync(dir.file(name), 'latin1')]);
    const check = async (options: object) => {
      const before = files();
      const result = await checkRelease(firstPlan, plan({ version: '2' }), {
        migrate: flattenTier,
        ...options,
      });
      expect(files()).toEqual(before);
      return result;
    };
    const found = {
      stored: 3,
      findings: [{ type: 'held', reachable: 0, stored: 1, sample: 'shop/plan/bob' }],
    };
    expect(await check({})).toMatchObject({ isOk: true, stored: 0 });
    expect(await check({ journal: file })).toMatchObject(found);
    await tree.stop();
    journal.close();
    expect(await check({ journal: file })).toMatchObject(found);
    expect(await check({ journal: file, path: 'shop/own' })).toMatchObject({
      isOk: true,
      stored: 1,
    });
    await expect(check({ journal: dir.file('absent') })).rejects.toMatchObject({
      code: 'MESH_ERR_JOURNAL_UNAVAILABLE',
    });
  });
});

const order = (packed: string, unpaid = 'draft') =>
  createMachine({
    id: 'order',
    initial: 'open',
    states: {
      open: {},
      closing: {
        type: 'parallel',
        states: {
          pack: { initial: 'boxed', states: { boxed: {}, [packed]: {} } },
          bill: { initial: unpaid, states: { [unpaid]: {}, paid: { type: 'final' } } },
        },
      },
      closed: { type: 'final' },
    },
  } as never);

const old = readChart('old.json', JSON.stringify(chartOf(order('taped'))));
const statesOf = async (machine: ReturnType<typeof order>, migrate?: Migrate) =>
  (await checkRelease(old, machine, { migrate })).states;
const refused = async (...args: Parameters<typeof statesOf>) =>
  (await statesOf(...args)).filter(({ canContinue }) => !canContinue);

describe('checkRelease of a chart without records', () => {
  it('checks each state in which an actor could have been saved', async () => {
    expect(await statesOf(order('taped'))).toEqual(
      [
        'open',
        'closing.pack.boxed',
        'closing.pack.taped',
        'closing.bill.draft',
        'closing.bill.paid',
      ].map((state) => ({ state, canContinue: true })),
    );
  });

  it('lists the states that no longer exist, with a reason', async () => {
    expect(await refused(order('glued'))).toEqual([
      {
        state: 'closing.pack.taped',
        canContinue: false,
        reason: expect.stringContaining('taped') as string,
      },
    ]);
  });

  it('runs the migration first, and treats a migration error as a refusal', async () => {
    const migrate = (snapshot: unknown): unknown =>
      JSON.parse(JSON.stringify(snapshot).replace('taped', 'glued'));
    expect(await refused(order('glued'), migrate)).toEqual([]);
    const failing = () => {
      throw new Error('too old');
    };
    expect(await refused(order('taped'), failing)).toHaveLength(5);
  });

  it('rejects a file that is not a chart', () => {
    expect(() => readChart('a.json', '{}')).toThrow(errorWith('MESH_ERR_CHART_OLD', 'a.json'));
  });
});
