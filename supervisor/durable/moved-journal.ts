/** Lets a tree with `formerPath` use its own paths, while the journal keeps the former ones. */
import { isSupervisorSpec, type AnyChildSpec } from '../child-spec.ts';
import { invalidSpec } from '../errors.ts';
import { FormerPaths, fixedChildren, hasMoves, isWithin, rootOf } from '../former-paths.ts';
import type { JournalWrite } from './journal.ts';
import type { LoggingJournal } from './step-log.ts';

/** A note's root, kind and name. The name is a message ID for `mail`, and otherwise a path. */
export const NOTE = /^([^/]+)\/\/(\w+)\/(.*)$/s;

/** Checks that each stored name belongs to one path. Throws `MESH_ERR_SUPERVISOR_SPEC_INVALID`. */
export function checkFormerPaths(root: AnyChildSpec): void {
  if (!hasMoves(root)) return;

  const children = fixedChildren(root);
  for (const [path, spec] of children) {
    const { formerPath } = spec;
    const shape = isSupervisorSpec(spec) ? /^[^/]+(\/[^/]+)*$/ : /^[^/]+(\/[^/]+)+$/;
    if (formerPath !== undefined && (typeof formerPath !== 'string' || !shape.test(formerPath)))
      throw invalidSpec(path, 'formerPath', formerPath, 'a full path, such as shop/order');
  }

  const { moves, toStored } = FormerPaths.in(root);
  for (const { path, formerPath } of moves)
    for (const [other, spec] of children) {
      const hasOwnNames = !isSupervisorSpec(spec) || spec.strategy === 'simple_one_for_one';
      const isTaken = (name: string): boolean =>
        name === formerPath || (hasOwnNames && isWithin(formerPath, name));
      if (other !== path && (isTaken(other) || isTaken(toStored(other))))
        throw invalidSpec(
          path,
          'formerPath',
          formerPath,
          `a path that ${other} does not use (give that child or supervisor another id)`,
        );
    }
}

/** Returns the recipient in a `mail` note, or undefined if the note is damaged. */
export function recipientIn(record: string | null | undefined): string | undefined {
  try {
    const { to } = JSON.parse(record ?? '') as { to?: unknown };
    return typeof to === 'string' ? to : undefined;
  } catch {
    // The outbox reports the note when it reads it.
    return undefined;
  }
}

function readdressed(record: string | null, translate: (path: string) => string): string | null {
  const to = recipientIn(record);
  return record && to ? JSON.stringify({ ...JSON.parse(record), to: translate(to) }) : record;
}

const isMail = (path: string): boolean => NOTE.exec(path)?.[2] === 'mail';

/**
 * A note is stored under the former root of the actor that it is about, where the previous release
 * finds it after a rollback.
 */
export function movedJournal(
  journal: LoggingJournal,
  root: string,
  formerPaths: FormerPaths,
): LoggingJournal {
  const { moves, toStored, toCurrent, isInUse } = formerPaths;
  if (moves.length === 0) return journal;
  const roots = new Set([root, ...formerPaths.roots]);

  const storedName = (path: string, record?: string | null): string => {
    const [, , kind, name] = NOTE.exec(path) ?? [];
    if (name === undefined) return toStored(path);
    if (kind !== 'mail') return `${rootOf(toStored(name))}//${kind}/${toStored(name)}`;

    const to = recipientIn(record);
    if (to) return `${rootOf(toStored(to))}//mail/${name}`;
    const candidates = roots.values().map((candidate) => `${candidate}//mail/${name}`);
    return candidates.find((candidate) => journal.load(candidate)) ?? path;
  };

  /** Returns undefined for an entry that does not belong to this tree. */
  const currentPath = (stored: string): string | undefined => {
    const [, noteRoot, kind, name = stored] = NOTE.exec(stored) ?? [];
    if (!roots.has(rootOf(stored))) return undefined;
    const about = kind === 'mail' ? recipientIn(journal.load(stored)?.record) : name;
    if (about && !(isInUse(about) && isWithin(toCurrent(about), root))) return undefined;
    return noteRoot ? `${root}//${kind}/${toCurrent(name)}` : toCurrent(stored);
  };

  const storedWrite = (write: JournalWrite): JournalWrite => ({
    ...write,
    path: storedName(write.path, write.record),
    record: isMail(write.path) ? readdressed(write.record, toStored) : write.record,
    ...(write.letters && {
      letters: write.letters.map((letter) => ({ ...letter, path: toStored(letter.path) })),
    }),
  });

  return {
    load(path) {
      const entry = journal.load(storedName(path));
      return entry && isMail(path)
        ? { ...entry, record: readdressed(entry.record, toCurrent) }
        : entry;
    },
    createSplitter: journal.createSplitter,
    commit: (writes) => journal.commit(writes.map(storedWrite)),
    ...(journal.paths && {
      paths: (prefix = '') =>
        (journal.paths?.() ?? [])
          .flatMap((stored) => currentPath(stored) ?? [])
          .filter((path) => path.startsWith(prefix)),
    }),
    carries: (path) => journal.carries?.(toStored(path)) ?? false,
    forget: (path) => journal.forget(storedName(path)),
    erase: (path) => journal.erase?.(storedName(path)),
    quarantine: (path, ...rest) => journal.quarantine(storedName(path), ...rest),
    restore: (path, atMs) => journal.restore(storedName(path), atMs),
    quarantined: () => journal.quarantined().map((row) => ({ ...row, path: toCurrent(row.path) })),
    close: () => journal.close(),
  };
}
