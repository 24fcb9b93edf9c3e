/** Interrupts a step whose own code is in an endless loop, which a guessed value can cause. */
import { Script, createContext } from 'node:vm';

/** A step with more microsteps than this is taken to be endless, unless the machine has its own limit. */
export const MICROSTEPS_MAX = 10_000;

export class EndlessStep extends Error {
  constructor(why: string) {
    super(`The step never ends: ${why}`);
  }
}

const CPU_MAX_MS = 1_000;
const script = new Script('step()');
let context: object | undefined;

/** Throws `EndlessStep` after a second of CPU time. `step` runs again if the computer was merely busy. */
export function watched<Result>(step: () => Result): Result {
  const start = process.cpuUsage();
  for (;;)
    try {
      const scope = Object.assign((context ??= createContext()), { step });
      return script.runInContext(scope, { timeout: CPU_MAX_MS }) as Result;
    } catch (error) {
      if (Object(error).code !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error;
      if (process.cpuUsage(start).user > 0.8 * CPU_MAX_MS * 1_000)
        throw new EndlessStep("one of the machine's functions was still running after a second.");
    }
}
