import { expect, it } from 'vitest';
import { Cell, type CellHost } from '../../../supervisor/delivery/cell.ts';

const host = { schedule() {}, senderContext() {} } as unknown as CellHost;
const typesIn = (cell: Cell): string[] => [...cell.unread()].map(({ event }) => event.type);

function cellWith(...types: string[]): Cell {
  const cell = new Cell(host, undefined, undefined, 1);
  for (const type of types) cell.post(undefined, { type });
  return cell;
}

it('puts inner events before all inputs, in their own order', () => {
  const cell = cellWith('input');
  for (const type of ['first', 'second']) cell.postInner(undefined, { type });
  expect(typesIn(cell)).toEqual(['first', 'second', 'input']);
});

it('keeps that order after inner events were removed or put back', () => {
  const cell = cellWith('input');
  cell.postInner(undefined, { type: 'first' });
  cell.putBack(cell.take());
  const removed = cell.postInner(undefined, { type: 'removed' });
  cell.remove((entry) => entry === removed);
  cell.postInner(undefined, { type: 'second' });
  expect(typesIn(cell)).toEqual(['first', 'second', 'input']);
});

it('lets only the waiting inputs overtake the inner events when they yield', () => {
  const cell = cellWith('waiting');
  cell.postInner(undefined, { type: 'first' });
  cell.yieldToInputs();
  cell.post(undefined, { type: 'later' });
  cell.postInner(undefined, { type: 'second' });
  expect(typesIn(cell)).toEqual(['waiting', 'first', 'second', 'later']);
});
