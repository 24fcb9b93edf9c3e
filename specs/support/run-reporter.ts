/** Says what failed, what was skipped and why, and ends a run in which nothing ends any more. */
import { stripVTControlCharacters } from 'node:util';
import type { Reporter, SerializedError, TestCase, TestModule, TestSuite } from 'vitest/node';
import { patience } from './patience.ts';

/** Since the last spec ended; the longest takes less than a minute on a quiet machine. */
const PATIENCE_MS = 5 * 60_000;
const POLL_MS = 1_000;
/** Of the summary; vitest prints them all, and whole. */
const FAILURES_MAX = 20;
const REASON_CHARS_MAX = 1_000;

const nameOf = ({ module, fullName }: TestCase) => `${module.relativeModuleId} > ${fullName}`;

/** Undefined for what was not asked for, such as by a filter. */
function reasonOf(spec: TestCase): string | undefined {
  const result = spec.result();
  if (result.state === 'skipped' && result.note !== undefined) return result.note;
  for (let at: TestCase | TestSuite | TestModule = spec; at.type !== 'module'; at = at.parent) {
    const { needs } = at.meta();
    if (needs !== undefined) return needs;
  }
  return undefined;
}

export default class RunReporter implements Reporter {
  readonly #running = new Map<string, TestCase>();
  #isOver = patience(PATIENCE_MS);
  #passed = 0;
  #failed = 0;
  readonly #failures: string[] = [];
  readonly #skipped: Record<string, number> = {};

  onInit(): void {
    setInterval(() => {
      if (!this.#isOver()) return;
      const names = [...this.#running.values()].map(nameOf);
      console.error(
        ['No spec has finished for five minutes. Still running:', ...names].join('\n  '),
      );
      process.exit(1);
    }, POLL_MS).unref();
  }

  onTestCaseReady(spec: TestCase): void {
    this.#running.set(spec.id, spec);
  }

  onTestCaseResult(spec: TestCase): void {
    this.#running.delete(spec.id);
    this.#isOver = patience(PATIENCE_MS);
    const { state } = spec.result();
    if (state === 'passed') this.#passed += 1;
    else if (state === 'failed') this.#fail(nameOf(spec), spec.result().errors);
    const why = state === 'skipped' ? reasonOf(spec) : undefined;
    if (why !== undefined) this.#skipped[why] = (this.#skipped[why] ?? 0) + 1;
    this.#notify();
  }

  onTestRunEnd(modules: readonly TestModule[], errors: readonly SerializedError[]): void {
    // These are files that failed to load and hooks that threw. Vitest reports their specs as skipped, if at all.
    for (const module of modules)
      for (const group of [module, ...module.children.allSuites()])
        if (group.errors().length > 0) this.#fail(module.relativeModuleId, group.errors());
    for (const error of errors) this.#fail('outside of a spec', [error]);
    this.#notify();
    if (process.send === undefined)
      for (const [why, count] of Object.entries(this.#skipped))
        console.log(`Skipped ${count}: ${why}`);
  }

  #fail(name: string, errors: readonly { readonly message?: string }[] = []): void {
    this.#failed += 1;
    if (this.#failed > FAILURES_MAX) return;
    const why = stripVTControlCharacters(errors[0]?.message ?? 'no reason was given').trim();
    this.#failures.push(`${name}: ${why.slice(0, REASON_CHARS_MAX).replaceAll('\n', '\n    ')}`);
  }

  /** Tells `.ci/test.ts`, if that runs it. */
  #notify(): void {
    process.send?.({
      passed: this.#passed,
      failed: this.#failed,
      failures: this.#failures,
      skipped: this.#skipped,
    });
  }
}
