/**
 * Writes access logs to `FOLDER/APP.log`, rotated to `.1`, `.2` and `.3`. Lines are buffered and
 * written in batches, so a crash loses the latest ones. If the disk is full or too slow, lines are
 * dropped and counted.
 */
import { mkdir, open, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock, TimerId } from '../../../machines/kernel/clock.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { LOG_BYTES_MAX, partsOf, rotate } from './log-rotation.ts';

/** How long lines are buffered. */
const FLUSH_MS = 100;
/** The maximum number of buffered characters across all apps. */
const WAITING_MAX = 8 * 1024 * 1024;
/** The log for requests that matched no app. App names cannot contain a dot. */
const NO_APP = 'no.app';

export interface AccessFilesOptions {
  readonly folder: string;
  readonly clock: Clock;
  /** Called once per run of consecutive failures. */
  readonly onError: (error: unknown) => void;
  /** Default LOG_BYTES_MAX. */
  readonly bytesMax?: number;
}

/** The buffered lines of one app. */
interface Waiting {
  text: string;
  /** The number of lines dropped before these. */
  lost: number;
}

export class AccessFiles {
  readonly #options: AccessFilesOptions;
  readonly #waiting = new Map<string, Waiting>();
  #waitingLength = 0;
  #timer: TimerId = undefined;
  readonly #serialized = serialize();
  #hasFailed = false;
  /** Called with each batch of an app's lines, even if the write fails. */
  onLines: ((app: string, lines: string) => void) | undefined;

  constructor(options: AccessFilesOptions) {
    this.#options = options;
  }

  /** Never throws or blocks. */
  write(app: string | null, line: string): void {
    const waiting = this.#waitingOf(app ?? NO_APP);
    if (this.#waitingLength + line.length > WAITING_MAX) waiting.lost++;
    else {
      waiting.text += `${line}\n`;
      this.#waitingLength += line.length + 1;
    }
    this.#timer ??= this.#options.clock.setTimeout(() => void this.flush(), FLUSH_MS);
  }

  /** Resolves once all earlier lines have been written or dropped. */
  flush(): Promise<void> {
    return this.#serialized(() => this.#flush());
  }

  /** Removes the log of an app. */
  async discard(app: string): Promise<void> {
    await this.flush();
    for (const part of partsOf(this.#pathOf(app))) await rm(part, { force: true });
  }

  #pathOf(name: string): string {
    return join(this.#options.folder, `${name}.log`);
  }

  #waitingOf(name: string): Waiting {
    const known = this.#waiting.get(name);
    if (known) return known;
    const waiting = { text: '', lost: 0 };
    this.#waiting.set(name, waiting);
    return waiting;
  }

  async #flush(): Promise<void> {
    this.#options.clock.clearTimeout(this.#timer);
    this.#timer = undefined;
    const all = [...this.#waiting];
    this.#waiting.clear();
    for (const [name, { text, lost }] of all) {
      this.onLines?.(name, text);
      try {
        await this.#append(this.#pathOf(name), `${lostLine(this.#options.clock, lost)}${text}`);
        this.#hasFailed = false;
      } catch (error) {
        if (!this.#hasFailed) this.#options.onError(error);
        this.#hasFailed = true;
        // The loss is reported with the next batch.
        this.#waitingOf(name).lost += lost + text.split('\n').length - 1;
      }
      this.#waitingLength -= text.length;
    }
  }

  async #append(path: string, text: string): Promise<void> {
    const { folder, bytesMax = LOG_BYTES_MAX } = this.#options;
    await mkdir(folder, { recursive: true, mode: 0o700 });
    await using file = await open(path, 'a', 0o600);
    const { size } = await file.stat();
    try {
      await file.appendFile(text, 'latin1');
    } catch (error) {
      // A partial line would corrupt the next one.
      await file.truncate(size);
      throw error;
    }
    if (size + text.length >= bytesMax) rotate(path);
  }
}

const lostLine = (clock: Clock, lost: number): string =>
  lost === 0
    ? ''
    : `{"level":"warn","ts":${clock.now() / 1000},"msg":"${lost} requests are missing here: ` +
      'they could not be written to disk"}\n';
