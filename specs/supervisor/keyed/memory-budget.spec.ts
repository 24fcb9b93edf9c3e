import { describe, expect, it } from 'vitest';
import { MemoryBudget } from '../../../supervisor/keyed/memory-budget.ts';
import { RowCache } from '../../../supervisor/keyed/row-cache.ts';

const MB = 1024 * 1024;

function budgetOf(limit) {
  const heap = { limit, used: 0, exceeds: (bytes) => heap.used > bytes, allocated: () => 0 };
  return { heap, budget: new MemoryBudget(heap) };
}

/** An account that shrinks as soon as it is asked to. */
function openIn(budget) {
  const account = budget.open((bytes) => account.charge(bytes - account.bytes));
  return account;
}

describe('MemoryBudget', () => {
  it('takes memory from a quiet part as another one grows', () => {
    const { budget } = budgetOf(400 * MB);
    const [quiet, active] = [openIn(budget), openIn(budget)];
    quiet.charge(100 * MB);
    expect(quiet.bytes).toBe(100 * MB);

    for (let step = 0; step < 100; step++) active.charge(5 * MB);
    expect(quiet.bytes).toBeLessThan(5 * MB);
    expect(quiet.bytes + active.bytes).toBeLessThanOrEqual(100 * MB);
  });

  it('shrinks its parts if the heap is nearly full, whatever they have charged', () => {
    const { budget, heap } = budgetOf(400 * MB);
    const account = openIn(budget);
    account.charge(MB);
    heap.used = 300 * MB;
    budget.review();
    expect(account.bytes).toBe(MB / 2);
  });

  it('keeps some room for each part, and frees that of a closed one', () => {
    const { budget } = budgetOf(640 * MB);
    const [busy, other] = [budget.open(), budget.open()];
    busy.charge(500 * MB);
    expect(budget.roomFor(other)).toBe(10 * MB);
    busy.close();
    busy.charge(MB);
    expect(budget.roomFor(other)).toBe(256 * MB);
  });
});

describe('RowCache', () => {
  const rowOf = (key, chars) => ({ path: `a/${key}`, rev: 1, record: 'x'.repeat(chars) });

  it('keeps the latest row, however large it is', () => {
    const { budget, heap } = budgetOf(32 * MB);
    const cache = new RowCache(budget);
    heap.used = 32 * MB;
    const rows = [1, 2].map((key) => rowOf(key, 4 * MB));
    for (const row of rows) cache.set(row);
    const snapshot = cache.snapshotOf(rows[1], () => ({}));

    expect(rows.map(({ path }) => cache.get(path) !== undefined)).toEqual([false, true]);
    expect(cache.snapshotOf(rows[1], () => ({}))).toBe(snapshot);
  });

  it('returns all that it has charged once its rows are deleted', () => {
    const { budget } = budgetOf(32 * MB);
    const probe = budget.open();
    const room = budget.roomFor(probe);
    const cache = new RowCache(budget);
    for (let step = 0; step < 300; step++) {
      const row = rowOf((step * step) % 31, 50_000 + step);
      cache.set(row);
      if (step % 3 === 0) cache.snapshotOf(row, () => ({}));
    }
    expect(budget.roomFor(probe)).toBeLessThan(room);

    for (let key = 0; key < 31; key++) cache.delete(`a/${key}`);
    expect(budget.roomFor(probe)).toBe(room);
  });
});
