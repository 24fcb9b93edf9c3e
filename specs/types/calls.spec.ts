/** @module-tag slow */
import { expect, it } from 'vitest';
import { compile } from '../support/types/compile.ts';

const PROGRAM = `
import { callOf, childSpec, keyed, startTree, type CallPolicy } from 'mycelium-mesh';
import { fromPromise, setup, type AnyStateMachine } from 'xstate';

const charge = fromPromise<string, { cents: number }>(async ({ self }) => callOf(self).key);
const payment = setup({ actors: { charge } }).createMachine({});
const logic = setup({ actors: { payment, ship: fromPromise(async () => {}) } }).createMachine({});
const ship: CallPolicy = { retryAfterMs: (error: { ms: number }) => error.ms };

await startTree(keyed({ id: 'a', logic, calls: { ship, charge: { isFinal: (error) => error.status === 402 } } }));
await startTree({ id: 'shop', children: [{ id: 'a', logic, calls: { charge: { isFinal: (error) => !error } } }] });
childSpec({ id: 'a', logic: logic as AnyStateMachine, calls: { anything: {} } });
// @ts-expect-error The name is misspelt.
keyed({ id: 'a', logic, calls: { ship, chrage: {} } });
// @ts-expect-error A child machine is not a promise.
childSpec({ id: 'a', logic, calls: { payment: {} } });
// @ts-expect-error The name is misspelt in a literal spec.
await startTree({ id: 'shop', children: [{ id: 'a', logic, calls: { chrage: {} } }] });
`;

it('accepts only the promises of a machine and its child machines in calls', async () => {
  expect(await compile({ program: PROGRAM })).toEqual({ program: '' });
});
