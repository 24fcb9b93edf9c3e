/** Opens a SQLite journal that a user names on the command line. It often belongs to an app. */
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { CodedError, codeOf } from '../../../../machines/kernel/coded-error.ts';
import { journalError, type Journal } from '../../../../supervisor/index.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { openJournal } from '../../storage/journal/journal.sqlite.ts';
import { SQLITE, sqliteCodeOf } from '../../../system/sqlite/database.ts';
import { actAsOwner, prepareToActAsOwner } from './act-as-owner.ts';
import { commandError } from '../errors.ts';

export type Access = 'read' | 'write';

const MAGIC = 'SQLite';
/** A writer that was just killed may still hold its lock. */
const LOCK_TIMEOUT_MS = 250;
/** The number of attempts to copy a file that a running program keeps changing. */
const COPIES_MAX = 5;

/** A text that may be a mistyped connection string, such as `host=db password=…` or `me:pw@db`. */
const mayHavePassword = (text: string): boolean => /=|:.*@/s.test(text);

function openError(path: string, why: string): Error {
  if (/^postgres(?:ql)?:\/\//i.test(path))
    return commandError(
      'MESH_ERR_CLI_INPUT',
      'Cannot open the journal: expected a SQLite file, got a PostgreSQL URL.',
      {
        hint: 'For keyed actors in PostgreSQL, use `mesh cluster ls URL` or `mesh cluster show PATH URL`.',
      },
    );
  if (!mayHavePassword(path))
    return commandError('MESH_ERR_CLI_INPUT', `Cannot open the journal ${path}: ${why}.`);
  return commandError('MESH_ERR_CLI_INPUT', `Cannot open the journal: ${why}.`, {
    hint: 'Specify a SQLite file. `mesh cluster` also accepts a URL of the form postgres://USER:PASSWORD@HOST/DATABASE.',
  });
}

/** Returns a descriptor. `openJournal` would create a missing file, and call any other file corrupt. */
export function openChecked(path: string, shownPath: string, opened: DisposableStack): number {
  let fd;
  try {
    fd = opened.adopt(fs.openSync(path, fs.constants.O_NONBLOCK), fs.closeSync);
  } catch (error) {
    const code = codeOf(error);
    if (code === 'EACCES')
      throw openError(shownPath, `user ${process.geteuid?.()} may not read it`);
    throw openError(shownPath, code === 'ENOENT' ? 'the file does not exist' : String(code));
  }

  const head = Buffer.alloc(MAGIC.length);
  if (fs.fstatSync(fd).isFile()) fs.readSync(fd, head, { position: 0 });
  if (head.toString() !== MAGIC) throw openError(shownPath, 'it is not a SQLite database');
  return fd;
}

export function isSqliteFile(path: string): boolean {
  using opened = new DisposableStack();
  try {
    // Opening a named pipe would disturb its writer.
    return fs.statSync(path).isFile() && openChecked(path, path, opened) >= 0;
  } catch {
    // The caller reports a file that it cannot read.
    return false;
  }
}

/** An exclusive, read-only connection fails before it creates a file, unless it finds a lock first. */
export function isLocked(path: string): boolean {
  try {
    using database = new DatabaseSync(path, { readOnly: true, timeout: LOCK_TIMEOUT_MS });
    database.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA schema_version');
    return false;
  } catch (error) {
    return sqliteCodeOf(error) === SQLITE.busy;
  }
}

/** Returns the path of a private copy, which exists until `cleanup` is disposed of. */
export function copyJournal(
  shownPath: string,
  cleanup: DisposableStack,
  { ifUnlocked = false } = {},
) {
  prepareToActAsOwner(shownPath);
  const folder = fs.mkdtempSync(join(tmpdir(), 'mesh-journal-'));
  cleanup.defer(() => fs.rmSync(folder, { recursive: true, force: true }));
  const copy = join(folder, 'journal');

  for (let attempt = 0; attempt < COPIES_MAX; attempt++) {
    using opened = new DisposableStack();
    let file, log, before;
    {
      using owner = actAsOwner(shownPath);
      file = openChecked(owner.path, shownPath, opened);
      if (ifUnlocked && isLocked(owner.path))
        throw journalError(
          'MESH_ERR_JOURNAL_LOCKED',
          `Cannot open ${shownPath}: another program has it open.`,
        );
      before = fs.fstatSync(file).mtimeMs;
      const wal = `${fs.realpathSync(owner.path)}-wal`;
      if (fs.existsSync(wal))
        log = opened.adopt(fs.openSync(wal, fs.constants.O_NONBLOCK), fs.closeSync);
    }

    for (const [fd, to] of [
      [file, copy],
      [log, `${copy}-wal`],
    ] as const) {
      fs.rmSync(to, { force: true });
      if (fd === undefined || !fs.fstatSync(fd).isFile()) continue;
      fs.copyFileSync(`/dev/fd/${fd}`, to, fs.constants.COPYFILE_FICLONE);
      fs.chmodSync(to, 0o600);
    }

    // The file and its write-ahead log fit together only if no checkpoint happened in between.
    if (fs.fstatSync(file).mtimeMs === before) return copy;
  }
  throw openError(shownPath, 'it changed during each attempt to copy it');
}

/**
 * With `read`, `use` gets a copy, because even opening a journal changes its file. Throws
 * MESH_ERR_CLI_INPUT, and MESH_ERR_JOURNAL_LOCKED if a program has the journal open.
 */
export async function withJournalFile<Result>(
  shownPath: string,
  access: Access,
  use: (journal: Journal) => Result | Promise<Result>,
): Promise<Result> {
  using cleanup = new DisposableStack();
  const path =
    access === 'read'
      ? copyJournal(shownPath, cleanup, { ifUnlocked: true })
      : cleanup.use(actAsOwner(shownPath)).path;
  if (access === 'write') openChecked(path, shownPath, cleanup);

  try {
    const journal = openJournal({ path, clock: systemClock });
    cleanup.defer(() => journal.close());
    return await use(journal);
  } catch (error) {
    if (error instanceof CodedError) error.message = error.message.replaceAll(path, shownPath);
    throw error;
  }
}
