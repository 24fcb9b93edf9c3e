import { createMachine } from 'xstate';
import { describe, expect, it } from 'vitest';
import { chartOf } from '../../../runtime/charts/chart.ts';
import { checkRelease, readChart } from '../../../runtime/charts/check-release.ts';
import { errorWith } from '../../support/thrown-code.ts';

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
const refused = (...args: Parameters<typeof checkRelease>) =>
  checkRelease(...args)
    .filter(({ canContinue }) => !canContinue)
    .map(({ state }) => state);

describe('checkRelease', () => {
  it('looks at each state in which an actor can have been saved', () => {
    expect(checkRelease(old, order('taped'))).toEqual(
      [
        'open',
        'closing.pack.boxed',
        'closing.pack.taped',
        'closing.bill.draft',
        'closing.bill.paid',
      ].map((state) => ({ state, canContinue: true })),
    );
  });

  it('tells the states that are gone, and why', () => {
    const [found] = checkRelease(old, order('glued')).filter(({ canContinue }) => !canContinue);
    expect(found).toEqual({
      state: 'closing.pack.taped',
      canContinue: false,
      reason: expect.stringContaining('taped') as string,
    });
  });

  it('asks the migration first, and takes what it throws for a refusal', () => {
    const migrate = (snapshot: unknown): unknown =>
      JSON.parse(JSON.stringify(snapshot).replace('taped', 'glued'));
    expect(refused(old, order('glued'), migrate)).toEqual([]);
    const failing = () => {
      throw new Error('too old');
    };
    expect(refused(old, order('taped'), failing)).toHaveLength(5);
  });

  it('refuses what is no chart', () => {
    expect(() => readChart('a.json', '{}')).toThrow(errorWith('MESH_ERR_CHART_OLD', 'a.json'));
  });
});
