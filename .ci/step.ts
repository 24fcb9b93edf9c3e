// Runs one command of a test suite, and gives a long spec that has failed a second run.
import { spawn, type ChildProcess } from 'node:child_process';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import type { StepResult } from './summary.ts';

const PROGRESS_MS = 30_000;
/** When more files fail, the cause is not chance, and repeating them would only delay the result. */
const RETRIED_FILES_MAX = 3;

const running = new Set<ChildProcess>();

export function stopSteps(signal: NodeJS.Signals): void {
  for (const child of running) child.kill(signal);
}

const after = (): string => `after ${Math.round(performance.now() / 1000)} s`;
const hasFailed = ({ failed }: StepResult): boolean => failed > 0;

/**
 * Runs a command, and prints its output if it fails. Vitest sends a result for each file over IPC, and then
 * `'complete'` unless the run was cut short.
 */
export async function runStep(name: string, words: readonly string[]) {
  const [command = '', ...args] = words;
  const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'pipe', 'ipc'] });
  running.add(child);

  const byFile = new Map<string | undefined, StepResult>();
  let isComplete = false;
  child.on('message', (message: StepResult | 'complete') => {
    if (message === 'complete') isComplete = true;
    else {
      const printed = byFile.get(message.file)?.failures.length ?? 0;
      for (const failure of message.failures.slice(printed))
        console.log(`      failed: ${failure}`);
      byFile.set(message.file, message);
    }
  });
  const progress = setInterval(() => {
    const passed = byFile.values().reduce((sum, result) => sum + result.passed, 0);
    if (passed > 0) console.log(`      ${name}: ${passed} passed ${after()}`);
  }, PROGRESS_MS);

  const code = new Promise((resolve) => {
    child.once('error', () => resolve(127)).once('close', resolve);
  });
  const output = await Promise.all(
    [child.stdout, child.stderr].map((stream) => text(stream as Readable)),
  );
  const isOk = (await code) === 0;
  running.delete(child);
  clearInterval(progress);
  console.log(isOk ? `ok    ${name}, ${after()}` : `${output.join('')}\nFAIL  ${name}, ${after()}`);

  const results = [...byFile.values()];
  if (!isOk && !results.some(hasFailed))
    results.push({
      passed: 0,
      failed: 1,
      failures: [`\`${words.join(' ')}\` failed`],
      skipped: {},
    });
  return { results, isComplete };
}

/** Returns the Vitest command that runs the same specs as `words`, but only those of one file. */
async function narrowToFile(words: readonly string[], file: string): Promise<string[]> {
  const { parseCLI } = await import('vitest/node');
  const { tagsFilter = [], testNamePattern } = parseCLI([...words]).options;

  const filters = tagsFilter.map((tags) => `--tagsFilter=${tags}`);
  if (testNamePattern !== undefined) filters.push(`--testNamePattern=${testNamePattern}`);
  return ['vitest', 'run', file, '--bail=1', ...filters];
}

/** Like `runStep` for Vitest. Each file that has failed then runs once more, alone, and is flaky if it passes. */
export async function runStepWithRetry(name: string, words: readonly string[]) {
  const { results, isComplete } = await runStep(name, words);
  const failed = results.filter(hasFailed);
  if (!isComplete || failed.length > RETRIED_FILES_MAX) return { results };

  for (const first of failed) {
    if (first.file === undefined) continue;
    const retry = await runStep(`${first.file} alone`, await narrowToFile(words, first.file));
    const second = retry.results.find(({ file }) => file === first.file);

    // A spec that is skipped in the second run has not passed.
    const hasPassed =
      second !== undefined &&
      !retry.results.some(hasFailed) &&
      second.passed >= (first.started ?? 0);
    if (hasPassed) results[results.indexOf(first)] = { ...second, flaky: first.failures };
  }
  return { results };
}
