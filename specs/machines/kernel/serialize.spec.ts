import { expect, it } from 'vitest';
import { serializeByKey } from '../../../machines/kernel/serialize.ts';

it('tasks with the same key run in order, even after a failure, and do not block other keys', async () => {
  const inTurn = serializeByKey();
  const first = Promise.withResolvers<void>();
  const ran: string[] = [];
  const failed = inTurn('a', () => first.promise);
  const second = inTurn('a', async () => ran.push('a'));
  await inTurn('b', async () => ran.push('b'));
  expect(ran).toEqual(['b']);
  first.reject(new RangeError());
  await expect(failed).rejects.toBeInstanceOf(RangeError);
  await second;
  expect(ran).toEqual(['b', 'a']);
});
