import { assign, createMachine, fromPromise } from 'xstate';
import { describe, expect, it } from 'vitest';
import { restoreState, type ResumeOptions } from '../../../../supervisor/index.ts';
import {
  afterCrash,
  contextOf,
  durable,
  outcomeOf,
  program,
  tallyThat,
} from '../../../support/durable-world.ts';
import { MemoryJournal } from '../../../support/memory-journal.ts';
import { child } from '../../../support/supervised.ts';
import { settle } from '../../../support/virtual-clock.ts';

const tally = tallyThat(() => {});
const record = (more: object): string =>
  JSON.stringify({
    format: 1,
    machine: 'tally',
    savedAtMs: 0,
    snapshot: { status: 'active', value: 'open', context: { count: 7 }, children: {} },
    ...more,
  });

async function started(journal: MemoryJournal, resume: Parameters<typeof durable>[1] = 'snapshot') {
  const world = await program(journal, [durable(tally, resume)]);
  return { world, [Symbol.asyncDispose]: () => world[Symbol.asyncDispose]() };
}

describe('an incompatible record', () => {
  const fail = (): never => {
    throw new Error('too old');
  };
  const migrating = (migrate: (snapshot: unknown) => unknown) => ({ version: '2', migrate });
  describe.each<[string, object, Partial<ResumeOptions>, string]>([
    ['has a newer format', { format: 2 }, {}, 'NEWER'],
    ['has a newer version', { version: '2.10' }, { version: '2.9' }, 'NEWER'],
    ['has a version where the machine has none', { version: '1' }, {}, 'NEWER'],
    ['has a version that cannot be compared', { version: 'b' }, { version: 'a' }, 'NEWER'],
    ['is of another machine', { machine: 'other' }, {}, 'FOREIGN'],
    ['makes `migrate` throw', {}, migrating(fail), 'REFUSED'],
    ['is lost by `migrate`', {}, migrating(() => undefined), 'REFUSED'],
    [
      'loses its context in `migrate`',
      {},
      migrating(() => ({ status: 'active', value: 'open' })),
      'REFUSED',
    ],
  ])('because it %s', (_, fields, options, reason) => {
    const [text, code] = [record(fields), `MESH_ERR_JOURNAL_SNAPSHOT_${reason}`];

    it('is left unchanged, and the child is suspended while the tree starts', async () => {
      const journal = new MemoryJournal();
      journal.forge('root/a', text);
      const spec = durable(tally, { from: 'snapshot', ...options });
      await using world = await program(
        journal,
        [spec, child('b')],
        {},
        { strategy: 'one_for_all' },
      );
      expect(world.told()).toEqual(['set_aside a', 'start b']);
      await world.crash('b');
      await world.clock.advance(600_000);
      expect(world.children()).toEqual(['a:stopped', 'b:2']);
      expect(world.tree.describe().children[0]?.suspended).toMatchObject({
        cause: { code: 'MESH_ERR_JOURNAL_SNAPSHOT_HELD', cause: { code } },
      });
      expect([journal.load('root/a')?.record, journal.quarantined()]).toEqual([text, []]);
    });

    it.each([{ onMisfit: 'fresh' }, { remember: false }] as const)(
      'is quarantined with %o',
      async (fresh) => {
        const journal = new MemoryJournal();
        journal.forge('root/a', text);
        await using it = await started(journal, { from: 'snapshot', ...options, ...fresh });
        expect(contextOf(it.world)).toEqual({ count: 0 });
        expect(journal.quarantined()).toMatchObject([{ path: 'root/a', code, record: text }]);
      },
    );
  });
});

describe('a damaged record, with `onMisfit: fresh`,', () => {
  const fresh = { from: 'snapshot', onMisfit: 'fresh' } as const;

  it.each(['{"format":1,', '{"count":7}'])(
    'is quarantined, and the child starts fresh: %s',
    async (text) => {
      const code = 'MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED';
      const journal = new MemoryJournal();
      journal.forge('root/a', text);
      await using it = await started(journal, fresh);
      expect(contextOf(it.world)).toEqual({ count: 0 });
      expect(it.world.told('quarantine')).toEqual(['quarantine a']);
      expect(journal.quarantined()).toMatchObject([{ path: 'root/a', code, record: text }]);
    },
  );

  it('is quarantined together with its event ids after a torn write', async () => {
    const journal = new MemoryJournal();
    await using first = await started(journal);
    await first.world.tree.sendDurably('root/a', { type: 'add', by: 7 } as never, { id: 'x' });
    const disk = afterCrash(journal);
    disk.tear('root/a');
    await using it = await started(disk, fresh);
    const [said] = it.world.reports;
    expect(said).toMatchObject({ cause: { code: 'MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED' } });
    const again = it.world.tree.sendDurably('root/a', { type: 'add', by: 7 } as never, { id: 'x' });
    expect([await again, contextOf(it.world)]).toEqual([{ isDuplicate: false }, { count: 7 }]);
  });
});

