import { expect, it } from 'vitest';
import { Cleanup } from '../../../../../runtime/library/commands/journal/cleanup.ts';

it('runs each step once, the newest first, even if a step throws', () => {
  const released = [];
  const cleanup = new Cleanup();
  cleanup.adopt('first', (value) => released.push(value));
  cleanup.defer(() => {
    throw new Error('Cannot close.');
  });
  cleanup.use({ [Symbol.dispose]: () => released.push('last') });

  expect(() => cleanup[Symbol.dispose]()).toThrow('Cannot close.');
  cleanup[Symbol.dispose]();
  expect(released).toEqual(['last', 'first']);
});

it('runs moved steps only with the new stack', () => {
  const released = [];
  const cleanup = new Cleanup();
  cleanup.defer(() => released.push('file'));
  const moved = cleanup.move();

  cleanup[Symbol.dispose]();
  expect(released).toEqual([]);
  moved[Symbol.dispose]();
  expect(released).toEqual(['file']);
});
