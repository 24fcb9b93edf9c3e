/**
 * Which durable children each supervisor has, over its restarts and those of the program. Two kinds of
 * notes in the journal say what a record does not: `child` how one was added with `startChild`, and
 * `ended` which ids one had applied before it was removed.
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
import { tagOf } from '../xstate/xstate-durable.ts';
import type { Ledger } from './ledger.ts';
import { plainJsonOf } from './plain-json.ts';

/** How long the ids of a child that was removed are kept: HTTP clients and webhooks retry for days. */
export const ENDED_KEPT_MS = 7 * 24 * 3_600_000;
/** Old `ended` notes that are deleted at once; each new one makes room for so many. */
const EXPIRED_AT_ONCE = 64;
/** What of a spec is data. The rest is code, and comes from a template. */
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
  /** Id of the spec that has its code. */
  readonly template?: string | undefined;
  /** Where its spec differs from that one; null for a field that it does not have. */
  readonly fields?: Readonly<Record<string, unknown>>;
  /** Its input was no plain data. */
  readonly lacksInput?: true;
  /** `failed`: `startChild` has answered `start_error`, so it is no child, whatever it had written. */
  readonly status?: 'stopped' | 'failed' | undefined;
}

interface EndedNote {
  readonly atMs: number;
  readonly ids: readonly string[];
  /** It reached its final state, and was not removed by an operation or a crash. */
  readonly isFinished: boolean;
}

/** A durable child, or an added supervisor with one below it. */
export interface Member {
  /** Of one that was added: as this program knows it, and as the journal does. */
  spec?: AnyChildSpec;
  note?: ChildNote | undefined;
  /** It came back, and no `startChild` has asked for it since. */
  isUnclaimed?: boolean;
  isFinished?: boolean;
  /** Its start could not be committed, and is being taken back. */
  hasFailed?: boolean;
  /** Its own restarts, and why there are no more. */
  window?: RestartWindow | undefined;
  setAside?: CodedError | undefined;
}

interface Returning {
  readonly id: string;
  readonly member: Member;
  readonly spec: AnyChildSpec;
}

/** A durable worker that the tree brings back, and sets aside when it keeps failing. */
export function isRemembered(spec: AnyChildSpec): boolean {
  const options = isSupervisorSpec(spec) ? undefined : resumeOf(spec);
  return options !== undefined && options.remember !== false;
}

/** See the head of this file. */
export class Roster {
  /** Paths that came back and finished before `startChild` asked for them: it must not begin them anew. */
  readonly finishedUnclaimed = new Set<string>();
  readonly #ledger: Ledger;
  /** By the path of their supervisor, then by id, in start order. */
  readonly #members = new Map<string, Map<string, Member>>();
  /** Paths with an `ended` note, oldest first. */
  readonly #ended: Set<string>;
  /** Children that come back and have not been added yet, in start order. */
  readonly #returning = new WeakMap<Supervisor, Fifo<Returning>>();
  #nextExpiryMs = 0;

  /** A record without a note is of a static child, or was written by an earlier release. */
  constructor(ledger: Ledger, recorded: readonly string[]) {
    this.#ledger = ledger;
    for (const path of ledger.notes('child'))
      this.#memberAt(path).note = ledger.readNote('child', path) as ChildNote | undefined;
    for (const path of recorded) this.#memberAt(path);
    this.#ended = new Set(ledger.notes('ended'));
    this.#expire();
  }

