import { expect, it } from 'vitest';
import { withdrawable } from '../../../../runtime/mesh/apps/withdrawals.ts';

it('withdrawable hides only the withdrawn apps from current and later assignments', () => {
  let publish;
  const watchAssignments = (_, listener) => ((publish = listener), () => {});
  const { ports, withdraw } = withdrawable({ fabric: { watchAssignments } });
  const seen = [];
  const unwatch = ports.fabric.watchAssignments('a', (all) => seen.push(all.map(({ app }) => app)));
  const assignments = ['db', 'db-2', 'web'].map((app) => ({ app }));
  publish(assignments);
  withdraw(['web']);
  withdraw(['db']);
  publish(assignments);
  unwatch();
  withdraw(['db-2']);
  expect(seen).toEqual([['db', 'db-2', 'web'], ['db', 'db-2'], ['db-2'], ['db-2']]);
});
