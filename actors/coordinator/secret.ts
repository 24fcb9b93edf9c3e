/** Node's custom inspection hook. */
const INSPECT = Symbol.for('nodejs.util.inspect.custom');
const SHOWN = '[secret]';

/**
 * Wraps secret bytes such as seeds, keys and unencrypted shares. Logs, JSON, error details,
 * snapshots and inspection show `[secret]` instead. Only `reveal` returns the bytes.
 */
export class Secret {
  readonly #bytes: Uint8Array<ArrayBuffer>;

  /** Takes a copy. */
  constructor(bytes: Uint8Array) {
    this.#bytes = new Uint8Array(bytes);
  }

  get length(): number {
    return this.#bytes.length;
  }

  /** Returns the bytes without copying. Do not keep or modify them. */
  reveal(): Uint8Array<ArrayBuffer> {
    return this.#bytes;
  }

  toString(): string {
    return SHOWN;
  }

  toJSON(): string {
    return SHOWN;
  }

  [INSPECT](): string {
    return SHOWN;
  }
}
