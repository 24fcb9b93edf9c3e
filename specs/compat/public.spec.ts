/**
 * Every name that programs and scripts for an earlier release can use, as `RELEASE/public.txt` lists them, still exists.
 * `guard.long.spec.ts` checks what the names mean.
 * @module-tag slow
 */
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { brokenPromises } from './guard/promises.ts';
import { publicLines } from './public.ts';
import { ROOT, filesIn, frozen } from './releases.ts';

it('the public API includes everything that earlier releases had', async () => {
  const today = await publicLines(ROOT);
  const broken = filesIn(frozen(), '*/public.txt').flatMap((path) => {
    const earlier = readFileSync(frozen(path), 'utf8').trim().split('\n');
    return brokenPromises(earlier, today).map((promise) => `${path}: ${promise}`);
  });
  expect(broken, 'Keep the old name, default or field beside the new one').toEqual([]);
});
