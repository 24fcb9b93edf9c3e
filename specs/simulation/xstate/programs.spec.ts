/** @module-tag slow */
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { checkSeed, findingText } from './check.ts';
import { compare } from './difference.ts';
import { familyDifferences } from './families.ts';
import { generate, textOf } from './grammar/program.ts';
import { ACCEPTED_CAUSES } from './known-causes.ts';
import { LOCAL_MODES } from './modes.ts';
import { PINNED_PROGRAMS, pinnedText } from './pinned-programs.ts';
import { shrink } from './shrink.ts';

/** This number may be lowered, but never raised. */
const ACCEPTED_CAUSES_MAX = 7;

describe('the known causes', () => {
  const {
    accepted = [],
    refused = [],
    fixed = [],
  } = Object.groupBy(Object.entries(PINNED_PROGRAMS), ([name, { cause = name, refusal }]) => {
    if (cause in ACCEPTED_CAUSES) return 'accepted';
    return refusal ? 'refused' : 'fixed';
  });

  it('do not grow', () => {
    expect(Object.keys(ACCEPTED_CAUSES).length).toBeLessThanOrEqual(ACCEPTED_CAUSES_MAX);
  });

  it('are in the manual', () => {
    const page = readFileSync(
      new URL('../../../docs/durable-guarantees.md', import.meta.url),
      'utf8',
    );
    const list = Object.values(ACCEPTED_CAUSES).map((sentence) => `- ${sentence}`);
    expect(page).toContain(`\n\n${list.join('\n')}\n\n`);
  });

  it('each have a pinned program', () => {
    expect(Object.keys(PINNED_PROGRAMS)).toEqual(
      expect.arrayContaining(Object.keys(ACCEPTED_CAUSES)),
    );
  });

  it.each(accepted)('include %s, which still occurs', async (_, program) => {
    const outcome = await compare(pinnedText(program), program.mode);
    expect(outcome, 'If this cause is fixed, delete its line.').toMatchObject({ kind: 'differs' });
  });

  it.each(refused)('omit %s, which is refused', async (_, program) => {
    expect(await compare(pinnedText(program), program.mode)).toMatchObject({
      kind: 'failed',
      actual: expect.stringMatching(program.refusal),
    });
  });

  it.each(fixed)('omit %s, which no longer occurs', async (_, program) => {
    expect(await compare(pinnedText(program), program.mode)).toBe('equal');
  });
});

describe('the tree names the late effect', () => {
  const sending = "({ self }) => self.send({ type: 'own' })";
  const states = "initial: 'open', states: { open: {}, over: { type: 'final' } }";
  const greeting = `entry: ${sending}, invoke: { src: 'callbackGreets', input: { me: 'worker' } }`;

  it.each([
    [
      'if an initial action overtakes an invocation',
      `${greeting}, on: { own: { actions: seen('own') }, tick: { actions: seen('tick') } }`,
      '',
    ],
    [
      'if that action finishes the machine',
      `${greeting}, ${states}, on: { own: '.over', tick: { actions: seen('tick') } }`,
      '',
    ],
    [
      'if the machine has finished before the effect',
      `${states}, on: { a: { actions: ${sending} }, b: '.over', own: { actions: seen('own') } }`,
      "{ send: [{ type: 'a' }, { type: 'b' }] }",
    ],
  ])('%s', async (_, main, script) => {
    const outcome = await compare(pinnedText({ mode: 'durable', main, script }), 'durable');
    expect(outcome).toMatchObject({
      warnings: expect.arrayContaining([expect.stringContaining('so another event came first')]),
    });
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
