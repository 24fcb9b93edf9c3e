/** Says what failed, what was skipped and why, and ends a run that hangs. */
import { stripVTControlCharacters } from 'node:util';
import type {
  Reporter,
  SerializedError,
  TestCase,
  TestModule,
  TestSuite,
  Vitest,
} from 'vitest/node';
import { startDeadline } from './deadline.ts';
import { repetitions } from './repetitions.ts';

/** The limit for one spec or hook, in case it waits for something without a timeout. */
const HANG_MS = repetitions(5, 30) * 60_000;
/** With `--bail`, the time that the other running files get to clean up after a failure. */
const CLEANUP_MS = 3_000;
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
  #vitest: Vitest | undefined;
  /** What each running file is doing. */
  readonly #running = new Map<string, { readonly name: string; readonly isOver: () => boolean }>();
  #isCleanupOver: (() => boolean) | undefined;
  #passed = 0;
  #failed = 0;
  readonly #failures: string[] = [];
  readonly #skipped: Record<string, number> = {};

  onInit(vitest: Vitest): void {
    this.#vitest = vitest;
    setInterval(() => {
      for (const { name, isOver } of this.#running.values())
        if (isOver()) {
          this.#fail(name, [{ message: `It has not finished after ${HANG_MS / 60_000} minutes.` }]);
          this.#notify();
          console.error(this.#failures.join('\n'));
          process.exit(1);
        }
      // The second cancellation kills the workers, and Vitest still prints the failure.
      if (this.#isCleanupOver?.()) void vitest.cancelCurrentRun('test-failure');
    }, POLL_MS).unref();
  }

  onTestModuleQueued(module: TestModule): void {
    this.#watch(module, module.relativeModuleId);
  }

  onTestModuleEnd(module: TestModule): void {
    this.#running.delete(module.id);
    // Vitest's `bail` ignores files that fail to load and hooks that throw.
    if (module.state() === 'failed' && this.#beginCleanup())
      void this.#vitest?.cancelCurrentRun('test-failure');
  }

  onTestCaseReady(spec: TestCase): void {
    this.#watch(spec.module, nameOf(spec));
  }

  onTestCaseResult(spec: TestCase): void {
    if (this.#running.has(spec.module.id)) this.#watch(spec.module, spec.module.relativeModuleId);
    const { state } = spec.result();
    if (state === 'passed') this.#passed += 1;
    else if (state === 'failed') this.#fail(nameOf(spec), spec.result().errors);
    const why = state === 'skipped' ? reasonOf(spec) : undefined;
    if (state === 'failed') this.#beginCleanup();
    if (why !== undefined && !this.#isCleanupOver)
      this.#skipped[why] = (this.#skipped[why] ?? 0) + 1;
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

  #watch(module: TestModule, name: string): void {
    this.#running.set(module.id, { name, isOver: startDeadline(HANG_MS) });
  }

  /** Returns true for the failure that ends the run. */
  #beginCleanup(): boolean {
    if (this.#vitest?.config.bail !== 1 || this.#isCleanupOver) return false;
    this.#isCleanupOver = startDeadline(CLEANUP_MS);
    return true;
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