  #memberAt(path: string): Member {
    const at = path.lastIndexOf('/');
    const [above, id] = [path.slice(0, at), path.slice(at + 1)];
    let members = this.#members.get(above);
    if (!members) this.#members.set(above, (members = new Map()));
    let member = members.get(id);
    if (!member) members.set(id, (member = {}));
    return member;
  }

  /** Whether the supervisor at `above` has such a durable child, running or not. */
  has(above: string, id: string): boolean {
    const member = this.#members.get(above)?.get(id);
    return member !== undefined && member.note?.status !== 'failed';
  }

  /**
   * A supervisor starts: gives it back the children that were added to it. Returns those that ran.
   * A record without a note waits for `startChild`, as it did in the release that wrote it.
   */
  recall(supervisor: Supervisor): Child[] {
    const returning = new Fifo<Returning>();
    const unknown: string[] = [];
    for (const [id, member] of this.#members.get(supervisor.path) ?? []) {
      const { note } = member;
      if (!note || note.status === 'failed' || supervisor.table.has(id)) continue;
      const spec = member.spec ?? this.#specOf(supervisor, id, note);
      if (spec) returning.push({ id, member, spec });
      else if (!note.status) unknown.push(id);
    }
    this.#returning.set(supervisor, returning);
    const children = this.admit(supervisor);
    if (!returning.isEmpty)
      supervisor.scope.logger?.({
        level: 'warn',
        message:
          `${supervisor.path} has more durable children in the journal than \`maxChildren\` allows. ` +
          `${returning.size} of them wait, and start as others end.`,
      });
    if (unknown.length > 0)
      supervisor.scope.logger?.({
        level: 'warn',
        message:
          `${supervisor.path} has durable children in the journal that it cannot start by itself: ` +
          `${unknown.slice(0, 3).join(', ')} (${unknown.length} in all). They wait for \`startChild\`. ` +
          'They come back without it if the supervisor names their logic in `templates`, and their input is plain data.',
      });
    return children;
  }

  /** Adds as many of the children that come back as `maxChildren` allows. Returns those that ran. */
  admit(supervisor: Supervisor): Child[] {
    const children: Child[] = [];
    const returning = this.#returning.get(supervisor);
    while (supervisor.table.size < (supervisor.spec.maxChildren ?? Infinity)) {
      const next = returning?.shift();
      if (!next) break;
      const { id, member, spec } = next;
      const child = supervisor.add(spec, id);
      child.isAdded = true;
      child.member = Object.assign(member, {
        spec: child.spec,
        isUnclaimed: true,
        window: undefined,
      });
      if (member.note?.status !== 'stopped') children.push(child);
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
      : [...templates, ...children].find((one) => one.id === note.template);
    if (!template && templates.length > 0) {
      const machine = this.#ledger.machineOf(`${path}/${id}`);
      template = templates.find((one) => machine !== undefined && machineOf(one) === machine);
    }
    if (!template || !(isSupervisorSpec(template) || isRemembered(template))) return undefined;
    // One that begins anew needs its input; any other goes on from its snapshot.
    if (note.lacksInput && resumeOf(template as ChildSpec)?.beginAnew) return undefined;
    if (isSimple && !note.fields) return template;
    const fields = Object.entries(note.fields ?? {}).map(([key, value]) => [
      key,
      value ?? undefined,
    ]);
    return { ...template, ...Object.fromEntries(fields), id } as AnyChildSpec;
  }

  /** A child is about to start. With a durable one, the added supervisors above it are noted too. */
  starting(child: Child): void {
    const { spec } = child;
    if (isSupervisorSpec(spec) ? !child.member : !resumeOf(spec)) return;
    const member = (child.member ??= this.#memberAt(child.path));
    this.finishedUnclaimed.delete(child.path);
    member.isFinished = false;
    member.hasFailed = false;
    member.setAside = undefined;
    if (!child.isRestart) member.window = undefined;
    if (!child.isSupervisor && !isRemembered(spec)) return;
    for (let at: Child | undefined = child; at; at = at.supervisor.asChild)
      if (at.isAdded) this.#note(at, undefined);
  }

  #note(child: Child, status: ChildNote['status']): void {
    const member = (child.member ??= this.#memberAt(child.path));
    const known = member.spec === child.spec ? member.note : undefined;
    if (known && known.status === status) return;
    member.spec = child.spec;
    member.note = { ...(known ?? noteOf(child)), status };
    this.#ledger.writeNote('child', child.path, member.note);
  }

  /** A durable child has reached its final state, in this run or an earlier one. */
  finished(child: Child): void {
    const member = (child.member ??= this.#memberAt(child.path));
    member.isFinished = true;
    if (member.isUnclaimed && child.durable) this.finishedUnclaimed.add(child.path);
  }

  /** It stays a child of its supervisor, and does not run until `restartChild`. */
  stopped(child: Child): void {
    if (child.isAdded && child.member?.note) this.#note(child, 'stopped');
  }

  /** Its first start has failed. What it had written stays, for the next `startChild`. */
  failed(child: Child): void {
    if (!child.member?.note) return;
    if (this.#ledger.isAbsent(child.path)) this.removed(child, []);
    else this.#note(child, 'failed');
  }

  /** It is no child any more; `ids` are those that it had applied. */
  removed({ id, path, spec, member, supervisor }: Child, ids: readonly string[]): void {
    const members = this.#members.get(supervisor.path);
    members?.delete(id);
    if (members?.size === 0) this.#members.delete(supervisor.path);
    if (!member?.isFinished) this.finishedUnclaimed.delete(path);
    if (member?.note) this.#ledger.writeNote('child', path, undefined);
    if (ids.length === 0 || !isRemembered(spec)) return;
    const note: EndedNote = {
      atMs: this.#ledger.clock.now(),
      ids,
      isFinished: member?.isFinished ?? false,
    };
    this.#ledger.writeNote('ended', path, note);
    this.#ended.delete(path);
    this.#ended.add(path);
    this.#expire();
  }

  hasEnded(path: string): boolean {
    return this.#ended.has(path);
  }

  /** What is left of a child that was removed. Throws as `Journal.load`. */
  endOf(path: string): EndedNote | undefined {
    if (!this.#ended.has(path)) return undefined;
    const note = this.#ledger.readNote('ended', path) as EndedNote | undefined;
    return note && note.atMs + ENDED_KEPT_MS > this.#ledger.clock.now() ? note : undefined;
  }

  /** Needs no timer, which would keep a program alive that has nothing to do. */
  #expire(): void {
    if (this.#ledger.clock.now() < this.#nextExpiryMs) return;
    for (const path of this.#ended.values().take(EXPIRED_AT_ONCE)) {
      const note = this.endOf(path);
      if (note) {
        this.#nextExpiryMs = note.atMs + ENDED_KEPT_MS;
        return;
      }
      this.#ended.delete(path);
      this.#ledger.writeNote('ended', path, undefined);
    }
  }
}

/** The id of its machine; undefined where that would not tell it from others. */
function machineOf(spec: AnyChildSpec): string | undefined {
  const machine = isSupervisorSpec(spec) ? undefined : tagOf(spec.logic, undefined).machine;
  return machine === 'logic' || machine === '(machine)' ? undefined : machine;
}

function noteOf({ spec, supervisor }: Child): ChildNote {
  const { children = [], templates = [] } = supervisor.spec;
  const hasCode = (one: AnyChildSpec): boolean =>
    isSupervisorSpec(one) || isSupervisorSpec(spec)
      ? one.type === spec.type &&
        (one as SupervisorSpec).children === (spec as SupervisorSpec).children
      : one.logic === spec.logic && isRemembered(one);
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