describe('an older record', () => {
  const options = { from: 'snapshot', version: '2' } as const;

  it('is loaded unchanged', async () => {
    const journal = new MemoryJournal();
    journal.forge('root/a', record({ version: '1.9' }));
    await using it = await started(journal, options);
    expect(contextOf(it.world)).toEqual({ count: 7 });
  });

  it('is migrated to the current version', async () => {
    const journal = new MemoryJournal();
    journal.forge('root/a', record({ version: '1' }));
    const migrate = (snapshot: unknown) => ({ ...(snapshot as object), context: { count: 70 } });
    await using it = await started(journal, { ...options, migrate });
    await it.world.tree.sendDurably('root/a', { type: 'add', by: 1 } as never);
    expect(journal.recordOf('root/a')).toMatchObject({
      version: '2',
      snapshot: { context: { count: 71 } },
    });
  });
});

describe('restoreState', () => {
  const release = (state: string) =>
    createMachine({
      id: 'order',
      initial: 'open',
      states: { open: { on: { review: state } }, [state]: {} },
    });
  const stateOf = (world: Awaited<ReturnType<typeof program>>): unknown =>
    (world.tree.snapshotOf('root/a') as { value?: unknown } | undefined)?.value;

  it('lets a release with a migration resume a snapshot that an earlier release quarantined', async () => {
    const journal = new MemoryJournal();
    const first = await program(journal, [durable(release('reviewing'))]);
    await first.tree.sendDurably('root/a', { type: 'review' });
    let disk = afterCrash(journal);
    const fresh = { from: 'snapshot', onMisfit: 'fresh' } as const;
    const second = await program(disk, [durable(release('approving'), fresh)]);
    expect([stateOf(second), second.told('quarantine')]).toEqual(['open', ['quarantine a']]);
    disk = afterCrash(disk);
    expect([restoreState(disk, 'root/b', 1), restoreState(disk, 'root/a', 1)]).toEqual([
      false,
      true,
    ]);
    const migrate = (old: unknown) => ({ ...(old as object), value: 'approving' });
    const resume = { from: 'snapshot', version: '2', migrate } as const;
    await using third = await program(disk, [durable(release('approving'), resume)]);
    expect([stateOf(third), third.told('quarantine')]).toEqual(['approving', []]);
  });

  it('resets the crash count that caused the quarantine', async () => {
    const journal = new MemoryJournal();
    journal.forge('root/a', record({ failures: 3 }));
    const limited = durable(tally, { from: 'snapshot', failuresMax: 3 });
    await using first = await program(journal, [limited]);
    expect(contextOf(first)).toEqual({ count: 0 });
    const disk = afterCrash(journal);
    restoreState(disk, 'root/a', 1);
    await using second = await program(disk, [limited]);
    expect(contextOf(second)).toEqual({ count: 7 });
  });
});

