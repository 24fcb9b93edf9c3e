/** Test runners print an error and its causes as they are, so generated tests remove control characters. */
import { stripVTControlCharacters } from 'node:util';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import type { ModelTests } from './model.types.ts';

const PRINTED = ['name', 'message', 'stack', 'cause', 'errors'];
/** Deeper causes are dropped, because they may be a cycle. */
const CAUSES_MAX = 16;

/** Colours are removed rather than escaped, because some assertion libraries colour their messages. */
export const printableText = (text: string): string => plainText(stripVTControlCharacters(text));

export const warn = (text: string): void => process.emitWarning(printableText(text));

/** Returns a copy of an error that has control characters, and any other error itself. */
function printable(thrown: unknown, depth = 0): unknown {
  if (typeof thrown === 'string') return printableText(thrown);
  if (depth > CAUSES_MAX) return undefined;
  const error = Object(thrown) as Record<string, unknown>;
  const isList = Array.isArray(thrown);
  if (!isList && typeof error['message'] !== 'string') return thrown;

  const keys = isList ? Object.keys(thrown) : PRINTED.filter((key) => key in error);
  const values = keys.map((key) => printable(error[key], depth + 1));
  if (keys.every((key, at) => Object.is(error[key], values[at]))) return thrown;
  if (isList) return values;

  const copy = Object.assign(new Error(), error);
  for (const [at, key] of keys.entries())
    Object.defineProperty(copy, key, { value: values[at], writable: true, configurable: true });
  return copy;
}

function rethrow(thrown: unknown): never {
  throw printable(thrown);
}

/** Covers the errors of `generate` and of its cases. */
export function printableTests(generate: () => ModelTests): ModelTests {
  try {
    const tests = generate();
    const cases = tests.cases.map(({ name, run }) => ({
      name: printableText(name),
      // Jest takes a declared parameter for `done`. Vitest and Playwright parse it for fixtures.
      run: function (): Promise<void> {
        return run(arguments[0]).catch(rethrow);
      },
    }));
    return { ...tests, cases };
  } catch (error) {
    return rethrow(error);
  }
}
