import { expect, it } from 'vitest';
import { Cell, type CellHost, type QueuedEvent } from '../../../supervisor/delivery/cell.ts';

const host = { schedule() {}, senderContext() {} } as unknown as CellHost;
const isInner = ({ event }: QueuedEvent): boolean => event.type === 'inner';

function cellWith(...types: string[]): Cell {
  const cell = new Cell(host, undefined, undefined, 1);
  for (const type of types) cell.post(undefined, { type });
  return cell;
}

it('examines each event of a backlog once in a continued search', () => {
  const cell = cellWith(...Array.from({ length: 100 }, () => 'outer'));
  let examined = 0;
  do {
    cell.post(undefined, { type: 'inner' });
    expect(cell.removeNext((entry) => (examined++, isInner(entry)))).toBeDefined();
  } while (cell.take());
  expect(examined).toBe(201);
});

it('continues a search after events were removed or put back', () => {
  const cell = cellWith('first', 'second', 'inner');
  const inner = cell.removeNext(isInner);
  cell.putBack(inner!);
  expect(cell.removeNext(isInner)).toBe(inner);
  expect(cell.removeNext(isInner)).toBeUndefined();

  cell.remove(({ event }) => event.type === 'second');
  cell.post(undefined, { type: 'inner' });
  expect(cell.removeNext(isInner)).toBeDefined();
  expect([...cell.unread()].map(({ event }) => event.type)).toEqual(['first']);
});
