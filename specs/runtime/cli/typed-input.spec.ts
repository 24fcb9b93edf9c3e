/** A command uses what the user typed, or refuses it and names the value. */
import { readFileSync, writeFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { beforeAll, describe, expect, it, vi } from 'vitest';
import { assign, createMachine } from 'xstate';
import { typedJson } from '../../../machines/kernel/json.ts';
import { startTree } from '../../../runtime/library/start-tree.ts';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { journalOperations } from '../../../runtime/library/storage/journal/operations.ts';
import { plainJson } from '../../../runtime/system/saved-text.ts';
import { RECORD_CHARS_MAX } from '../../../supervisor/durable/journal.ts';
import { ambiguityIn } from '../../../supervisor/durable/repair.ts';
import { toPlainJson } from '../../../supervisor/durable/plain-json.ts';
import { reply } from '../../../supervisor/index.ts';
import { PROGRAMS } from '../../support/in-process.ts';
import { RUN_SEED } from '../../support/run-seed.ts';
import { put, scratch } from '../../support/scratch.ts';
import { TEXT_ENCODINGS } from '../../support/text-encodings.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';

const tag = (type, value) => JSON.stringify({ $type: type, value });
const TEN = new Date(Date.UTC(2027, 0, 31, 10));

/** What is typed, and what it means. */
const CLEAR = [
  ...[
    '2027-01-31T10:00:00.000Z',
    '2027-01-31T10:00Z',
    '2027-01-31T11:00:00+01:00',
    '2027-01-31 11:00:00+01',
    '2027-01-31 10:00 UTC',
    'Sun, 31 Jan 2027 10:00:00 GMT',
    'Sun Jan 31 2027 11:00:00 GMT+0100 (Central European Standard Time)',
    TEN.getTime(),
  ].map((text) => [tag('Date', text), TEN]),
  [tag('Date', '2028-02-29'), new Date(Date.UTC(2028, 1, 29))],
  [tag('Date', '2027-02-01T00:30:00+14:00'), new Date(Date.UTC(2027, 0, 31, 10, 30))],
  [tag('bigint', '-9007199254740993'), -9_007_199_254_740_993n],
  [tag('Date', '2027-01-31 10:00:00.000000+00'), TEN],
  [tag('Date', '2027-01-31T15:30:00+0530'), TEN],
  [tag('Date', '2027-01-30T24:00:00-10:00'), TEN],
  [tag('Temporal.PlainDate', '2027-01-31'), new Temporal.PlainDate(2027, 1, 31)],
  [
    tag('Temporal.ZonedDateTime', '2027-01-31T11:00[CET]'),
    TEN.toTemporalInstant().toZonedDateTimeISO('CET'),
  ],
  [
    tag('Temporal.Duration', { milliseconds: 1500 }),
    Temporal.Duration.from({ milliseconds: 1500 }),
  ],
  [tag('bigint', 12), 12n],
  ['{"$type":"Map","value":[["a",1],[{},2],[{},3]]}', new Map([['a', 1]]).set({}, 2).set({}, 3)],
  [tag('Set', [1, '1']), new Set([1, '1'])],
  [tag('Object', { $type: 'invoice' }), { $type: 'invoice' }],
  ['[1.50, 1e21, 0.10000000000000001, 9007199254740992, 0.0]', [1.5, 1e21, 0.1, 2 ** 53, 0]],
  ['{ "a": { "a": "a" }, /* old: 2 */ "b": "//", }', { a: { a: 'a' }, b: '//' }],
];

/** What is typed, and where in it the fault is. */
const AMBIGUOUS = [
  ...[
    '31.01.2027',
    '01/02/2027',
    '01/02/2027 10:00 UTC',
    '2027-02-30',
    '2027-02-29T10:00:00Z',
    '31 Apr 2027 10:00 GMT',
    '2027-01-31T10:00:00',
    '2027-01-31 10:00',
    '2027-01-31T25:00Z',
    'Sun, 31 Jan 2027 10:00:00 CST',
    '2027-01-31T10:00:00+01:00[Europe/Berlin]',
    '2027-W04-7',
    TEN.getTime() * 1000,
    '2027-1-2',
    '0001-01-02 10:00Z',
    'January 31, 2027',
    'Okt 1 2027 10:00 GMT',
    '1',
    '',
    20_270_131,
    TEN.getTime() / 1000,
    null,
    undefined,
  ].map((text) => [tag('Date', text), '']),
  ...['', '1.000', '1,000', '12n', 1.5, 2 ** 53, true].map((text) => [tag('bigint', text), '']),
  ...[null, { a: 1 }, [['a']], [['a', 1, 2]]].map((entries) => [tag('Map', entries), '']),
  ['{"$type":"Map","value":[["a",1],["a",2]]}', ''],
  ...['abc', null, [1, 1]].map((items) => [tag('Set', items), '']),
  ...['date', 'Uint8Array', 'constructor', null].map((type) => [tag(type, '2027-01-31'), '']),
  [tag('Temporal.PlainDate', '2027-02-30'), ''],
  [tag('Temporal.PlainDate', { year: 2027, month: 2, day: 30 }), ''],
  [tag('Temporal.Instant', '2027-01-31T10:00'), ''],
  [tag('Temporal.ZonedDateTime', '2027-07-31T11:00+01:00[Europe/Berlin]'), ''],
  [tag('Temporal.Duration', { milliseconds: 1500, minuts: 1 }), ''],
  [tag('undefined', 5), ''],
  [tag('Object', 'abc'), ''],
  [tag('Error', 'failed'), ''],
  ['{"$type":"Date","value":"2027-01-31","zone":"CET"}', ''],
  [`{"$type":"Map","value":[["a",${tag('Date', 'soon')}]]}`, '.value[0][1]'],
  [`{"$type":"Object","value":{"$type":1,"at":${tag('Date', 'soon')}}}`, '.value.at'],
  [`{"$type":"Error","value":{},"fields":{"at":${tag('Date', 'soon')}}}`, '.fields.at'],
  ['9007199254740993', ''],
  ['[[], {"a":[1,2]}, 0.12345678901234567890]', '[2]'],
  ['{"a":1e400}', '.a'],
  ['1e-400', ''],
  [String.raw`{"a":{"b":1},"c":2,"\u0061":3}`, '.a'],
];

let dir;
beforeAll(() => {
  dir = scratch();
  // The commands run in this process, whose test runner writes no snapshots in CI.
  vi.stubEnv('CI', '');
  vi.stubEnv('UPDATE_SNAPSHOTS', '1');
  return () => (vi.unstubAllEnvs(), dir[Symbol.dispose]());
});

const logic = createMachine({
  id: 'invoice',
  context: { typed: 'HERE' },
  on: {
    set: { actions: assign({ typed: ({ event }) => event.typed }) },
    get: { actions: reply(({ context }) => ({ type: 'got', ...context })) },
  },
});
const child = { id: 'invoice', logic, resume: 'snapshot' };
const pool = { id: 'all', type: 'supervisor', strategy: 'simple_one_for_one', keyed: {} };
const SHOP = { id: 'shop', children: [child, { ...pool, children: [child] }] };

describe.each([
  ['journal', 'mycelium-actors', 'shop/invoice'],
  ['cluster', 'mesh', 'shop/all/1'],
])('%s repair of %s', (group, program, path) => {
  const run = PROGRAMS[program];
  const isKeyed = group === 'cluster';
  let journal;
  let tree;
  const start = async () => (tree ??= await startTree(SHOP, { journal, logger() {} }));
  const stop = async () => (tree = void (await tree?.stop()));
  const operands = (...file) => (isKeyed ? [path, ...file, journal] : [journal, path, ...file]);

  /** Stores a value as the program would, and returns the output of `show`. */
  async function shown(typed = 'HERE') {
    await (await start()).sendDurably(path, { type: 'set', typed }, { until: 'applied' });
    if (!isKeyed) await stop();
    return (await run(group, 'show', ...operands())).stdout;
  }

  function repair(content) {
    writeFileSync(dir.file('edited.json'), content);
    return run(group, 'repair', ...operands(dir.file('edited.json')));
  }

  async function valueAfter(content) {
    expect(await repair(content)).toMatchObject({ exitCode: 0 });
    return (await (await start()).ask(path, { type: 'get' })).typed;
  }

  beforeAll(() => {
    journal = dir.file(`${group}.sqlite`);
    return stop;
  });

  it('stores each value that has one meaning', async () => {
    const typed = `[${CLEAR.map(([text]) => text as string).join(',')}]`;
    const edited = (await shown()).replace('"HERE"', () => typed);
    expect(await valueAfter(edited)).toEqual(CLEAR.map(([, meant]) => meant));
  });

  it('refuses every other value with its path', async () => {
    const before = await shown();
    // A command for a keyed actor waits for its owner, so a sample has to do.
    for (const [text, at] of AMBIGUOUS.filter((_, index) => !isKeyed || index % 15 === 0)) {
      const { exitCode, stderr } = await repair(before.replace('"HERE"', () => text));
      expect
        .soft({ exitCode, stderr }, text)
        .toEqual({ exitCode: 1, stderr: expect.stringContaining(` snapshot.context.typed${at} `) });
    }
    expect((await run(group, 'show', ...operands())).stdout).toBe(before);
  });

  it('reads the file of PowerShell, and refuses Windows-1252', async () => {
    const edited = (await shown()).replace('HERE', 'Jörg');
    expect((await repair(Buffer.from(edited, 'latin1'))).stderr).toContain('is not UTF-8');
    expect(await valueAfter(TEXT_ENCODINGS['UTF-16 of PowerShell'](edited))).toBe('Jörg');
  });

  it('accepts the unedited output of `show`', async () => {
    const odd = [new Date(Number.NaN), new Date(-8.64e15), 2 ** -44, '\u2028\uFEFF\u009B[0m\uD800'];
    const large = Array.from({ length: 3000 }, (_, id) => ({ id, note: `"${id}": 1,]` }));
    expect(await valueAfter(await shown([odd, large]))).toEqual([odd, large]);
  });
});

describe('the checks of a repair', () => {
  it('accept whatever an actor can store', async () => {
    const stored = fc.anything({
      key: fc.oneof(fc.string(), fc.constantFrom('$type', 'value')),
      values: [
        fc.double({ noNaN: true, noDefaultInfinity: true }),
        fc.string({ unit: 'binary' }),
        fc.bigInt(),
        fc.date({ noInvalidDate: true }),
        fc.constant({ absent: undefined }),
        fc.constant(new TypeError('failed', { cause: new Date(0) })),
      ],
      withMap: true,
      withSet: true,
      withNullPrototype: true,
    });
    const isAccepted = (context) =>
      ambiguityIn(typedJson(plainJson(toPlainJson('a', { context }))), null) === undefined;
    await fc.assert(fc.property(stored, isAccepted), { seed: RUN_SEED, numRuns: 300 });
  });

  it('accept a string that fills a record with escapes', () => {
    const text = '"\\'.repeat(RECORD_CHARS_MAX / 4);
    expect(typedJson(plainJson(JSON.stringify([text, 1])))[0] === text).toBe(true);
  });

  it('accept a value that an earlier release let through, until it is edited', async () => {
    const clock = new VirtualClock();
    const journal = openJournal({ path: ':memory:', clock });
    const snapshot = { status: 'active', context: { $type: 'Date', value: '31.01.2027' } };
    const record = JSON.stringify({ format: 1, machine: 'm', savedAtMs: 0, snapshot });
    journal.commit([{ path: 'shop/a', record, ids: [] }]);

    const { show, repair } = journalOperations(journal, clock);
    await repair('shop/a', await show('shop/a'));
    const edited = await show('shop/a');
    edited.snapshot.context.value = '30.01.2027';
    await expect(repair('shop/a', edited)).rejects.toThrow('snapshot.context ');
  });
});

describe('mesh send', () => {
  it.each([
    ['{"type":"pay","order":{"id":9007199254740993}}', 'order.id'],
    ['{"type":"pay","cents":1,"cents":2}', 'cents'],
  ])('refuses %s', async (event, at) => {
    put(dir.path, { 'event.json': event });
    for (const given of [event, dir.file('event.json')])
      expect(await PROGRAMS.mesh('send', 'a', given, '--home', dir.file('home'))).toMatchObject({
        exitCode: 2,
        stderr: expect.stringContaining(` ${at} `),
      });
  });
});

describe('the files of a machine', () => {
  it.each(['UTF-8 with a mark', 'UTF-16 of PowerShell'])('are read as %s', async (encoding) => {
    const run = PROGRAMS.mesh;
    const [chart, behaviour] = ['json', 'behaviour'].map((end) => dir.file(`${encoding}.${end}`));
    const [machine, home] = [dir.file('door.mjs'), ['--home', dir.file('home')]];
    put(dir.path, {
      'door.mjs': `import { createMachine } from '${import.meta.resolve('xstate')}';
        export const door = createMachine({ initial: 'zü', states: { zü: { on: { open: 'auf' } }, auf: {} } });`,
    });
    const test = () => run('machine', 'test', machine, '--snapshot', behaviour, ...home);
    await run('machine', 'graph', machine, '-o', chart);
    await test();

    for (const file of [chart, behaviour])
      writeFileSync(file, TEXT_ENCODINGS[encoding](readFileSync(file, 'utf8')));
    expect(await run('machine', 'check', chart, machine)).toMatchObject({ exitCode: 0 });
    expect((await test()).stderr).toContain('unchanged');
  });
});
