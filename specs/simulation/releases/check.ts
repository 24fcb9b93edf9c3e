/** Checks a program or a seed. */
import type { ModeName } from './deployment.ts';
import { changesIn, planOf, programOf, type Plan } from './grammar/plan.ts';
import { Verdict, programText, type Program, type Violation } from './program.ts';
import { checkFix, checkHang } from './progress.ts';
import { shrink } from './shrink.ts';
import { checkUpgrade } from './upgrade.ts';

const RULES = { upgrade: checkUpgrade, fix: checkFix, hang: checkHang };

export async function check(program: Program, mode: ModeName): Promise<Verdict> {
  try {
    return await RULES[program.rule](program, mode);
  } catch (error) {
    const verdict = new Verdict();
    verdict.add('ERROR', error.code ?? error.name, 'all', error.stack);
    return verdict;
  }
}

export interface SeedResult {
  readonly seed: number;
  readonly mode: ModeName;
  readonly hasSchemas: boolean;
  readonly plan: Plan;
  readonly verdict: Verdict;
}

export async function checkSeed(seed: number, modes: readonly ModeName[], hasSchemas = true) {
  const plan = planOf(seed);
  const program = programOf(plan, hasSchemas);
  const results: SeedResult[] = [];

  for (const mode of modes)
    results.push({ seed, mode, hasSchemas, plan, verdict: await check(program, mode) });
  return results;
}

export function titleOf({ seed, mode, plan }: SeedResult): string {
  const changes = changesIn(plan).join(' + ') || 'a call hangs';
  return `Seed ${seed}, ${mode}: ${changes}${plan.isDeclared ? ' (declared)' : ''}`;
}

/** Shrinks the plan, and writes it as the statements of a spec. */
export async function failureText(
  result: SeedResult,
  { rule, symptom }: Violation,
): Promise<string> {
  const { mode, hasSchemas } = result;
  async function violationIn(plan: Plan): Promise<Violation | undefined> {
    const { violations } = await check(programOf(plan, hasSchemas), mode);
    return violations.find((violation) => violation.symptom === symptom);
  }

  const plan = await shrink(result.plan, async (smaller) => Boolean(await violationIn(smaller)));
  const comment = `${titleOf(result)}\n${rule}, ${symptom}. ${(await violationIn(plan))?.detail}`;
  return [
    comment.replaceAll(/^/gm, '// '),
    `const program = ${programText(programOf(plan, hasSchemas))};`,
    `expect((await check(program, '${mode}')).violations).toEqual([]);`,
  ].join('\n');
}

/** Returns a shrunk program for each mode in which the seed breaks a rule. */
export async function failuresOf(seed: number, modes: readonly ModeName[]): Promise<string[]> {
  const texts: string[] = [];
  for (const result of await checkSeed(seed, modes)) {
    const [violation] = result.verdict.violations;
    if (violation) texts.push(await failureText(result, violation));
  }
  return texts;
}
