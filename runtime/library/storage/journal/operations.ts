/**
 * An operator's commands for non-keyed durable actors. `mesh journal` runs them on the file, or in
 * the program that has locked the file.
 */
import { crc32 } from 'node:zlib';
import type { Clock } from '../../../../machines/kernel/clock.ts';
import { CodedError, errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { deletionOf } from '../../../../supervisor/durable/journal.ts';
import { DurableTree } from '../../../../supervisor/durable/durable-tree.ts';
import { operationRefused } from '../../../../supervisor/durable/errors.ts';
import { RECORD_CHARS_MAX } from '../../../../supervisor/durable/journal.ts';
import { NOTE, recipientIn } from '../../../../supervisor/durable/moved-journal.ts';
import { DEAD_NAME } from '../../../../supervisor/durable/outbox.ts';
import { pendingWork } from '../../../../supervisor/durable/pending-work.ts';
import {
  RECORD_FORMAT,
  childNotePath,
  fieldsIn,
  readRecord,
} from '../../../../supervisor/durable/record.ts';
import {
  REPAIRED,
  ambiguityIn,
  isSnapshot,
  salvage,
} from '../../../../supervisor/durable/repair.ts';
import { FormerPaths, rootOf } from '../../../../supervisor/former-paths.ts';
import type {
  Journal,
  JournalEntry,
  Logger,
  SupervisorSpec,
  Tree,
} from '../../../../supervisor/index.ts';
import { channelClient, serveChannel, type Channel } from '../keyed/file-requests.ts';
import { storedFormerPaths } from '../orphans/outline.ts';
import { databaseOf, replaceEntries } from './journal.sqlite.ts';

/** The fields of `show` that `repair` reads. They come from a file that a user has edited. */
export type EditedActor = Partial<
  Readonly<Record<'path' | 'rev' | 'machine' | 'version' | 'snapshot', unknown>>
>;

export type JournalOperations = ReturnType<typeof journalOperations>;

const CHANNEL: Channel<JournalOperations> = {
  command: 'mesh journal',
  suffix: '-request-durable',
  methods: ['show', 'retry', 'repair', 'discard', 'deferCheckpoints'],
  hint: 'Check that the program is responsive and uses this release of the library, or stop the program.',
};

/** The trees that are using a journal, each with its spec. */
type Trees = Map<DurableTree, SupervisorSpec>;

/** `show` prints this many of an actor's dead letters, so that its output stays readable. */
const SHOWN_MAX = 100;

/** Lists the dead letters from non-keyed actors, oldest first. `to` is the receiver's stored name. */
export const deadLettersIn = (journal: Journal, prefix = '') =>
  (journal.paths?.(prefix) ?? []).flatMap((note) => {
    const [, , kind, name = ''] = NOTE.exec(note) ?? [];
    const [, to = '', reason = '', id = ''] = DEAD_NAME.exec(name) ?? [];
    return kind === 'dead' ? { note, to, reason, id } : [];
  });

export function journalOperations(journal: Journal, clock: Clock, trees: Trees = new Map()) {
  /** Accepts an actor's current path, or the `name` under which the actor is stored. */
  function locate(given: string) {
    const declared = [...trees.values()].flatMap((spec) => FormerPaths.in(spec).moves);
    const moved =
      trees.size > 0 ? new FormerPaths(declared) : storedFormerPaths(databaseOf(journal));
    const path = moved.toCurrent(given);
    const tree = trees.keys().find((candidate) => candidate.path === rootOf(path));
    return { path, name: moved.toStored(path), tree };
  }

  function entryAt(name: string): JournalEntry {
    const entry = name.includes('//') ? undefined : journal.load(name);
    if (entry) return entry;
    throw operationRefused(name, 'the journal has no non-keyed actor at this path');
  }

  async function change(
    given: string,
    edit: (name: string, entry: JournalEntry) => void,
    { isDiscard = false } = {},
  ) {
    const { path, name, tree } = locate(given);
    const apply = (): void => edit(name, entryAt(name));
    if (!tree) apply();
    return { path, isStarted: (await tree?.recover(path, apply, { isDiscard })) ?? false };
  }

  const deadLettersFor = (name: string) =>
    deadLettersIn(journal, `${rootOf(name)}//dead/${name}/`).filter(({ to }) => to === name);

  /** Returns undefined if the note is damaged. */
  function messageIn(note: string): { atMs?: number; event?: unknown } | undefined {
    const entry = journal.load(note);
    return entry?.isSound ? (fieldsIn(entry.record) as object) : undefined;
  }

  function messagesFor(name: string) {
    const notes = (journal.paths?.(`${rootOf(name)}//mail/`) ?? []).filter(
      (note) => recipientIn(journal.load(note)?.record) === name,
    );
    const oldest = notes.slice(0, SHOWN_MAX).map((note) => {
      const { atMs = null, event = null } = messageIn(note) ?? {};
      return { atMs, event };
    });
    return { waiting: notes.length, oldest };
  }

  /** Starts a suspended actor, or replays the dead letters of a running one. */
  async function retry(
    given: string,
  ): Promise<{ path: string; isStarted: boolean; replayed?: number }> {
    const { path, name, tree } = locate(given);
    const outbox = tree?.outboxFor(path);
    const letters = outbox ? deadLettersFor(name).filter(({ note }) => messageIn(note)) : [];
    if (!outbox || letters.length === 0) return change(given, () => {});

    journal.commit(
      letters.flatMap(({ note, id }) => {
        const record = JSON.stringify({ ...messageIn(note), to: name });
        return [deletionOf(note), { path: `${rootOf(name)}//mail/${id}`, record, ids: [] }];
      }),
    );
    outbox.replayed(path, letters);
    return { path, isStarted: false, replayed: letters.length };
  }

  return {
    show: async (given: string) => {
      const { path, name, tree } = locate(given);
      const letters = deadLettersFor(name);
      const { record = null, isSound = true }: Partial<JournalEntry> =
        letters.length > 0 ? { ...journal.load(name) } : entryAt(name);
      const { machine = null, version = null, snapshot = null } = fieldsIn(record);
      return {
        path,
        rev: revisionOf(record),
        isIntact: isSound,
        suspended: tree?.suspensionAt(path)?.toJSON() ?? null,
        machine,
        version,
        snapshot,
        ...(snapshot === null && { record }),
        ...pendingWork(fieldsIn(record)),
        crashes: fieldsIn(record).failures ?? 0,
        messages: messagesFor(name),
        deadLetterCount: letters.length,
        deadLetters: letters.slice(0, SHOWN_MAX).map(({ note, reason }) => {
          const { atMs = null, event = null } = messageIn(note) ?? {};
          return { reason, atMs, event };
        }),
      };
    },

    retry,

    repair: (path: string, edited: EditedActor) =>
      change(path, (name, { record: text, ids }) => {
        const record = repaired(locate(path).path, text, edited, clock.now());
        replaceEntries(journal, [name], [{ path: name, record, ids }], 'replaced', clock.now());
      }),

    discard: (path: string) => {
      const discard = (name: string): void =>
        replaceEntries(journal, [name, childNotePath(name)], [], 'discarded', clock.now());
      return change(path, discard, { isDiscard: true });
    },

    /** For `journal backup`, which renews it. It expires, so a killed command leaves nothing behind. */
    deferCheckpoints: async (forMs: number) => databaseOf(journal)?.deferCheckpoints(forMs),
  };
}

/** Covers only the snapshot, because each failed retry may rewrite the rest of the record. */
const revisionOf = (text: string | null): number =>
  crc32(JSON.stringify(fieldsIn(text).snapshot ?? text));

function repaired(path: string, text: string | null, edited: EditedActor, nowMs: number): string {
  const { rev, machine, snapshot } = edited;
  const version = edited.version ?? undefined;
  const refusal = (why: string) => operationRefused(path, why);
  if (edited.path !== path) throw refusal('the file has the snapshot of another actor');
  if (rev !== revisionOf(text)) throw refusal('its snapshot has changed since it was shown');
  if ((fieldsIn(text).format ?? 0) > RECORD_FORMAT) throw refusal('its record has a newer format');
  if (typeof machine !== 'string') throw refusal("`machine` must be the machine's id");
  if (version !== undefined && typeof version !== 'string')
    throw refusal('`version` must be a string or null');
  if (!isSnapshot(snapshot) || typeof (snapshot as { status?: unknown }).status !== 'string')
    throw refusal('`snapshot` is incomplete');
  const ambiguity = ambiguityIn(snapshot, text);
  if (ambiguity) throw refusal(ambiguity);

  const old = salvage(text, snapshot as object);
  const record = JSON.stringify({
    ...old,
    machine,
    version,
    savedAtMs: nowMs,
    // A record without a fingerprint does not list its waits, and must not seem to.
    release: old.release === undefined ? undefined : REPAIRED,
    snapshot,
    beforeRepair: { ...(old.snapshot as object), context: {} },
  });
  if (record.length > RECORD_CHARS_MAX)
    throw refusal(`the snapshot is longer than ${RECORD_CHARS_MAX} characters`);
  if (readRecord(path, record, { machine, version }) instanceof CodedError)
    throw refusal('`snapshot` has an invalid value');
  return record;
}

/** Trees that share a journal also share its request file. */
const servers = new WeakMap<Journal, { readonly trees: Trees; readonly stop: () => void }>();

/** Answers `mesh journal` until the tree ends, if the journal is a SQLite file. */
export function serveJournal(
  tree: Tree,
  spec: SupervisorSpec,
  { journal, clock, logger }: { journal: Journal; clock: Clock; logger: Logger },
): void {
  const db = databaseOf(journal);
  const file = db?.isOpen && db.use(() => db.statement('PRAGMA database_list').get()?.['file']);
  if (!file || !(tree instanceof DurableTree)) return;

  const warn = (error: unknown): void => {
    const message = `Answering a request from \`mesh journal\` failed: ${errorMessage(error)}`;
    logger({ level: 'warn', message });
  };
  const trees: Trees = servers.get(journal)?.trees ?? new Map();
  const stop =
    servers.get(journal)?.stop ??
    serveChannel(CHANNEL, String(file), journalOperations(journal, clock, trees), warn);
  servers.set(journal, { trees: trees.set(tree, spec), stop });

  const leave = (): void => {
    trees.delete(tree);
    if (trees.size > 0) return;
    servers.delete(journal);
    stop();
  };
  void tree.ended.then(leave);
}

/** Returns a client for the program that has locked this journal. */
export const journalClient = (file: string): JournalOperations => channelClient(CHANNEL, file);
