/** The part of `DisposableStack` that the commands use. Node 22 does not have that class. */
export class Cleanup implements Disposable {
  #steps: (() => void)[] = [];

  defer(step: () => void): void {
    this.#steps.push(step);
  }

  adopt<Value>(value: Value, release: (value: Value) => void): Value {
    this.defer(() => release(value));
    return value;
  }

  use<Value extends Disposable>(value: Value): Value {
    return this.adopt(value, () => value[Symbol.dispose]());
  }

  /** Hands the steps to a new stack, so that they outlive this one. */
  move(): Cleanup {
    const moved = new Cleanup();
    moved.#steps = this.#steps.splice(0);
    return moved;
  }

  /** Runs all steps, the newest first, even if some throw. */
  [Symbol.dispose](): void {
    try {
      this.#steps.pop()?.();
    } finally {
      if (this.#steps.length > 0) this[Symbol.dispose]();
    }
  }
}
