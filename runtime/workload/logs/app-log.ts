import { stripVTControlCharacters } from 'node:util';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import type { LogLine } from './log-follow.ts';

/** The number of lines kept per app. */
const LINES_MAX = 1_000;

export interface AppLogLine {
  /** Increases with each line. */
  readonly id: number;
  readonly atMs: number;
  readonly instance: string;
  readonly text: string;
}

type Follow = (signal: AbortSignal) => AsyncIterable<{ readonly lines: readonly LogLine[] }>;

/** Buffers the latest lines from all instances of an app while someone is viewing them. */
export class AppLog {
  readonly #end = new AbortController();
  readonly #lines: AppLogLine[] = [];
  readonly #first = Promise.withResolvers<void>();
  #next = 1;

  /** `follow` yields the existing lines and then new ones. `onError` is called if it fails. */
  constructor(follow: Follow, onError: (error: unknown) => void) {
    this.#follow(follow)
      .catch(onError)
      .finally(() => this.close());
  }

  /** Oldest first. */
  async lines(): Promise<readonly AppLogLine[]> {
    await this.#first.promise;
    return this.#lines.slice(-LINES_MAX);
  }

  close(): void {
    this.#end.abort();
    this.#first.resolve();
  }

  async #follow(follow: Follow): Promise<void> {
    for await (const { lines } of follow(this.#end.signal)) {
      for (const { instance, line, atMs } of lines) {
        const text = plainText(stripVTControlCharacters(line));
        this.#lines.push({ id: this.#next++, atMs, instance, text });
      }
      if (this.#lines.length >= 2 * LINES_MAX)
        this.#lines.splice(0, this.#lines.length - LINES_MAX);
      this.#first.resolve();
    }
  }
}
