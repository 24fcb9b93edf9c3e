import { describe, expect, it } from 'vitest';
import { isSameState } from '../../../supervisor/cluster/same-state.ts';

const timer = (leftMs, more) => ({ of: [], event: { type: 'a' }, dueAtMs: 9, leftMs, ...more });
const recordOf = ({ version = '1', savedAtMs = 5, context = {}, ...rest }) =>
  JSON.stringify({ format: 1, version, savedAtMs, snapshot: { context }, ...rest });

describe('isSameState', () => {
  it.each([
    [true, {}, { savedAtMs: 1234 }],
    [true, { deadlines: [timer(8)] }, { deadlines: [timer(10)] }],
    [false, {}, { version: '2' }],
    [false, { context: { savedAtMs: 1 } }, { context: { savedAtMs: 2 } }],
    [false, { context: { deadlines: [timer(1)] } }, { context: { deadlines: [timer(2)] } }],
    [false, { deadlines: [timer(1)] }, { deadlines: [timer(1, { dueAtMs: 8 })] }],
    [false, { deadlines: [timer(1)] }, { deadlines: [timer(1)], failures: 1 }],
    [false, { deadlines: [timer(1)] }, {}],
  ])('is %s for %j and %j', (isSame, a, b) => {
    expect(isSameState(recordOf(a), recordOf(b))).toBe(isSame);
    expect(isSameState(recordOf(b), recordOf(a))).toBe(isSame);
  });
});
