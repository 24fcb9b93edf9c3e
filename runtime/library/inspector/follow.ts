/**
 * Lets an open page follow a restart of the script. The runs of a script share a port and a key
 * through a private file. A page that is logged in holds the key in memory, and proves that to the
 * next run with a token that is valid only for that run (`server/sessions.ts`). So a program that
 * takes the port between two runs learns nothing that opens a later one.
 */
import { hash } from 'node:crypto';
import { lstatSync, mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { jsonIn } from '../../../machines/kernel/json.ts';

export interface Followed {
  readonly port: number;
  readonly key: string;
}

/** `node --watch` sets this variable, and is the parent of every run. */
export const isWatchMode = (): boolean => process.env['WATCH_REPORT_DEPENDENCIES'] !== undefined;

/** Returns what the previous run left for this page of the process. */
export const previousRun = (page: string): Followed | undefined =>
  withFile(page, (file) => {
    if (!lstatSync(file, { throwIfNoEntry: false })) return undefined;
    const { port, key } = (jsonIn(readFileSync(file, 'utf8')) ?? {}) as Partial<Followed>;
    return typeof port === 'number' && typeof key === 'string' ? { port, key } : undefined;
  });

export const leaveForNextRun = (page: string, followed: Followed): void =>
  withFile(page, (file) => writeFileSync(file, JSON.stringify(followed), { mode: 0o600 }));

/** The inspector also works without the file, so a failure is only a warning. */
function withFile<Result>(page: string, use: (file: string) => Result): Result | undefined {
  const uid = process.getuid?.();
  const folder = join(tmpdir(), `mycelium-inspector-${uid ?? 'user'}`);
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    const stats = lstatSync(folder);
    if (uid !== undefined && (stats.uid !== uid || (stats.mode & 0o077) !== 0))
      throw new Error(`${folder} is accessible to other users`);
    for (const name of readdirSync(folder))
      if (hasExited(Number.parseInt(name))) rmSync(join(folder, name), { force: true });
    const script = hash('sha256', `${process.cwd()}\0${process.argv[1]}`).slice(0, 16);
    return use(join(folder, `${process.ppid}-${script}-${page}.json`));
  } catch (error) {
    process.emitWarning(`The inspector cannot follow restarts: ${errorMessage(error)}.`);
    return undefined;
  }
}

function hasExited(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return false;
  } catch (error) {
    return codeOf(error) === 'ESRCH';
  }
}
