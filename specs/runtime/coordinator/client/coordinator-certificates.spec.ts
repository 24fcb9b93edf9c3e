import { describe, expect, it } from 'vitest';
import { Semaphore } from '../../../../runtime/coordinator/client/coordinator-certificates.ts';
import { settle } from '../../../support/virtual-clock.ts';

const going = new AbortController().signal;

/** Work that says when it begins, and ends when it is told. */
function work(name: string, begun: string[]) {
  const { promise, resolve } = Promise.withResolvers<void>();
  const run = (): Promise<void> => {
    begun.push(name);
    return promise;
  };
  return { run, end: resolve };
}

describe('Semaphore', () => {
  it('limits concurrency, runs tasks in order, and continues after a failure', async () => {
    const begun: string[] = [];
    const semaphore = new Semaphore(2);
    const [a, b, c, d] = ['a', 'b', 'c', 'd'].map((name) => work(name, begun));
    const all = [a, b, c, d].map((one) =>
      semaphore.run(one?.run ?? (() => Promise.reject()), going),
    );
    await settle();
    expect(begun).toEqual(['a', 'b']);
    b?.end();
    await settle();
    expect(begun).toEqual(['a', 'b', 'c']);
    for (const one of [a, c, d]) one?.end();
    await Promise.all(all);
    await expect(semaphore.run(() => Promise.reject(new Error('odd')), going)).rejects.toThrow(
      'odd',
    );
    await expect(semaphore.run(() => Promise.resolve(1), going)).resolves.toBe(1);
  });

  it('drops a waiting task that is aborted', async () => {
    const begun: string[] = [];
    const semaphore = new Semaphore(1);
    const first = work('first', begun);
    const running = semaphore.run(first.run, going);
    const leaving = new AbortController();
    const gone = semaphore.run(work('gone', begun).run, leaving.signal);
    const last = work('last', begun);
    const waiting = semaphore.run(last.run, going);
    leaving.abort(new Error('gave up'));
    await expect(gone).rejects.toThrow('gave up');
    first.end();
    last.end();
    await Promise.all([running, waiting]);
    expect(begun).toEqual(['first', 'last']);
    await expect(semaphore.run(() => Promise.resolve(), leaving.signal)).rejects.toThrow('gave up');
  });
});
