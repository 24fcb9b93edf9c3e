import { expect } from 'vitest';
import { codeOf } from '../../machines/kernel/coded-error.ts';

/** The code of the error that `act` throws; `nothing` where it throws none. */
export function codeThrownBy(act: () => unknown): string | undefined {
  try {
    act();
  } catch (error) {
    return codeOf(error);
  }
  return 'nothing';
}

/** Whether `act` returns. It may fail only with `code`, and any other error is rethrown. */
export function isAccepted(act: () => unknown, code: string): boolean {
  try {
    act();
    return true;
  } catch (error) {
    if (codeOf(error) === code) return false;
    throw error;
  }
}

/** What `act` throws, if anything. */
export function thrownBy(act: () => unknown): unknown {
  try {
    act();
  } catch (error) {
    return error;
  }
  return undefined;
}

export const expectRefusal = (work: Promise<unknown>, code: string): Promise<void> =>
  expect(work).rejects.toMatchObject({ code });

/** Matches an error by its code and by a value or key term in its message. Do not pass a sentence. */
export const errorWith = (code: string, term: string | RegExp) =>
  expect.objectContaining({
    code,
    message: typeof term === 'string' ? expect.stringContaining(term) : expect.stringMatching(term),
  });

/** Matches an error by its code and by a subset of its `details`. */
export const errorWithDetails = (code: string, details: object) =>
  expect.objectContaining({ code, details: expect.objectContaining(details) });
