/**
 * Tracks each supervisor's durable children across supervisor and program restarts. Two kinds of
 * journal notes supplement the records: `child` says how a child was added with `startChild`, and
 * `ended` lists the event IDs that a removed child had applied.
 */
import type { CodedError } from '../../machines/kernel/coded-error.ts';
import type { Child } from '../child.ts';
import {
  isSupervisorSpec,
  resumeOf,
  type AnyChildSpec,
  type ChildSpec,
  type SupervisorSpec,
} from '../child-spec.ts';
import { Fifo } from '../delivery/fifo.ts';
import type { RestartWindow, Supervisor } from '../supervisor.ts';
import { tagOf } from './xstate-durable.ts';
import type { Persistence } from './persistence.ts';
import { plainJsonOf } from './plain-json.ts';

/** How long a removed child's event IDs are kept. HTTP clients and webhooks retry for days. */
export const ENDED_RETENTION_MS = 7 * 24 * 3_600_000;
/** The maximum number of expired `ended` notes deleted each time a new one is written. */
const EXPIRED_BATCH_MAX = 64;
/** The spec fields that are plain data. The others are code, and come from a template. */
const DATA_FIELDS = [
  'input',
  'restart',
  'shutdown',
  'significant',
  'startTimeoutMs',
  'backoff',
  'mailbox',
  'systemId',
] as const;

interface ChildNote {
  /** The ID of the spec that provides the child's code. */
  readonly template?: string | undefined;
  /** The fields that differ from the template. Null marks a field that the child does not have. */
  readonly fields?: Readonly<Record<string, unknown>>;
  /** The child's input was not plain data, so it was not saved. */
  readonly lacksInput?: true;
  /**
   * `failed`: `startChild` returned `start_error`, so the child is not restored even if it wrote a
   * record.
   */
  readonly status?: 'stopped' | 'failed' | undefined;
}

interface EndedNote {
  readonly atMs: number;
  readonly ids: readonly string[];
  readonly typeHashes?: readonly number[] | undefined;
  /**
   * Whether the child reached its final state, as opposed to being removed by an operation or a
   * crash.
   */
  readonly isFinished: boolean;
}

const isChildNote = (note: ChildNote): note is ChildNote => typeof (note.fields ?? {}) === 'object';

const isEndedNote = (note: Partial<EndedNote>): note is EndedNote =>
  typeof note.atMs === 'number' && Array.isArray(note.ids);

/** A durable child, or an added supervisor with a durable descendant. */
export interface RegistryEntry {
  /** For an added child, its spec in memory and its note in the journal. */
  spec?: AnyChildSpec;
  note?: ChildNote | undefined;
  /** The child was restored, and `startChild` has not been called for it since. */
  isUnclaimed?: boolean;
  isFinished?: boolean;
  /** The child's start could not be committed and is being rolled back. */
  hasFailed?: boolean;
  /** The child's own restart count. `suspension` is the reason why it is suspended. */
  window?: RestartWindow | undefined;
  suspension?: CodedError | undefined;
}

interface RestoredChild {
  readonly id: string;
  readonly entry: RegistryEntry;
  readonly spec: AnyChildSpec;
}

/** Whether this is a durable worker that the tree restores, and suspends if it keeps failing. */
export function isRemembered(spec: AnyChildSpec): boolean {
  const options = isSupervisorSpec(spec) ? undefined : resumeOf(spec);
  return options !== undefined && options.remember !== false;
}

export class ChildRegistry {
  /**
   * Restored children that finished before `startChild` was called for them. That call must not
   * start them from scratch.
   */
  readonly finishedUnclaimed = new Set<string>();
  readonly #persistence: Persistence;
  /** Keyed by supervisor path and then by ID, in start order. */
  readonly #entries = new Map<string, Map<string, RegistryEntry>>();
  /** Paths with an `ended` note, oldest first. */
  readonly #ended: Set<string>;
  /** Restored children that have not been added yet, in start order. */
  readonly #waiting = new WeakMap<Supervisor, Fifo<RestoredChild>>();
  #nextExpiryMs = 0;

  /** A record without a note belongs to a static child, or was written by an older release. */
  constructor(persistence: Persistence, recorded: readonly string[]) {
    this.#persistence = persistence;
    for (const path of persistence.notes('child')) {
      let note = persistence.readNote('child', path, isChildNote);
      if (!note && !persistence.isAbsent(path)) {
        // The note was damaged, but the child can still resume from its record and a template.
        note = { lacksInput: true };
        persistence.writeNote('child', path, note);
      }
      this.#entryAt(path).note = note;
    }
    for (const path of recorded) this.#entryAt(path);
    this.#ended = new Set(persistence.notes('ended'));
    this.#expire();
  }

