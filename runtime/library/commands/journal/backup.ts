/**
 * Copies a journal's file, and then its write-ahead log. While the log keeps its header, SQLite only
 * appends commits to it, and changes the file only with pages from it. The log's copy then repairs
 * every page that changed during the file's copy (https://sqlite.org/fileformat2.html#wal_reset).
 */
import * as fs from 'node:fs/promises';
import { existsSync, lstatSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { pause } from '../../../../machines/kernel/clock.ts';
import { CodedError, codeOf } from '../../../../machines/kernel/coded-error.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { fileFailure } from '../../../system/file-errors.ts';
import { databaseOf, openJournal } from '../../storage/journal/journal.sqlite.ts';
import { journalClient } from '../../storage/journal/operations.ts';
import type { Run } from '../command.ts';
import { commandError } from '../errors.ts';
import { onSignals } from '../signals.ts';
import { actAsOwner, prepareToActAsOwner } from './act-as-owner.ts';
import { isLocked, openChecked } from './journal-file.ts';

/** How long the program defers checkpoints for each request, in each attempt after the first. */
const LEASES_MS = [2000, 2000, 5000, 10_000];
const CHUNK_BYTES = 4 * 1024 * 1024;
const READ = fs.constants.O_RDONLY | fs.constants.O_NONBLOCK;

export const backup: Run = async ({ args: { file = '', copy = '' }, out }) => {
  if (/^postgres(?:ql)?:/i.test(file) || /^postgres(?:ql)?:/i.test(copy))
    throw commandError('MESH_ERR_CLI_INPUT', 'Expected a SQLite file, got a PostgreSQL URL.', {
      hint: 'Back up a PostgreSQL journal with `pg_dump`.',
    });
  for (const path of [file, copy]) prepareToActAsOwner(path);

  const signals = onSignals();
  try {
    await writeBackup(file, copy, signals.signal);
  } catch (error) {
    if (signals.signal.aborted) return signals.exitCode();
    throw fileFailure(`Backing up ${file} to ${copy}`, error);
  } finally {
    signals.release();
  }
  out.data({ file, copy }, () => `Backed up ${file} to ${copy}.`);
  return out.note('After a restore, the calls since the backup repeat with new keys.');
};

async function writeBackup(file: string, copy: string, signal: AbortSignal): Promise<void> {
  const suffix = `.${crypto.randomUUID()}.tmp`;
  /** The journal and its copy may belong to different users. */
  const atCopy = async <Result>(use: (path: string, draft: string) => Promise<Result>) => {
    using owner = actAsOwner(copy);
    return await use(owner.path, owner.path + suffix);
  };
  const create = (ending: string) => atCopy((_, draft) => fs.open(draft + ending, 'ax', 0o600));

  await atCopy(async (path) => assertUnused(path, copy));
  using cleanup = new DisposableStack();
  cleanup.defer(() => {
    using owner = actAsOwner(copy);
    for (const ending of ['', '-wal']) rmSync(owner.path + suffix + ending, { force: true });
  });
  {
    await using pages = await create('');
    await using log = await create('-wal');
    await copyConsistently(file, { '': pages, '-wal': log }, signal);
  }

  await atCopy(async (path, draft) => {
    verifyAndMerge(draft, `${copy} (a copy of ${file})`);
    await sync(draft);
    signal.throwIfAborted();
    // A link never replaces a file, but some file systems have no links.
    await fs.link(draft, path).catch(() => (assertUnused(path, copy), fs.rename(draft, path)));
    await sync(dirname(path));
  });
}

/** SQLite would apply an old log to the copy, and would take a copy named `X-wal` for the log of X. */
function assertUnused(path: string, copy: string): void {
  const refusal = (why: string, hint: string) =>
    commandError('MESH_ERR_CLI_OUTPUT', `Cannot write ${copy}: ${why}.`, { hint });
  const hint = 'Specify a new file name. A backup never replaces a file.';
  if (!existsSync(dirname(path))) throw refusal('its folder does not exist', 'Create the folder.');
  for (const ending of ['', '-wal', '-journal'])
    if (lstatSync(path + ending, { throwIfNoEntry: false }))
      throw refusal(`${copy}${ending} already exists`, hint);
  if (existsSync(path.replace(/-(wal|shm|journal|request|request-durable)$/, '')))
    throw refusal('the name is reserved for the database next to it', hint);
}

type Targets = Readonly<Record<'' | '-wal', fs.FileHandle>>;

async function copyConsistently(file: string, targets: Targets, signal: AbortSignal) {
  using opened = new DisposableStack();
  const owner = opened.use(actAsOwner(file));
  openChecked(owner.path, file, opened);
  const path = await fs.realpath(owner.path);
  const lacksLog = () => !existsSync(`${path}-wal`);
  // A program that starts meanwhile creates its log before the wait for the lock ends.
  if (lacksLog() && isLocked(path) && lacksLog())
    throw commandError(
      'MESH_ERR_CLI_INPUT',
      `Cannot back up ${file}: a program has it open under another name, next to which its log is stored.`,
      { hint: 'Specify the path that the program uses.' },
    );
  if (await tryCopy(path, targets, signal)) return;

  // A program that does not use `startTree` does not answer. An attempt can still succeed without it.
  let refusal: unknown;
  const program = journalClient(path);
  for (const leaseMs of LEASES_MS) {
    const defer = () => program.deferCheckpoints(leaseMs).catch((error) => (refusal = error));
    if (!refusal) await defer();

    const attempt = tryCopy(path, targets, signal);
    const ended = Promise.allSettled([attempt]);
    // The program looks for requests twice a second, so this loop renews the lease at that rate.
    while (!refusal && !(await Promise.race([ended, pause(systemClock, 0)]))) await defer();
    if (await attempt) return;
  }
  const why = refusal ? 'did not answer a request to defer that' : 'responds too slowly';
  throw commandError(
    'MESH_ERR_CLI_INPUT',
    `Cannot back up ${file}: its program rewrote it during each attempt, and ${why}.`,
    {
      cause: refusal,
      hint: 'Check that the program uses `startTree` from this release of the library, or try again when it is less busy or stopped.',
    },
  );
}

/** Returns false unless the copy is certainly consistent. */
async function tryCopy(path: string, targets: Targets, signal: AbortSignal): Promise<boolean> {
  const { ctimeMs } = await fs.stat(path);
  // File times advance in ticks, of up to two seconds. After this tick, every write changes the time.
  await pause(systemClock, ctimeMs % 1000 === 0 ? 2100 : 30);
  const header = await logHeaderOf(path);

  for (const [ending, target] of Object.entries(targets)) {
    await target.truncate();
    await using source = await openIfPresent(path + ending);
    // Stop at the present size, because the log may grow as fast as it is read.
    const { size = 0 } = (await source?.stat()) ?? {};
    if (!source || size === 0) continue;
    const chunks = source.createReadStream({ end: size - 1, highWaterMark: CHUNK_BYTES });
    await fs.writeFile(target, chunks, { signal });
  }
  if ((await logHeaderOf(path)) !== header) return false;
  return header !== '' || (await fs.stat(path)).ctimeMs === ctimeMs;
}

const openIfPresent = (path: string) =>
  fs
    .open(path, READ)
    .catch((error) => (codeOf(error) === 'ENOENT' ? undefined : Promise.reject(error)));

/** The header has a random salt that changes whenever the log starts again. Empty without a log. */
async function logHeaderOf(path: string): Promise<string> {
  await using log = await openIfPresent(`${path}-wal`);
  const read = await log?.read(Buffer.alloc(32));
  return read?.bytesRead === 32 ? read.buffer.toString('hex') : '';
}

/** Opening a journal checks all its pages. Closing it would not report a failure to merge the log. */
function verifyAndMerge(path: string, shownPath: string): void {
  try {
    using opened = new DisposableStack();
    const journal = opened.adopt(openJournal({ path, clock: systemClock }), (open) => open.close());
    const db = databaseOf(journal);
    db?.use(() => db.pragma('wal_checkpoint(TRUNCATE)'));
  } catch (error) {
    if (error instanceof CodedError) error.message = error.message.replaceAll(path, shownPath);
    throw error;
  }
}

async function sync(path: string): Promise<void> {
  await using handle = await fs.open(path, READ);
  await handle.sync();
}
