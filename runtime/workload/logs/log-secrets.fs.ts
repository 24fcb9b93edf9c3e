/**
 * Hides an app's secrets in its output. A log outlives a change of secrets, and `mesh logs` works without a running
 * mesh, so each app has a list of the secrets that its instances got, still encrypted.
 */
import { mkdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { jsonIn } from '../../../machines/kernel/json.ts';
import { secretMask, type Mask } from '../../../machines/kernel/secrets.ts';
import { serializeByKey } from '../../../machines/kernel/serialize.ts';
import type { Configuration } from '../../../machines/workload/plan.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import type { HomePaths } from '../../system/home.ts';
import { createSecrets } from '../secrets.fs.ts';
import { LogCursor } from './log-cursor.ts';
import type { LogFilesOnDisk } from './log-files.fs.ts';
import type { LogLine } from './log-follow.ts';
import { LINE_CHARS_MAX } from './log-lines.ts';

/** How many replaced secrets stay hidden. Only 20 logs of exited instances are kept. */
const REPLACED_MAX = 256;
/** More than the longest secret. */
const HELD_BYTES_MAX = 1024 * 1024;

const showAll: Mask = (line) => line;

export class LogSecrets {
  readonly #paths: HomePaths;
  readonly #masks = new Map<string, { readonly version: string; readonly mask: Mask }>();
  readonly #locked = serializeByKey();

  constructor(paths: HomePaths) {
    this.#paths = paths;
  }

  /** Call this before the app gets the secrets. It writes only if one is new, so a full disk stops no restart. */
  async add(app: string, configuration: Configuration | null | undefined): Promise<void> {
    const given = Object.values(configuration?.secrets ?? {});
    if (given.length === 0) return;

    await this.#locked(app, async () => {
      const known = this.#listed(app);
      if (given.every((sealed) => known.includes(sealed))) return;

      // Setting a value again encrypts it differently.
      const current = new Map(this.#opened(given));
      const replaced = this.#opened(known)
        .filter(([value]) => !current.has(value))
        .map(([, sealed]) => sealed)
        .take(REPLACED_MAX);
      const path = this.#pathOf(app);
      mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
      await writeFileAtomic(path, JSON.stringify([...given, ...replaced]), { mode: 0o600 });
    });
  }

  maskOf(app: string): Mask {
    const file = statSync(this.#pathOf(app), { throwIfNoEntry: false });
    if (file === undefined) return showAll;

    const version = `${file.ino}/${file.ctimeMs}`;
    const cached = this.#masks.get(app);
    if (cached?.version === version) return cached.mask;

    const values = this.#opened(this.#listed(app)).map(([value]) => value);
    const mask = secretMask(values.toArray(), { truncatedAt: LINE_CHARS_MAX });
    this.#masks.set(app, { version, mask });
    return mask;
  }

  /** The same logs, read without the secrets. */
  hiddenIn(files: LogFilesOnDisk): LogFilesOnDisk {
    const masked = (app: string, lines: readonly LogLine[]): LogLine[] => {
      const mask = this.maskOf(app);
      return lines.map((one) => ({ ...one, line: mask(one.line) }));
    };
    return {
      ...files,
      discard: async (app) => {
        await files.discard(app);
        rmSync(this.#pathOf(app), { force: true });
        this.#masks.delete(app);
      },
      tail: async (app, ...rest) => (await files.tail(app, ...rest)).map(this.maskOf(app)),
      async *follow(app, selection) {
        for await (const line of files.follow(app, selection)) yield* masked(app, [line]);
      },
      async *followBatches(app, selection) {
        for await (const lines of files.followBatches(app, selection)) yield masked(app, lines);
      },
    };
  }

  /**
   * Returns a function that yields what an instance has written since the last call. If the app has secrets, an
   * unfinished line waits for its end, or for `isEnd`.
   */
  outputOf(app: string, instance: string): (isEnd: boolean) => AsyncGenerator<Buffer> {
    const log = new LogCursor(join(this.#paths.logs, app, `${instance}.log`));
    const maskOf = () => this.maskOf(app);
    let held: Buffer = Buffer.alloc(0);

    function* take(length: number): Generator<Buffer> {
      const bytes = held.subarray(0, length);
      held = held.subarray(length);
      const text = bytes.toString();
      const masked = maskOf()(text);
      if (length > 0) yield masked === text ? bytes : Buffer.from(masked);
    }

    return async function* (isEnd) {
      for await (const chunk of log.rest()) {
        held = Buffer.concat([held, chunk]);
        const waits = maskOf() !== showAll && held.length < HELD_BYTES_MAX;
        const lineEnd = Math.max(held.lastIndexOf('\n'), held.lastIndexOf('\r')) + 1;
        yield* take(waits ? lineEnd : held.length);
      }
      if (isEnd) yield* take(held.length);
    };
  }

  #pathOf(app: string): string {
    return join(this.#paths.home, 'log-secrets', `${app}.json`);
  }

  #listed(app: string): readonly string[] {
    const path = this.#pathOf(app);
    if (statSync(path, { throwIfNoEntry: false }) === undefined) return [];
    // A damaged list must not stop the app. Its next start writes a new one.
    return (jsonIn(readFileSync(path, 'utf8')) as string[] | undefined) ?? [];
  }

  *#opened(list: readonly string[]): Generator<[value: string, sealed: string]> {
    const secrets = createSecrets(this.#paths.secrets);
    for (const sealed of list)
      try {
        yield [secrets.open(sealed), sealed];
      } catch {
        // The key was replaced. An app cannot start with such a secret, and its log must still say why.
      }
  }
}
