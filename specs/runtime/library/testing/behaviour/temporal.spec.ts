import { readFileSync, writeFileSync } from 'node:fs';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { assign, createMachine } from 'xstate';
import { Values, read } from '../../../../../runtime/library/testing/behaviour/values.ts';
import { modelTests } from '../../../../../runtime/library/testing/index.ts';
import { TEMPORALS, detailsOf } from '../../../../support/durable/temporal.ts';
import { scratch } from '../../../../support/scratch.ts';

afterEach(() => vi.unstubAllEnvs());

/** Writes the file unless `CI` is set, and returns the codes of the failing cases. */
async function test(CI, file, context, value) {
  vi.stubEnv('CI', CI).stubEnv('UPDATE_SNAPSHOTS', '1');
  const machine = createMachine({ context, on: { go: { actions: assign({ value }) } } });
  const codes = [];
  for (const { run } of modelTests(machine, { snapshot: { file } }).cases)
    await run().catch((error) => codes.push(error.code));
  return codes;
}

describe('Temporal values in a behaviour file', () => {
  it('can be replayed', () => {
    expect(detailsOf(read(new Values().exact(TEMPORALS)))).toEqual(detailsOf(TEMPORALS));
  });

  it('are compared, also with a file that has `{}` for one', async () => {
    using folder = scratch();
    const file = folder.file('m.behaviour');
    const due = (days) => () => Temporal.Now.plainDateISO().add({ days });
    const CHANGED = ['MESH_ERR_CHART_BEHAVIOUR_CHANGED'];
    await test('', file, {}, due(30));
    const text = readFileSync(file, 'utf8');

    expect(text).toContain('value = Temporal.PlainDate("2026-01-31")');
    expect(await test('1', file, {}, due(30))).toEqual([]);
    expect(await test('1', file, {}, due(3))).toEqual(CHANGED);

    writeFileSync(file, text.replaceAll(/Temporal\S+/g, '{}'));
    expect(await test('1', file, {}, due(30))).toEqual(CHANGED);
    await test('', file, {}, due(30));
    expect(readFileSync(file, 'utf8')).toBe(text);
  });

  describe.each([
    ['instant', '2026-01-01T12:00:00Z', '2026-01-01T13:00:00.000Z'],
    ['zonedDateTimeISO', '2026-01-01T12:00:00+00:00[UTC]', '2026-01-01T13:00:00.000Z[Asia/Tokyo]'],
    ['plainDateTimeISO', '2026-01-01T12:00:00', '2026-01-01T13:00:00.000'],
  ])('from the real Temporal.Now.%s', (method, fixed, later) => {
    const now = () => Temporal.Now[method](method.startsWith('zoned') ? 'Asia/Tokyo' : undefined);

    it('move to the fixed clock in a literal context, and are masked elsewhere', async () => {
      using folder = scratch();
      const file = folder.file('m.behaviour');
      const loaded = now();
      await test('', file, { start: now() }, () => loaded);

      const type = loaded[Symbol.toStringTag];
      expect(readFileSync(file, 'utf8')).toContain(`start = ${type}("${fixed}")`);
      expect(readFileSync(file, 'utf8')).toContain(`value = ${type}("(now)")`);
    });

    it('keep their distance from the present in a sample', () => {
      const sample = now().add({ hours: 1 });
      expect(read(new Values().exact(sample))).toEqual(sample.constructor.from(later));
    });
  });
});
