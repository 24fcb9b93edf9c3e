import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { assign, createMachine } from 'xstate';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { fromPlainJson, toPlainJson } from '../../../supervisor/durable/plain-json.ts';
import { inputFrom } from '../../../supervisor/durable/releases/new-fields.ts';
import { cloneOf } from '../../../supervisor/threads/clone.ts';
import { TEMPORALS, detailsOf } from '../../support/durable/temporal.ts';
import { errorWith } from '../../support/thrown-code.ts';

const DETAILS = detailsOf(TEMPORALS);
const [INSTANT] = TEMPORALS;

describe('a stored Temporal value', () => {
  const keep = assign(({ event: { values } }) => ({
    values,
    many: Array.from({ length: 2_000 }, (_, at) => values[0].add({ seconds: at })),
    error: Object.assign(new Error('Late.'), { values }),
    selected: values[1],
    names: new Map([[values[1], 'autumn']]),
  }));
  const logic = createMachine({ on: { keep: { actions: keep } } });
  const keyed = { type: 'supervisor', strategy: 'simple_one_for_one', keyed: {} };

  it.each([
    ['a durable actor', {}, 'snapshot'],
    ['a keyed actor', keyed, 'snapshot'],
    ['an actor with parts', {}, { from: 'snapshot', parts: true }],
  ])('comes back equal in %s', async (_, root, resume) => {
    const journal = openJournal({ path: ':memory:' });
    onTestFinished(() => journal.close());
    const spec = { id: 'top', ...root, children: [{ id: 'a', logic, resume }] };
    {
      await using tree = await startTestTree(spec, { journal });
      await tree.sendDurably('top/a', { type: 'keep', values: TEMPORALS });
    }
    await using tree = await startTestTree(spec, { journal });
    await tree.sendDurably('top/a', { type: 'wake' });
    await tree.settle();

    const { values, many, error, selected, names } = tree.snapshotOf('top/a').context;
    expect([detailsOf(values), detailsOf(error.values)]).toEqual([DETAILS, DETAILS]);
    expect(many.at(-1).since(INSTANT).seconds).toBe(1_999);
    expect(names.get(selected)).toBe('autumn');
  });

  it("keeps its instant if its zone's rules have changed", () => {
    const value = '2026-07-01T12:00:00+01:00[Europe/Berlin]';
    const read = fromPlainJson(JSON.stringify({ $type: 'Temporal.ZonedDateTime', value }));
    expect(String(read)).toBe('2026-07-01T13:00:00+02:00[Europe/Berlin]');
  });

  it.each([
    ['a subclass', new (class Day extends Temporal.PlainDate {})(2026, 1, 1)],
    ['an added field', Object.assign(new Temporal.PlainDate(2026, 1, 1), { note: 1 })],
  ])('is refused with %s', (_, due) => {
    expect(() => toPlainJson('a', { due })).toThrow(
      errorWith('MESH_ERR_JOURNAL_SNAPSHOT_UNSERIALISABLE', /due/),
    );
  });

  it('is refused by a runtime without Temporal, which still stores other values', () => {
    const text = toPlainJson('a', INSTANT);
    onTestFinished(() => void vi.unstubAllGlobals());
    vi.stubGlobal('Temporal', undefined);
    expect(() => fromPlainJson(text)).toThrow(/no Temporal.Instant/);
    expect(fromPlainJson(toPlainJson('a', [new Date(1)]))).toEqual([new Date(1)]);
  });

  it('is in the input from which a new field is computed', () => {
    const input = inputFrom({ input: { a: INSTANT }, omitted: ['b'] }, {}, { b: INSTANT });
    expect(input).toEqual({ a: INSTANT, b: INSTANT });
  });
});

describe('cloneOf', () => {
  it('keeps cycles, collections and data that looks like a placeholder', () => {
    const alike = { value: ['Temporal.Instant', String(INSTANT)], temporals: new Set() };
    const whole = { alike, set: new Set(TEMPORALS), map: new Map([[INSTANT, new Date(1)]]) };
    whole.self = whole;

    const copy = cloneOf(whole);
    expect([copy.alike, detailsOf(copy.set)]).toEqual([alike, DETAILS]);
    expect(copy.map.get([...copy.set][0])).toEqual(new Date(1));
    expect(copy.self).toBe(copy);
    expect(cloneOf(alike)).toEqual(alike);
  });

  it('still refuses a function beside a Temporal value', () => {
    expect(() => cloneOf([INSTANT, () => 1])).toThrow(/could not be cloned/);
  });
});
