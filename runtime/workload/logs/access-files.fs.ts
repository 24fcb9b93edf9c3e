/**
 * Access logs as files `FOLDER/APP.log`, rotated to `.1`, `.2` and `.3`. Lines are written some time after they
 * came, together; a crash loses those of that moment. Where the disk takes none, or is slower than they
 * come, they are counted and left out.
 */
import { mkdir, open, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock, TimerId } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { LOG_BYTES_MAX } from './log-files.fs.ts';
import { partsOf } from './log-rotation.ts';

/** How long lines wait for others. */
const FLUSH_MS = 100;
/** Characters of all lines that wait for the disk. */
const WAITING_MAX = 8 * 1024 * 1024;
/** Holds the requests that reached no app; no app can have a name with a dot. */
const NO_APP = 'no.app';

export interface AccessFilesOptions {
  readonly folder: string;
  readonly clock: Clock;
  /** Called once for failures in a row. */
  readonly onError: (error: unknown) => void;
  /** Default LOG_BYTES_MAX. */
  readonly bytesMax?: number;
}

/** The lines of one app that wait. */
interface Waiting {
  text: string;
  /** Lines that were left out before them. */
  lost: number;
}

export class AccessFiles {
  readonly #options: AccessFilesOptions;
  readonly #waiting = new Map<string, Waiting>();
  #waitingLength = 0;
  #timer: TimerId = undefined;
  readonly #inTurn = serialize();
  #hasFailed = false;
  /** Told of the lines of an app that are written together, whether or not the disk takes them. */
  onLines: ((app: string, lines: string) => void) | undefined;

  constructor(options: AccessFilesOptions) {
    this.#options = options;
  }

  /** Neither throws nor waits. */
  write(app: string | null, line: string): void {
    const waiting = this.#waitingOf(app ?? NO_APP);
    if (this.#waitingLength + line.length > WAITING_MAX) waiting.lost++;
    else {
      waiting.text += `${line}\n`;
      this.#waitingLength += line.length + 1;
    }
    this.#timer ??= this.#options.clock.setTimeout(() => void this.flush(), FLUSH_MS);
  }

  /** Resolves once what was written before is in the files, or lost. */
  flush(): Promise<void> {
    return this.#inTurn(() => this.#flush());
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
        // Told with the next lines that come.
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
      // Half a line would spoil the next one.
      await file.truncate(size);
      throw error;
    }
    if (size + text.length >= bytesMax) await rotate(path);
  }
}

const lostLine = (clock: Clock, lost: number): string =>
  lost === 0
    ? ''
    : `{"level":"warn","ts":${clock.now() / 1000},"msg":"${lost} requests are missing here: ` +
      'the disk did not take them"}\n';

/** The oldest part goes. */
async function rotate(path: string): Promise<void> {
  const [oldest = '', ...others] = partsOf(path);
  let free = oldest;
  for (const part of others) {
    await renameIfThere(part, free);
    free = part;
  }
}

async function renameIfThere(from: string, to: string): Promise<void> {
  try {
    await rename(from, to);
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error;
  }
}
