/** Vitest kills its workers, so they would never save the sources that they stripped and compiled. */
import { flushCompileCache } from 'node:module';
import { afterAll } from 'vitest';

afterAll(() => flushCompileCache());
