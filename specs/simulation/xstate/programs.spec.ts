/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { checkSeed, findingText } from './check.ts';
import { compare } from './difference.ts';
import { familyDifferences } from './families.ts';
import { generate, textOf } from './grammar/program.ts';
import { KNOWN_CAUSES } from './known-causes.ts';
import { LOCAL_MODES } from './modes.ts';
import { PINNED_PROGRAMS, pinnedText } from './pinned-programs.ts';
import { shrink } from './shrink.ts';

/** This number may be lowered, but never raised. */
const KNOWN_CAUSES_MAX = 20;

describe('KNOWN_CAUSES', () => {
  const pinned = Object.entries(PINNED_PROGRAMS);
  const known = pinned.filter(([cause]) => cause in KNOWN_CAUSES);
  const fixed = pinned.filter(([cause]) => !(cause in KNOWN_CAUSES));

  it('does not grow', () => {
    expect(Object.keys(KNOWN_CAUSES).length).toBeLessThanOrEqual(KNOWN_CAUSES_MAX);
  });

  it('has a pinned program for each cause', () => {
    expect(Object.keys(PINNED_PROGRAMS)).toEqual(expect.arrayContaining(Object.keys(KNOWN_CAUSES)));
  });

  it.each(known)('lists %s, which still occurs', async (_, program) => {
    const outcome = await compare(pinnedText(program), program.mode);
    expect(outcome, 'If this cause is fixed, delete its line.').toMatchObject({
      kind: expect.stringMatching(/silent|warned|failed/),
    });
  });

  it.each(fixed)('omits %s, which no longer occurs', async (_, program) => {
    expect(await compare(pinnedText(program), program.mode)).toBe('equal');
  });
});

describe('a generated program', () => {
  it.each([1, 2, 3, 4])('differs from XState only by a known cause: seed %i', async (seed) => {
    const { findings } = await checkSeed(seed, LOCAL_MODES);
    expect(findings.filter(({ cause }) => !cause).map(findingText)).toEqual([]);
  });

  it.each([1, 2, 3])('with a family of machines equals XState: seed %i', async (seed) => {
    expect(await familyDifferences(seed, LOCAL_MODES)).toEqual([]);
  });

  it('is the same for the same seed', () => {
    expect(textOf(generate(7))).toBe(textOf(generate(7)));
    expect(textOf(generate(7))).not.toBe(textOf(generate(8)));
  });
});

describe('shrink', () => {
  it('removes everything that the difference does not need', async () => {
    const program = generate(1);
    const before = textOf(program);

    await shrink(program, async () => textOf(program).includes('seen('));

    expect(textOf(program).match(/seen\(/g)).toHaveLength(1);
    expect(program.script.items).toEqual([]);
    expect(textOf(program).length).toBeLessThan(before.length / 5);
  });
});
