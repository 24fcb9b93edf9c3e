/** Reports each file's duration, failures and skipped specs, and ends a run that hangs. */
import { stripVTControlCharacters } from 'node:util';
import type {
  Reporter,
  SerializedError,
  TestCase,
  TestModule,
  TestSuite,
  Vitest,
} from 'vitest/node';
import { countSkips } from '../../.ci/summary.ts';
import { startDeadline } from './deadline.ts';
import { repetitions } from './repetitions.ts';

/** The limit for one spec or hook, in case it waits for something without a timeout. */
const HANG_MS = repetitions(5, 30) * 60_000;
/** With `--bail`, the time that the other running files get to clean up after a failure. */
const CLEANUP_MS = 3_000;
const POLL_MS = 1_000;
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
  readonly #startedMs = new Map<string, number>();
  /** A `StepResult` for each file. The key `undefined` has the errors that belong to no file. */
  readonly #results = new Map();
  #failed = 0;

  onInit(vitest: Vitest): void {
    this.#vitest = vitest;
    setInterval(() => {
      for (const [file, { name, isOver }] of this.#running)
        if (isOver()) {
          const message = `It has not finished after ${HANG_MS / 60_000} minutes.`;
          this.#fail(file, name, [{ message }]);
          console.error([...this.#results.values()].flatMap(({ failures }) => failures).join('\n'));
          process.exit(1);
        }
      // The second cancellation kills the workers, and Vitest still prints the failure.
      if (this.#isCleanupOver?.()) void vitest.cancelCurrentRun('test-failure');
    }, POLL_MS).unref();
  }

  onTestModuleQueued({ relativeModuleId: file }: TestModule): void {
    this.#startedMs.set(file, performance.now());
    this.#running.set(file, { name: file, isOver: startDeadline(HANG_MS) });
  }

  onTestModuleEnd(module: TestModule): void {
    const file = module.relativeModuleId;
    this.#running.delete(file);
    // A file that was cut short has no meaningful duration.
    if (!this.#isCleanupOver)
      this.#update(file, (result) => {
        result.seconds = (performance.now() - this.#startedMs.get(file)) / 1000;
      });

    // These are files that failed to load and hooks that threw. Vitest reports their specs as skipped, if at all,
    // and its `bail` ignores them.
    for (const group of [module, ...module.children.allSuites()])
      if (group.errors().length > 0) this.#fail(file, file, group.errors());
    if (this.#beginCleanup()) void this.#vitest?.cancelCurrentRun('test-failure');
  }

  onTestCaseReady(spec: TestCase): void {
    this.#watch(spec.module.relativeModuleId, nameOf(spec));
  }

  onTestCaseResult(spec: TestCase): void {
    const file = spec.module.relativeModuleId;
    this.#watch(file, file);

    const { state, errors } = spec.result();
    if (state === 'failed') {
      this.#fail(file, nameOf(spec), errors);
      this.#beginCleanup();
    }

    const why = state === 'skipped' && !this.#isCleanupOver ? reasonOf(spec) : undefined;
    this.#update(file, (result) => {
      if (state !== 'skipped') result.started += 1;
      if (state === 'passed') result.passed += 1;
      if (why !== undefined) result.skipped[why] = (result.skipped[why] ?? 0) + 1;
    });
  }

  onTestRunEnd(_: readonly TestModule[], errors: readonly SerializedError[], reason: string): void {
    for (const error of errors) this.#fail(undefined, 'outside of a spec', [error]);
    if (reason !== 'interrupted' && !this.#isCleanupOver) process.send?.('complete');

    if (process.send === undefined)
      for (const [why, count] of countSkips([...this.#results.values()]))
        console.log(`Skipped ${count}: ${why}`);
  }

  /** Restarts a running file's deadline. A busy Vitest can report a file's last specs after the file's end. */
  #watch(file: string, name: string): void {
    if (this.#running.has(file)) this.#running.set(file, { name, isOver: startDeadline(HANG_MS) });
  }

  /** Returns true once, when enough specs have failed to end the run. */
  #beginCleanup(): boolean {
    const bail = this.#vitest?.config.bail;
    if (!bail || this.#failed < bail || this.#isCleanupOver) return false;
    this.#isCleanupOver = startDeadline(CLEANUP_MS);
    return true;
  }

  #fail(
    file: string | undefined,
    name: string,
    errors: readonly { message?: string }[] = [],
  ): void {
    const why = stripVTControlCharacters(errors[0]?.message ?? 'no reason was given').trim();
    this.#failed += 1;
    this.#update(file, (result) => {
      result.failed += 1;
      result.failures.push(`${name}: ${why.slice(0, REASON_CHARS_MAX).replaceAll('\n', '\n    ')}`);
    });
  }

  /** Changes a file's result, and sends it to `.ci/step.ts` if that has started Vitest. */
  #update(file: string | undefined, change: (result) => void): void {
    if (!this.#results.has(file))
      this.#results.set(file, {
        file,
        started: 0,
        passed: 0,
        failed: 0,
        failures: [],
        skipped: {},
      });
    change(this.#results.get(file));
    process.send?.(this.#results.get(file));
  }
}
