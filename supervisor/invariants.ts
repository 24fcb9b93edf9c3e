/**
 * The assertions of the core, which the specs and simulators switch on. A broken invariant is
 * reported instead of thrown, because XState would catch the error and a supervisor would hide it.
 */
class Invariants {
  /** Test this before a check whose arguments cost time. */
  isOn = false;
  #report: ((error: Error) => void) | undefined;

  switchOn(report: (error: Error) => void): void {
    this.isOn = true;
    this.#report = report;
  }

  check(holds: boolean, violation: string, path: string): void {
    if (!holds) this.#report?.(new Error(`${violation} (${path})`));
  }
}

export const invariants = new Invariants();
