import { runInNewContext } from 'node:vm';

/**
 * Runs synchronous work, and throws if it never ends. Use it with input that takes a linear
 * algorithm milliseconds and a backtracking one hours, so the result does not depend on the computer.
 */
export const finished = <Result>(work: () => Result): Result =>
  runInNewContext('work()', { work }, { timeout: 20_000 });