describe('a snapshot that crashes the actor on resume', () => {
  /** In `bad` it asks for an effect that fails at once. */
  const brittle = createMachine({
    id: 'brittle',
    context: { count: 0 },
    initial: 'good',
    states: {
      good: { on: { spoil: 'bad', add: { actions: assign({ count: 1 }) } } },
      bad: { invoke: { src: fromPromise(() => Promise.reject(new Error('bad state'))) } },
    },
  });
  const state = (world: Awaited<ReturnType<typeof program>>): unknown =>
    (world.tree.snapshotOf('root/a') as { value?: unknown } | undefined)?.value;

  it('is quarantined after `failuresMax` consecutive crashes', async () => {
    const journal = new MemoryJournal();
    await using world = await program(journal, [
      durable(brittle, { from: 'snapshot', failuresMax: 3 }),
    ]);
    await world.notify('a', 'spoil');
    await settle(30);
    expect(world.told('crash', 'quarantine')).toEqual([
      ...Array.from({ length: 4 }, () => 'crash a'),
      'quarantine a',
    ]);
    expect(state(world)).toBe('good');
  });

  it('is kept if the crashes began with a new release', async () => {
    const journal = new MemoryJournal();
    const states = { ...brittle.config.states, bad: {} };
    const first = await program(journal, [
      durable(createMachine({ ...brittle.config, states } as never)),
    ]);
    await first.tree.sendDurably('root/a', { type: 'spoil' });
    const disk = afterCrash(journal);
    await using world = await program(disk, [durable(brittle)]);
    await world.clock.advance(600_000);
    expect([world.children(), disk.quarantined()]).toEqual([['a:stopped'], []]);
  });

  it('is quarantined after failuresMax crashes, counted across process restarts', async () => {
    let disk = new MemoryJournal();
    const resume = { from: 'snapshot', failuresMax: 2 } as const;
    const told: string[][] = [];
    for (let run = 0; run < 4; run++) {
      const world = await program(disk, [durable(brittle, resume)], {}, { intensity: 0 });
      if (run === 0) await world.notify('a', 'spoil');
      await settle(10);
      told.push(world.told('crash', 'quarantine'));
      disk = afterCrash(disk);
    }
    expect(told).toEqual([['crash a'], ['crash a'], ['crash a'], ['quarantine a']]);
  });

  it('is not quarantined for bad events if good events come between them', async () => {
    const journal = new MemoryJournal();
    await using world = await program(journal, [durable(tally)]);
    for (let at = 0; at < 10; at++) {
      await world.tree.sendDurably('root/a', { type: 'add', by: 1 } as never);
      expect(await outcomeOf(world.tree.sendDurably('root/a', { type: 'throw' }))).toBe(
        'MESH_ERR_SUPERVISOR_CHILD_CRASHED',
      );
    }
    await settle();
    expect([contextOf(world), journal.quarantined()]).toEqual([{ count: 10 }, []]);
  });

  it('is not quarantined for crashes long after the resume', async () => {
    const journal = new MemoryJournal();
    journal.forge('root/a', record({}));
    await using it = await started(journal);
    for (let at = 0; at < 6; at++) {
      await it.world.clock.advance(10_000);
      await it.world.notify('a', 'crash');
    }
    expect([contextOf(it.world), journal.quarantined()]).toEqual([{ count: 7 }, []]);
  });
});

describe('a crash right after resuming', () => {
  /** Resumes a machine in `waiting`, whose timer leads to `rung`. */
  async function resumed(rung: object) {
    const logic = createMachine({
      initial: 'waiting',
      states: { waiting: { after: { 100: 'rung' } }, rung },
    });
    const children = [durable(logic)];
    const journal = new MemoryJournal();
    await using _ = await program(journal, children);
    const disk = afterCrash(journal);
    const stored = () => JSON.parse(disk.load('root/a').record);
    return Object.assign(await program(disk, children), { disk, stored });
  }

  it('keeps the steps that were committed since, and does not repeat their actions', async () => {
    let rings = 0;
    let tries = 0;
    const after = { 50: { actions: assign(() => (tries++ === 0 ? JSON.parse('') : {})) } };
    await using world = await resumed({ entry: () => rings++, after });
    await world.clock.advance(150);
    expect(world.stored()).toMatchObject({ snapshot: { value: 'rung' }, failures: 1 });
    await world.clock.advance(1000);
    expect([rings, tries]).toEqual([1, 2]);
  });

  it('does not repeat the action that caused it', async () => {
    let rings = 0;
    await using world = await resumed({ entry: () => (rings++, JSON.parse('')) });
    await world.clock.advance(1000);
    expect([rings, world.stored().snapshot.value]).toEqual([1, 'rung']);
  });

  it('does not store a step whose commit failed, so that its action still runs', async () => {
    let rings = 0;
    await using world = await resumed({ entry: () => rings++ });
    world.disk.onCommit = () => {
      world.disk.onCommit = undefined;
      throw new Error('a fault in the journal');
    };
    await world.clock.advance(1000);
    expect([rings, world.told('crash')]).toEqual([1, ['crash a']]);
  });
});
