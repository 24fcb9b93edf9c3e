import { expect, it, vi } from 'vitest';
import { DirectRequest } from '../../../../supervisor/keyed/direct-request.ts';

it.each([
  ['committed', true],
  ['refused', false],
  ['evicted', false],
  ['stale', false],
])(
  'a commit without a response is retried, and the result %s counts as applied: %s',
  async (result, isApplied) => {
    const request = new DirectRequest('{}', 'caller', {
      path: 'shop/order/1',
      sender: 1,
      batch: 1,
    });
    const send = vi
      .fn()
      .mockRejectedValueOnce(new Error('connection lost'))
      .mockResolvedValue(result);
    await expect(request.commit({ messages: [] }, send)).rejects.toThrow('connection lost');
    request.done.resolve();
    expect(await request.isApplied({ retry: (_, call) => call() })).toBe(isApplied);
    expect(send).toHaveBeenCalledTimes(2);
  },
);
