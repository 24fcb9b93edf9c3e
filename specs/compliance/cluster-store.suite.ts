/** What every `ClusterStore` does. `open` gives an empty one. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { noChanges } from '../../supervisor/keyed/commits.ts';
import { FINISHED } from '../../supervisor/keyed/admin/operations-store.ts';
import { COUNTED_MAX, PAGE_BYTES_MAX } from '../../supervisor/keyed/store.ts';
import { toPlainJson } from '../../supervisor/durable/plain-json.ts';
import { until } from '../support/until.ts';

const SLOT = 1024;
const HOUR = 3_600_000;
const ALL = { slots: new Uint8Array(2048).fill(1, SLOT), except: [], also: [] };

const message = (key, id) => ({ slot: SLOT, path: `a/${key}`, event: '{"type":"é\\"😀"}', id });
const row = (key, more) => {
  const times = { wakeAtMs: null, expiresAtMs: null };
  return { path: `a/${key}`, slot: SLOT, rev: 1, record: '{}', ...times, ...more };
};

export function changesOf({ rows = [row(1)], ...more } = {}) {
  return { ...noChanges(), actors: new Map(rows.map((one) => [one.path, one])), ...more };
}

export function clusterStoreSuite(open) {
  let store;
  let node;
  const join = (name, more) => store.join({ name, leaseMs: HOUR, replaces: false, ...more });
  const waiting = async (of) => (await store.messages({ ...ALL, ...of })).map(({ path }) => path);
  const slot = async () => (await store.layout()).slots.find((one) => one.slot === SLOT);
  const recordOf = async (path) => (await store.load([{ path, rev: 0 }]))[0]?.record;

  beforeEach(async () => {
    store = await open();
    await store.register(['a']);
    node = await join('first');
  });
  afterEach(() => store.close());

  it('lists waiting calls by due time, except those of suspended, deleted or missing actors', async () => {
    await store.addTables(['mesh_call']);
    const callsOf = (times) =>
      new Map(
        Object.entries(times).map(([key, dueAtMs]) => [
          key,
          { path: `a/${key}`, slot: SLOT, name: 'c', dueAtMs },
        ]),
      );
    const due = async () => (await store.waitingCalls(ALL, 'c', 3)).map(({ dueAtMs }) => dueAtMs);
    const rows = [1, 2, 3, 4].map((key) => row(key));
    await store.commit(
      node,
      1,
      changesOf({ rows, calls: callsOf({ 1: 9, 2: -5, 3: 7, 4: 8, 5: 1 }) }),
    );
    expect(await due()).toEqual([-5, 7, 8]);
    expect(await store.callQueue('c', 9)).toEqual({ waiting: 4, dueAtMs: 5 });

    const suspensions = [{ path: 'a/4', slot: SLOT, code: 'X', reason: '' }];
    await store.commit(
      node,
      2,
      changesOf({ rows: [], calls: callsOf({ 1: 10, 2: null }), deleted: ['a/3'], suspensions }),
    );
    expect(await due()).toEqual([10]);
  });

  describe('a record in parts', () => {
    const listOf = (count, more = '') =>
      Array.from({ length: count }, (_, at) => `${at} é"😀${more}`.padEnd(1000));
    const load = async (key, more) =>
      (await store.load([{ path: `a/${key}`, rev: 0, ...more }]))[0];
    const listIn = ({ record }) => JSON.parse(record).list;
    const inParts = (key, list, more) => {
      const serialize = (prepare) => toPlainJson('', { format: 1, list: prepare(list) });
      const [record, split] = store.createSplitter().split(serialize);
      return row(key, { record, split, ...more });
    };
    const commit = (number, ...rows) => store.commit(node, number, changesOf({ rows }));

    beforeEach(() => store.addTables(['mesh_part']));

    it('is loaded and found whole, and loses the parts that it no longer uses', async () => {
      const first = inParts(1, listOf(20));
      await commit(1, first, inParts(10, listOf(20)));
      const second = inParts(1, listOf(22).with(0, ''.padEnd(1000)), {
        rev: 2,
        storedParts: first.split.parts,
      });
      await commit(2, second);
      const loaded = await load(1);
      expect([loaded.record, loaded.isIntact]).toEqual([second.record, true]);
      expect(new Set(loaded.split.parts.keys())).toEqual(new Set(second.split.parts.keys()));
      expect((await store.find('a/', 9)).map(listIn)).toEqual([listIn(second), listOf(20)]);

      await commit(3, row(1, { rev: 3, storedParts: second.split.parts }));
      await commit(4, { ...second, rev: 4, storedParts: second.split.parts });
      expect((await load(1)).split.parts.size).toBe(0);
    });

    it('writes no parts in a stale or fenced commit', async () => {
      const first = inParts(1, listOf(20));
      await commit(1, first);
      const next = (rev) => inParts(1, listOf(20, 'x'), { rev, storedParts: first.split.parts });
      expect(await commit(2, next(3))).toBe('stale');
      await store.leave(node);
      expect(await commit(3, next(2))).toBe('evicted');
      const loaded = await load(1);
      expect([loaded.record, loaded.split.parts.size]).toEqual([
        first.record,
        first.split.parts.size,
      ]);
    });

    it('is damaged by a missing or corrupt part, which the next write replaces', async () => {
      const whole = inParts(1, listOf(20));
      const [missing, corrupt, ...rest] = whole.split.parts.values();
      const parts = new Map(
        [{ ...corrupt, text: '"broken"' }, ...rest].map((one) => [one.id, one]),
      );
      await commit(1, { ...whole, split: { ...whole.split, parts } });
      const damaged = await load(1);
      expect(damaged.isIntact).toBe(false);
      expect(listIn(damaged).slice(0, 2)).toEqual([
        `<<missing part ${missing.id}>>`,
        `<<corrupt part ${corrupt.id}: "broken">>`,
      ]);
      // A reader that has the parts does not read them again.
      expect((await load(1, { split: whole.split })).record).toBe(whole.record);

      await commit(2, { ...whole, rev: 2, storedParts: damaged.split.parts });
      expect((await load(1)).record).toBe(whole.record);
    });

    it('counts with its whole size towards a page', async () => {
      const keys = [1, 2, 3];
      await commit(1, ...keys.map((key) => inParts(key, listOf(PAGE_BYTES_MAX / 1900))));
      const rows = await store.load(keys.map((key) => ({ path: `a/${key}`, rev: 0 })));
      for (const page of [rows, await store.find('a/', 9)])
        expect(page.map(({ endsPage }) => endsPage)).toEqual([false, true]);
    });

    it('is quarantined whole by a restore, and deleted with its actor', async () => {
      const whole = inParts(1, listOf(20));
      const quarantined = [{ path: 'a/1', record: 'old', code: 'bad' }];
      await store.commit(
        node,
        1,
        changesOf({ rows: [whole, inParts(2, listOf(20))], quarantined }),
      );
      for (const record of ['old', whole.record])
        expect([await store.restore('a/1'), await recordOf('a/1')]).toEqual(['restored', record]);

      await store.commit(node, 2, changesOf({ rows: [], deleted: ['a/2'] }));
      const storedParts = whole.split.parts;
      await commit(3, { ...whole, rev: 4, storedParts }, inParts(2, listOf(20), { storedParts }));
      expect([(await load(1)).split.parts.size, (await load(2)).split.parts.size]).toEqual([0, 0]);
    });
  });

  it('allocates the slots of each supervisor once', async () => {
    expect(await store.register(['b', 'a'])).toEqual([2 * SLOT, SLOT]);
    expect((await store.layout()).slots).toHaveLength(2048);
  });

  it('evicts processes by lease expiry and by name, and never reuses a process number', async () => {
    const late = await join('late', { leaseMs: -HOUR });
    expect(await store.evict()).toEqual(['late']);
    expect(await join('first', { replaces: true })).toBe(late + 1);
    const beat = { node, inbox: node, leaseMs: HOUR, versions: {}, awake: 0, commitMs: 0.5 };
    expect(await store.heartbeat(beat)).toMatchObject([{ node: late + 1 }]);
  });

  it('gives a free slot to only one of two claimants, and ignores a stale move', async () => {
    const take = [await slot()];
    await store.move({ node, number: 2, take, give: [] });
    await store.move({ node: await join('second'), number: 1, take, give: [] });
    await store.move({ node, number: 1, take: [], give: [SLOT] });
    expect((await slot()).owner).toBe(node);
  });

  it('refuses a slot to a process that has not seen the slot’s current version', async () => {
    const take = [await slot()];
    await store.commit(node, 1, changesOf({ versions: [{ slot: SLOT, version: '2' }] }));
    await store.move({ node, number: 1, take, give: [] });
    expect(await slot()).toEqual({ slot: SLOT, owner: null, version: '2' });
  });

  it('refuses a conditional commit if the actor has a queued message or the backlog is long', async () => {
    const commit = (number, key) =>
      store.commit(
        node,
        number,
        changesOf({ rows: [row(key)], condition: { path: `a/${key}`, sender: 7, batch: number } }),
      );
    await store.post(8, 1, [message(1), message(20)]);
    expect([await commit(1, 1), await commit(1, 1), await recordOf('a/1')]).toEqual([
      'refused',
      'refused',
      undefined,
    ]);
    expect([await commit(2, 2), await commit(2, 2), await recordOf('a/2')]).toEqual([
      'committed',
      'committed',
      '{}',
    ]);
    await store.post(
      8,
      2,
      Array.from({ length: 100 }, () => message(1)),
    );
    expect(await commit(3, 3)).toBe('refused');
    await store.leave(node);
    expect([await commit(2, 2), await commit(4, 4)]).toEqual(['committed', 'evicted']);
  });

  it('refuses as stale a commit that consumes a message of a paused actor', async () => {
    await store.post(7, 1, [message(1), message(2)]);
    const [paused, other] = (await store.messages(ALL)).map(({ seq }) => seq);
    const suspensions = [
      { path: 'a/1', slot: SLOT, code: 'MESH_ERR_CLUSTER_PAUSED', reason: 'why' },
    ];
    await store.commit(node, 1, changesOf({ rows: [], suspensions }));
    expect(await store.commit(node, 2, changesOf({ consumed: [paused] }))).toBe('stale');
    expect(await store.commit(node, 2, changesOf({ consumed: [other] }))).toBe('committed');
  });

  it('stores a repeated batch once, and reports the same duplicates', async () => {
    for (const _ of [1, 2]) await store.post(7, 1, [message(0)]);
    await store.post(7, 2, [message(1, 'x')]);
    const batch = [message(3, 'x'), message(1, 'x'), message(2)];
    for (const _ of [1, 2]) expect(await store.post(8, 1, batch)).toEqual([1]);
    expect(await waiting()).toEqual(['a/0', 'a/1', 'a/3', 'a/2']);
    expect((await store.messages(ALL))[0].event).toBe(message(0).event);
  });

  it('finds the selected recipients of requests, newest first', async () => {
    const request = (key) => ({ ...message(key), event: '{"type":"get","replyTo":"a//@1//x"}' });
    const elsewhere = { ...request(5), slot: 5000 };
    await store.post(7, 1, [request(1), message(2), request(3), request(4), elsewhere]);
    const found = await store.requested({ ...ALL, except: ['a/3'] });
    expect(found.map(({ path }) => path)).toEqual(['a/4', 'a/1']);
  });

  it('selects messages by slot, with exceptions, and replies by their address', async () => {
    const elsewhere = [3, 4].map((key) => ({ ...message(key), slot: 5000 }));
    await store.post(7, 1, [
      message(1),
      message(2),
      ...elsewhere,
      { ...message('/@7//1'), slot: 0 },
    ]);
    expect(await waiting({ except: ['a/1'], also: ['a/4'] })).toEqual(['a/2', 'a/4']);
    expect(await store.replies('a//@8//')).toEqual([]);
    await store.remove((await store.replies('a//@7//')).map(({ seq }) => seq));
    expect(await store.backlog()).toHaveLength(4);
  });

  it('reports the age of messages', async () => {
    await store.post(7, 1, [message(1), message(2)]);
    const [{ seq }] = await store.messages(ALL);
    const ages = await store.ages([seq]);
    expect(ages).toEqual([{ seq, ageMs: expect.any(Number) }]);
    expect(ages[0].ageMs).toBeGreaterThanOrEqual(0);
  });

  it('commits state and messages once, and refuses the commit of an evicted process', async () => {
    await store.post(7, 1, [message(1), message(2)]);
    const [first, second] = await store.messages(ALL);
    const changes = changesOf({ consumed: [first.seq], messages: [message(3)] });
    for (const _ of [1, 2]) expect(await store.commit(node, 1, changes)).toBe('committed');
    await store.leave(node);
    const late = {
      rows: [row(1, { record: null })],
      consumed: [second.seq],
      messages: [message(4)],
    };
    expect(await store.commit(node, 2, changesOf(late))).toBe('evicted');
    expect([await waiting(), await recordOf('a/1')]).toEqual([['a/2', 'a/3'], '{}']);
    expect(await store.load([{ path: 'a/1', rev: 1 }])).toEqual([]);
    expect(await store.load([{ path: 'a/1', rev: 2 }])).toMatchObject([{ rev: 1 }]);
  });

  it('refuses a whole commit that is based on an old revision or on consumed messages', async () => {
    await store.post(7, 1, [message(1), message(2)]);
    const [first, second] = await store.messages(ALL);
    await store.commit(node, 1, changesOf({ consumed: [first.seq] }));
    const commit = (rev, consumed) => {
      const rows = [row(2), row(1, { rev, record: 'new' })];
      return store.commit(node, 2, changesOf({ rows, consumed, messages: [message(3)] }));
    };
    for (const rev of [1, 3]) expect(await commit(rev, [second.seq])).toBe('stale');
    expect(await commit(2, [first.seq, second.seq])).toBe('stale');
    expect([await waiting(), await recordOf('a/1'), await recordOf('a/2')]).toEqual([
      ['a/2'],
      '{}',
      undefined,
    ]);
    expect(await commit(2, [second.seq])).toBe('committed');
  });

  it('reports which actors are due, and the next due time', async () => {
    const rows = [0, 10, 20.5, 30, null].map((wakeAtMs) => row(wakeAtMs, { wakeAtMs }));
    await store.commit(node, 1, changesOf({ rows }));
    expect(await store.due(ALL, 10)).toEqual({ paths: ['a/0', 'a/10'], nextMs: 20.5 });
  });

  it('excludes a suspended actor from messages and timers until its slot is claimed again', async () => {
    const suspension = { path: 'a/1', code: 'bad', reason: 'why' };
    await store.post(7, 1, [message(1), message(2), message(1)]);
    const seqs = (await store.messages(ALL)).map(({ seq }) => seq);
    await store.commit(
      node,
      1,
      changesOf({ rows: [row(1, { wakeAtMs: 5 })], suspensions: [{ ...suspension, slot: SLOT }] }),
    );
    await store.commit(node, 2, changesOf({ rows: [], parked: seqs }));
    expect([await waiting(), (await store.due(ALL, 10)).paths]).toEqual([['a/2'], []]);
    expect((await store.load([{ path: 'a/1', rev: 0 }]))[0].isHeld).toBeTruthy();
    expect(await store.overview()).toMatchObject({ waiting: 3, heldCount: 1, held: [suspension] });
    expect(await store.find('a/', 1)).toMatchObject([{ waiting: 2, heldReason: 'why' }]);
    expect(await store.backlog()).toContainEqual({ path: 'a/1', waiting: 2, last: seqs[2] });

    await store.move({ node, number: 1, take: [await slot()], give: [] });
    expect((await store.messages(ALL)).map(({ seq }) => seq)).toEqual(seqs);
    expect((await store.due(ALL, 10)).paths).toEqual(['a/1']);
    expect((await store.load([{ path: 'a/1', rev: 0 }]))[0].isHeld).toBeFalsy();
  });

  it('lists the paths of a supervisor, wakes actors, and remembers surveys', async () => {
    await store.commit(node, 1, changesOf({ rows: [row(2), row(1), row(3, { path: 'ab/3' })] }));
    expect([await store.paths('a', ''), await store.paths('a', 'a/1')]).toEqual([
      ['a/1', 'a/2'],
      ['a/2'],
    ]);
    for (const number of [2, 3]) {
      const releaseScans = new Map([[SLOT, `release ${number}`]]);
      await store.commit(node, number, changesOf({ rows: [], woken: ['a/2'], releaseScans }));
    }
    expect((await store.due(ALL, 0)).paths).toEqual(['a/2']);
    expect(await store.releaseScans()).toEqual([{ slot: SLOT, release: 'release 3' }]);
  });

  it('cleans up finished actors by age, and quarantined records by count or with their actor', async () => {
    const rows = [row(1, { expiresAtMs: 10 }), row(2, { expiresAtMs: 30 }), row(3)];
    const quarantined = [1, 2, 2, 2, 2, 2, 2].map((key) => ({ ...row(key), code: 'bad' }));
    await store.commit(node, 1, changesOf({ rows, quarantined }));
    expect((await store.cleanUp(20)).hasMore).toBe(false);
    expect(await store.overview()).toMatchObject({
      supervisors: [{ path: 'a', actors: 2, unowned: 1024 }],
      quarantined: Array.from({ length: 4 }, () => ({ path: 'a/2' })),
    });
    expect(await store.find('a/', 1)).toMatchObject([{ path: 'a/2', process: null, waiting: 0 }]);
  });

  it('deletes the oldest dead letters of each class and supervisor, by number and by age', async () => {
    const three = (path, reason) => [1, 2, 3].map((at) => ({ path, event: `${at}`, reason }));
    const dead = [three('a/1', 'bad'), three('a/2', FINISHED), three('ab/3', 'bad')].flat();
    await store.commit(node, 1, changesOf({ dead }));
    const rule = { supervisor: 'a', isRecipientGone: false, keepMs: HOUR, min: 0, max: 3 };
    const droppedBy = async (...rules) =>
      (
        await store.cleanUp(
          Date.now(),
          rules.map((one) => ({ ...rule, ...one })),
        )
      ).dropped;
    expect(await droppedBy({}, { isRecipientGone: true, max: 1 })).toEqual([0, 2]);
    expect(await droppedBy({ keepMs: -HOUR, min: 2 })).toEqual([1]);
    expect(await droppedBy({ supervisor: '', keepMs: -HOUR })).toEqual([3]);
    const left = await store.deadLetters({ paths: ['a', 'b'], after: 0, limit: 9 });
    expect(left.map(({ path, event }) => `${path} ${event}`)).toEqual(['a/1 2', 'a/1 3', 'a/2 3']);
  });

  it('reads records, commands and dead letters in pages of bounded size', async () => {
    const half = 'x'.repeat(PAGE_BYTES_MAX / 2);
    const rows = [1, 2, 3].map((key) => row(key, { record: half }));
    const dead = rows.map(({ path }) => ({ path, event: half, reason: 'bad' }));
    await store.commit(node, 1, changesOf({ rows, dead }));
    await store.submit(
      [1, 2, 3].map((key) => ({ path: `a/${key}`, slot: SLOT })),
      half,
    );
    const page = await store.load([3, 9, 1, 2].map((key) => ({ path: `a/${key}`, rev: 0 })));
    expect(page.map(({ path, endsPage }) => `${path} ${endsPage}`)).toEqual([
      'a/3 false',
      'a/1 true',
    ]);
    expect((await store.commands(ALL.slots)).length).toBe(2);
    expect((await store.deadLetters({ paths: ['a', 'b'], after: 0, limit: 9 })).length).toBe(2);
  });

  it('counts a bounded range of the queue, including the messages of a suspended actor in order', async () => {
    await store.post(7, 1, [message(1), ...Array(COUNTED_MAX).fill(message(2)), message(1)]);
    const seqs = (await store.messages(ALL)).map(({ seq }) => seq);
    const suspensions = [{ path: 'a/1', slot: SLOT, code: 'bad', reason: 'why' }];
    await store.commit(node, 1, changesOf({ suspensions }));
    await store.commit(node, 2, changesOf({ rows: [], parked: seqs }));
    const counted = async (...range) =>
      Object.fromEntries(
        (await store.backlog(...range)).map((one) => [one.path, [one.waiting, one.last]]),
      );
    expect(await counted()).toEqual({ 'a/1': [1, seqs[0]], 'a/2': [COUNTED_MAX - 1, seqs.at(-3)] });
    expect(await counted(seqs.at(-3))).toEqual({
      'a/1': [1, seqs.at(-1)],
      'a/2': [1, seqs.at(-2)],
    });
    expect(await counted(seqs[0], seqs[2], 2)).toEqual({ 'a/2': [2, seqs[2]] });
    expect(await counted(0, undefined, 1)).toEqual({
      '': [1, seqs[0]],
      'a/2': [COUNTED_MAX - 1, seqs.at(-3)],
    });
  });

  it('verifies the revision of an unchanged or expired actor, and writes no record for it', async () => {
    const record = '{"format":1}';
    await store.commit(node, 1, changesOf({ rows: [row(1, { record }), row(2)] }));
    const unchanged = (key, rev) => row(key, { rev, record: 'no', wakeAtMs: 5, isUnchanged: true });
    const commit = (rows, expired = []) => store.commit(node, 2, changesOf({ rows, expired }));
    expect(await commit([unchanged(1, 2)])).toBe('stale');
    expect(await commit([unchanged(3, 1)])).toBe('stale');
    expect(await commit([], [{ path: 'a/2', rev: 2 }])).toBe('stale');
    expect(await commit([unchanged(1, 1)], [{ path: 'a/2', rev: 1 }])).toBe('committed');
    expect(
      await store.load([
        { path: 'a/1', rev: 0 },
        { path: 'a/2', rev: 1 },
      ]),
    ).toMatchObject([
      { rev: 1, record, wakeAtMs: 5, isIntact: true },
      { path: 'a/2', rev: 0 },
    ]);
  });

  it('stores attempts, and clears those in the slots of a process', async () => {
    await store.move({ node, number: 1, take: [await slot()], give: [] });
    const own = { path: 'a/1', slot: SLOT, attempts: 3, trialMs: 2000, isWaiting: true };
    const other = { path: 'a/2', slot: SLOT + 1, attempts: 1, trialMs: 30_000, isWaiting: false };
    const attempts = new Map([own, other].map((one) => [one.path, one]));
    await store.commit(node, 1, changesOf({ attempts }));
    expect(new Set(await store.attempts())).toEqual(new Set([own, other]));
    store.clearAttempts(node);
    await until(async () => (await store.attempts()).length === 1);
    expect(await store.attempts()).toEqual([other]);
  });

  it('restores a record only while it has no owner, and quarantines the current record', async () => {
    await store.move({ node, number: 1, take: [await slot()], give: [] });
    const quarantined = [{ path: 'a/1', record: 'old', code: 'bad' }];
    await store.commit(node, 1, changesOf({ quarantined }));
    expect([await store.restore('a/1'), await store.restore('a/2')]).toEqual([
      'owned',
      'not_found',
    ]);
    await store.leave(node);
    for (const record of ['old', '{}'])
      expect([await store.restore('a/1'), await recordOf('a/1')]).toEqual(['restored', record]);
  });
}
