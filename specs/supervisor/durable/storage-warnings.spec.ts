import { describe, expect, it } from 'vitest';
import { startTree } from '../../../runtime/actors.ts';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { ACTOR, GATE, askGate, machineOf, releases, specOf } from '../../support/durable/family.ts';

describe('a message for a keyed actor with a property that is undefined', () => {
  const logic = machineOf({});
  async function warningsOf(start, changes) {
    const warnings: string[] = [];
    const logger = ({ level, message }) => void (level === 'warn' && warnings.push(message));
    const tree = await start(specOf('keyed', { a: logic }), logger);
    for (const id of ['1', '2']) await tree.sendDurably(ACTOR, { type: 'edit', changes }, { id });
    await tree.stop();
    return warnings;
  }
  const inTest = (spec, logger) => startTestTree(spec, { logger });
  const inProduction = (spec, logger) => startTree(spec, { logger, journal: ':memory:' });

  it('causes one warning in a test tree', async () => {
    expect(await warningsOf(inTest, { coupon: undefined })).toEqual([
      expect.stringMatching(/app\/a\/1 omits the property "coupon".*`null`/),
    ]);
    expect(await warningsOf(inTest, { coupon: null })).toEqual([]);
  });

  it('causes no warning in another tree', async () => {
    expect(await warningsOf(inProduction, { coupon: undefined })).toEqual([]);
  });
});

it('does not take a ref in a message for an omitted property', async () => {
  const entries = [];
  await using app = releases('durable', { logger: (entry) => void entries.push(entry) });
  await app.start(machineOf({ on: { go: { actions: askGate } } }));
  await app.send(ACTOR, 'go');

  expect((await app.tree.read(GATE)).context.waiting).toHaveLength(1);
  expect(entries.filter(({ level }) => level === 'warn')).toEqual([]);
});
