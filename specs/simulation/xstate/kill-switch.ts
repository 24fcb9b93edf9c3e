/** Kills a process in the middle of a step. The moments just before and just after each write count from 1. */
export class KillSwitch {
  /** Whether the latest process is dead. */
  hasKilled = false;
  readonly #onKill: () => void;
  #killsLeft: number;
  #momentsLeft = Infinity;
  #processes = 0;

  constructor(killsMax: number, onKill: () => void) {
    this.#killsLeft = killsMax;
    this.#onKill = onKill;
  }

  arm(moment: number): void {
    if (this.#killsLeft > 0) this.#momentsLeft = moment;
  }

  disarm(): void {
    this.#momentsLeft = Infinity;
  }

  /** Returns the function that the storage of the process calls before and after each operation. */
  forNewProcess(): (operation?: { isWrite: boolean }) => boolean {
    const process = ++this.#processes;
    this.hasKilled = false;

    return ({ isWrite } = { isWrite: true }) => {
      if (process !== this.#processes || this.hasKilled) return false;
      if (!isWrite || --this.#momentsLeft !== 0) return true;

      this.hasKilled = true;
      this.#killsLeft--;
      this.#onKill();
      return false;
    };
  }
}