  #entryAt(path: string): RegistryEntry {
    const at = path.lastIndexOf('/');
    const parentPath = path.slice(0, at);
    const id = path.slice(at + 1);
    let entries = this.#entries.get(parentPath);
    if (!entries) this.#entries.set(parentPath, (entries = new Map()));
    let entry = entries.get(id);
    if (!entry) entries.set(id, (entry = {}));
    return entry;
  }

  /** Whether the supervisor at `parentPath` has a durable child with this ID, running or not. */
  has(parentPath: string, id: string): boolean {
    const entry = this.#entries.get(parentPath)?.get(id);
    return entry !== undefined && entry.note?.status !== 'failed';
  }

  /**
   * Restores the added children of a starting supervisor, and returns those that were running. A
   * record without a note waits for `startChild`, as it did in the release that wrote it.
   */
  restore(supervisor: Supervisor): Child[] {
    const waiting = new Fifo<RestoredChild>();
    const unknown: string[] = [];
    for (const [id, entry] of this.#entries.get(supervisor.path) ?? []) {
      const { note } = entry;
      if (!note || note.status === 'failed' || supervisor.children.has(id)) continue;
      const spec = entry.spec ?? this.#specOf(supervisor, id, note);
      if (spec) waiting.push({ id, entry, spec });
      else if (!note.status) unknown.push(id);
    }

    this.#waiting.set(supervisor, waiting);
    const children = this.addRestored(supervisor);

    if (!waiting.isEmpty)
      supervisor.scope.logger?.({
        level: 'warn',
        message:
          `${supervisor.path} has more durable children in the journal than \`maxChildren\` allows. ` +
          `${waiting.size} of them will start as others exit.`,
      });
    if (unknown.length > 0)
      supervisor.scope.logger?.({
        level: 'warn',
        message:
          `${supervisor.path} has durable children in the journal that it cannot restore: ` +
          `${unknown.slice(0, 3).join(', ')} (${unknown.length} in total). They are waiting for \`startChild\`. ` +
          "To restore them automatically, list their logic in the supervisor's `templates` and use plain data as their input.",
      });
    return children;
  }

  /** Adds as many restored children as `maxChildren` allows. Returns those that were running. */
  addRestored(supervisor: Supervisor): Child[] {
    const children: Child[] = [];
    const waiting = this.#waiting.get(supervisor);
    while (supervisor.children.size < (supervisor.spec.maxChildren ?? Infinity)) {
      const next = waiting?.shift();
      if (!next) break;
      const { id, entry, spec } = next;
      if (!this.has(supervisor.path, id)) continue;
      const child = supervisor.add(spec, id);
      child.isAdded = true;
      child.registryEntry = Object.assign(entry, {
        spec: child.spec,
        isUnclaimed: true,
        window: undefined,
      });
      if (entry.note?.status !== 'stopped') children.push(child);
    }
    return children;
  }

  #specOf(
    { path, isSimple, spec }: Supervisor,
    id: string,
    note: ChildNote,
  ): AnyChildSpec | undefined {
    const { children = [], templates = [] } = spec;
    let template = isSimple
      ? children[0]
      : [...templates, ...children].find((candidate) => candidate.id === note.template);
    if (!template && templates.length > 0) {
      const machine = this.#persistence.machineOf(`${path}/${id}`);
      template = templates.find(
        (candidate) => machine !== undefined && machineOf(candidate) === machine,
      );
    }
    if (!template || !(isSupervisorSpec(template) || isRemembered(template))) return undefined;
    // A child with `beginAnew` needs its input. Any other resumes from its snapshot.
    if (note.lacksInput && resumeOf(template as ChildSpec)?.beginAnew) return undefined;
    if (isSimple && !note.fields) return template;
    const fields = Object.entries(note.fields ?? {}).map(([key, value]) => [
      key,
      value ?? undefined,
    ]);
    return { ...template, ...Object.fromEntries(fields), id } as AnyChildSpec;
  }

  /**
   * Called before a child starts. For a durable child, also records the added supervisors above it.
   */
  starting(child: Child): void {
    const { spec } = child;
    if (isSupervisorSpec(spec) ? !child.registryEntry : !resumeOf(spec)) return;
    const entry = (child.registryEntry ??= this.#entryAt(child.path));
    this.finishedUnclaimed.delete(child.path);
    entry.isFinished = false;
    entry.hasFailed = false;
    entry.suspension = undefined;
    if (!child.isRestart) entry.window = undefined;
    if (!child.isSupervisor && !isRemembered(spec)) return;
    for (let at: Child | undefined = child; at; at = at.supervisor.asChild)
      if (at.isAdded) this.#note(at, undefined);
  }

  #note(child: Child, status: ChildNote['status']): void {
    const entry = (child.registryEntry ??= this.#entryAt(child.path));
    const previous = entry.spec === child.spec ? entry.note : undefined;
    if (previous && previous.status === status) return;
    entry.spec = child.spec;
    entry.note = { ...(previous ?? noteOf(child)), status };
    this.#persistence.writeNote('child', child.path, entry.note);

    const { warnings } = this.#persistence.host;
    warnings.storedInput(child.supervisor.path, child.path, entry.note.fields?.['input']);
  }

  /** Records that a durable child has reached its final state, in this run or an earlier one. */
  finished(child: Child): void {
    const entry = (child.registryEntry ??= this.#entryAt(child.path));
    entry.isFinished = true;
    if (entry.isUnclaimed && child.durable) this.finishedUnclaimed.add(child.path);
  }

  /** Records that the child stays in its supervisor but does not run until `restartChild`. */
  stopped(child: Child): void {
    if (child.isAdded && child.registryEntry?.note) this.#note(child, 'stopped');
  }

  /** Records that the child's first start failed. Its data is kept for the next `startChild`. */
  failed(child: Child): void {
    if (!child.registryEntry?.note) return;
    if (this.#persistence.isAbsent(child.path)) this.removed(child, []);
    else this.#note(child, 'failed');
  }

  /** Records that the child was removed. `ids` are the event IDs that it had applied. */
  removed(child: Child, ids: readonly string[]): void {
    const { id, path, spec, registryEntry: entry, supervisor } = child;
    const entries = this.#entries.get(supervisor.path);
    entries?.delete(id);
    if (entries?.size === 0) this.#entries.delete(supervisor.path);
    if (!entry?.isFinished) this.finishedUnclaimed.delete(path);
    if (entry?.note) this.#persistence.writeNote('child', path, undefined);
    if (ids.length === 0 || !isRemembered(spec)) return;
    const note: EndedNote = {
      atMs: this.#persistence.clock.now(),
      ids,
      typeHashes: child.durable?.commit.typeHashesOf(ids),
      isFinished: entry?.isFinished ?? false,
    };
    this.#persistence.writeNote('ended', path, note);
    this.#ended.delete(path);
    this.#ended.add(path);
    this.#expire();
  }

  /** Forgets a child that an operator has discarded while it was not in its supervisor. */
  discarded(path: string): void {
    const at = path.lastIndexOf('/');
    this.#entries.get(path.slice(0, at))?.delete(path.slice(at + 1));
  }

  hasEnded(path: string): boolean {
    return this.#ended.has(path);
  }

  /** Returns the note for a removed child. Throws the same errors as `Journal.load`. */
  endOf(path: string): EndedNote | undefined {
    if (!this.#ended.has(path)) return undefined;
    const note = this.#persistence.readNote('ended', path, isEndedNote);
    return note && note.atMs + ENDED_RETENTION_MS > this.#persistence.clock.now()
      ? note
      : undefined;
  }

  /** Deletes expired notes. It uses no timer, which would keep an idle program alive. */
  #expire(): void {
    if (this.#persistence.clock.now() < this.#nextExpiryMs) return;
    for (const path of this.#ended.values().take(EXPIRED_BATCH_MAX)) {
      const note = this.endOf(path);
      if (note) {
        this.#nextExpiryMs = note.atMs + ENDED_RETENTION_MS;
        return;
      }
      this.#ended.delete(path);
      this.#persistence.writeNote('ended', path, undefined);
    }
  }
}

/** Returns the machine's ID, or undefined if it is too generic to identify the machine. */
function machineOf(spec: AnyChildSpec): string | undefined {
  const machine = isSupervisorSpec(spec) ? undefined : tagOf(spec.logic, undefined).machine;
  return machine === 'logic' || machine === '(machine)' ? undefined : machine;
}

function noteOf({ spec, supervisor }: Child): ChildNote {
  const { children = [], templates = [] } = supervisor.spec;
  const hasCode = (candidate: AnyChildSpec): boolean =>
    isSupervisorSpec(candidate) || isSupervisorSpec(spec)
      ? candidate.type === spec.type &&
        (candidate as SupervisorSpec).children === (spec as SupervisorSpec).children
      : candidate.logic === spec.logic && isRemembered(candidate);
  const template = supervisor.isSimple
    ? children[0]
    : (templates.find(hasCode) ?? children.find(hasCode));

  const differing = DATA_FIELDS.filter(
    (key) => (spec as ChildSpec)[key] !== (template as ChildSpec | undefined)?.[key],
  );
  const plain = differing
    .map((key) => [key, (spec as ChildSpec)[key] ?? null] as const)
    .filter(([, value]) => plainJsonOf(value) !== undefined);
  const fields = Object.fromEntries(plain);

  return {
    template: template?.id,
    ...(plain.length > 0 ? { fields } : {}),
    ...(differing.includes('input') && !('input' in fields) ? { lacksInput: true } : {}),
  };
}
