/** The calls of OTP's `supervisor` on a running one, with its answers as typed results. */
import type { ErrorJson } from '../machines/kernel/coded-error.ts';
import {
  checkChildSpec,
  checkId,
  checkNotKeyed,
  checkPlacement,
  checkSupervisorSpec,
} from './check-spec.ts';
import type { Child, ChildOutcome, ChildStatus } from './child.ts';
import {
  isSupervisorSpec,
  type AnyChildSpec,
  type ChildSpec,
  type RestartType,
  type SupervisorSpec,
  type TemplateChild,
} from './child-spec.ts';
import { invalidSpec, supervisorError } from './errors.ts';
import { NOT_FOUND, type Supervisor } from './supervisor.ts';

/** The child is ready. */
export interface ChildStarted {
  readonly ok: true;
  readonly path: string;
  readonly incarnation: number;
}

/** The operation changed nothing. */
export interface Refused<Reason extends string> {
  readonly ok: false;
  readonly reason: Reason;
  /** With `start_error`: what the child met. */
  readonly cause?: unknown;
}

/** Answers of `startChild`. */
export type StartChildResult =
  | ChildStarted
  | Refused<'already_started' | 'already_present' | 'max_children' | 'not_found' | 'start_error'>;
/** Answers of `terminateChild`. */
export type TerminateChildResult = { readonly ok: true } | Refused<'not_found'>;
/** Answers of `restartChild`. */
export type RestartChildResult =
  | ChildStarted
  | Refused<'not_found' | 'running' | 'restarting' | 'start_error'>;
/** Answers of `deleteChild`. */
export type DeleteChildResult =
  | { readonly ok: true }
  | Refused<'not_found' | 'running' | 'restarting'>;

/** A child as it is at this moment. */
export interface ChildInfo {
  readonly id: string;
  readonly path: string;
  readonly type: 'worker' | 'supervisor';
  readonly restart: RestartType;
  readonly significant: boolean;
  readonly status: ChildStatus;
  readonly incarnation: number;
  /** Restarts since it was added. */
  readonly restarts: number;
  /** When it took its status, in milliseconds since the epoch. */
  readonly sinceMs: number;
  /** Why a durable child does not run: it kept failing, or its state does not fit its machine. */
  readonly setAside?: ErrorJson;
}

/** As OTP's `count_children`: the last two count specs, whether alive or not. */
export interface ChildCounts {
  readonly specs: number;
  readonly active: number;
  readonly supervisors: number;
  readonly workers: number;
}

/** Flags of a supervisor that can change. */
export type ChangedFlags = Partial<
  Pick<SupervisorSpec, 'strategy' | 'intensity' | 'periodMs' | 'autoShutdown' | 'maxChildren'>
>;

/**
 * Fields of a child spec that can change. `restart`, `shutdown` and `significant` count at once, so does
 * the `logic` of a durable child, and the others when the child starts next; a supervisor has only
 * those three.
 */
export type ChangedChild = Partial<
  Pick<
    ChildSpec,
    | 'logic'
    | 'input'
    | 'restart'
    | 'shutdown'
    | 'significant'
    | 'ready'
    | 'startTimeoutMs'
    | 'backoff'
  >
>;

/** Answers of `changeFlags` and `changeChild`. */
export type ChangeResult =
  | {
      readonly ok: true;
      /** Only where the logic was changed: it runs now, or from the next start of the child on. */
      readonly logic?: 'now' | 'next_start';
    }
  | Refused<'not_found'>;

const refused = <Reason extends string>(reason: Reason): Refused<Reason> => ({ ok: false, reason });

/** Runs an operation when its supervisor is free. */
const whenFree = <Result>(
  supervisor: Supervisor | undefined,
  operation: (supervisor: Supervisor, answer: (result: Result) => void) => void,
): Promise<Result | typeof NOT_FOUND> =>
  new Promise((resolve, reject) => {
    if (!supervisor) resolve(NOT_FOUND);
    supervisor?.request(() => {
      try {
        operation(supervisor, resolve);
      } catch (error) {
        reject(error);
      }
    }, resolve);
  });

/**
 * Adds a child and starts it; resolves when it is ready. Under `simple_one_for_one` the spec is
 * `{ id?, input? }`, the rest comes from the template. Rejects with `MESH_ERR_SUPERVISOR_SPEC_INVALID`.
 */
export const startChild = (
  supervisor: Supervisor | undefined,
  given: AnyChildSpec | TemplateChild,
) =>
  new Promise<StartChildResult>((answer) => {
    if (!supervisor) {
      answer(NOT_FOUND);
      return;
    }
    const { table } = supervisor;
    const spec = checkedSpec(supervisor, given);
    const { id } = given;
    supervisor.request(() => {
      const present = id === undefined ? undefined : table.get(id);
      const roster = supervisor.scope.ledger?.roster;
      const path = roster && id && `${supervisor.path}/${id}`;
      if (path && roster.finishedUnclaimed.delete(path)) {
        if (present?.member) present.member.isUnclaimed = false;
        answer({ ok: true, path, incarnation: present?.incarnation ?? 1 });
      } else if (
        present?.member?.isUnclaimed &&
        present.isSupervisor === isSupervisorSpec(spec) &&
        present.status !== 'stopping'
      )
        claim(present, spec, answer);
      else if (present) answer(refused(present.isAlive ? 'already_started' : 'already_present'));
      else if (table.size >= (supervisor.spec.maxChildren ?? Infinity))
        answer(refused('max_children'));
      else {
        const child = supervisor.add(spec, id ?? supervisor.nextTemplateId(spec.id));
        child.isAdded = true;
        begin(child, answer, true);
      }
    }, answer);
  });

/** Stops a child and keeps its spec, unless it is temporary; resolves when it is gone. */
export const terminateChild = (at: Supervisor | undefined, id: string) =>
  whenFree<TerminateChildResult>(at, (supervisor, answer) => {
    const child = supervisor.table.get(id);
    if (!child) answer(NOT_FOUND);
    else if (child.isAlive) {
      (child.waiters ??= []).push(() => answer({ ok: true }));
      child.stop();
    } else {
      supervisor.retire(child);
      answer({ ok: true });
    }
  });

/** Starts a child that was terminated or has ended; resolves when it is ready. */
export const restartChild = (at: Supervisor | undefined, id: string) =>
  whenFree<RestartChildResult>(at, ({ table }, answer) => {
    const child = table.get(id);
    if (child?.status === 'stopped') begin(child, answer, false);
    else answer(notStopped(child));
  });

/** Forgets a child that is not running. */
export const deleteChild = (at: Supervisor | undefined, id: string) =>
  whenFree<DeleteChildResult>(at, (supervisor, answer) => {
    const child = supervisor.table.get(id);
    if (child?.status === 'stopped') {
      // The next child of this id is a new one, also for the ids of events.
      if (child.member) child.member.isFinished = false;
      supervisor.remove(child);
      answer({ ok: true });
    } else answer(notStopped(child));
  });

const notStopped = (child: Child | undefined) =>
  child ? refused(child.isAlive ? 'running' : 'restarting') : NOT_FOUND;

/**
 * As OTP's `code_change`: nothing is stopped or started, and the change lasts as long as this incarnation
 * of the supervisor. Rejects with `MESH_ERR_SUPERVISOR_SPEC_INVALID`, also where flags and children disagree.
 */
export const changeFlags = (at: Supervisor | undefined, flags: ChangedFlags) =>
  whenFree<ChangeResult>(at, (supervisor, answer) => {
    const { path, spec, table, isSimple } = supervisor;
    const changed: SupervisorSpec = { ...spec, ...flags };
    if ((changed.strategy === 'simple_one_for_one') !== isSimple)
      throw invalidSpec(path, 'strategy', flags.strategy, 'as simple as it was');
    const children = isSimple ? spec.children : [...table.values()].map((child) => child.spec);
    const above = path.slice(0, Math.max(0, path.lastIndexOf('/')));
    checkSupervisorSpec({ ...changed, children: children ?? [] }, above);
    supervisor.become(changed);
    answer({ ok: true });
  });

/**
 * Like `changeFlags`, but a durable actor goes on with a new logic at once. Under `simple_one_for_one`
 * the id of the template changes the template: those that run stay as they are.
 */
export const changeChild = (at: Supervisor | undefined, id: string, fields: ChangedChild) =>
  whenFree<ChangeResult>(at, (supervisor, answer) => {
    const template = supervisor.isSimple ? supervisor.spec.children?.[0] : undefined;
    const child = supervisor.table.get(id);
    if (template?.id === id) {
      supervisor.become({
        ...supervisor.spec,
        children: [changedSpec(supervisor, template, fields)],
      });
      answer(fields.logic ? { ok: true, logic: 'next_start' } : { ok: true });
    } else if (child) {
      // Under `simple_one_for_one` the spec may be the template's, with its id.
      child.become(changedSpec(supervisor, { ...child.spec, id }, fields));
      // The start fails if its state does not fit the new logic.
      const runs = fields.logic && child.reload() && child.cell?.exit?.type !== 'error';
      answer(fields.logic ? { ok: true, logic: runs ? 'now' : 'next_start' } : { ok: true });
    } else answer(NOT_FOUND);
  });

const OF_SUPERVISORS = ['restart', 'shutdown', 'significant'];

function changedSpec(
  supervisor: Supervisor,
  spec: AnyChildSpec,
  fields: ChangedChild,
): AnyChildSpec {
  const { path, spec: flags } = supervisor;
  const foreign = Object.keys(fields).find((field) => !OF_SUPERVISORS.includes(field));
  if (isSupervisorSpec(spec) && foreign !== undefined)
    throw invalidSpec(`${path}/${spec.id}`, foreign, 'a change', 'as it was for a supervisor');
  const changed = { ...spec, ...fields } as AnyChildSpec;
  checkChildSpec(changed, path, flags.autoShutdown ?? 'never');
  return changed;
}

/** All children in start order, as they are at this moment. */
export const whichChildren = (supervisor: Supervisor | undefined): ChildInfo[] =>
  [...(supervisor?.table.values() ?? [])].map((child) => ({
    id: child.id,
    path: child.path,
    type: child.isSupervisor ? 'supervisor' : 'worker',
    restart: child.restart,
    significant: child.spec.significant ?? false,
    status: child.status,
    incarnation: child.incarnation,
    restarts: child.restarts,
    sinceMs: child.sinceMs,
    ...(child.member?.setAside ? { setAside: child.member.setAside.toJSON() } : {}),
  }));

/** Counts, kept up to date rather than taken. */
export function countChildren(supervisor: Supervisor | undefined): ChildCounts {
  const specs = supervisor?.table.size ?? 0;
  const { active = 0, supervisors = 0 } = supervisor?.counts ?? {};
  return { specs, active, supervisors, workers: specs - supervisors };
}

type AnswerStart = (result: ChildStarted | Refused<'start_error'>) => void;

/** The first `startChild` of a child that came back succeeds, and its spec counts from now on. */
function claim(child: Child, spec: AnyChildSpec, answer: AnswerStart): void {
  const { member, supervisor, path } = child;
  const hasNewLogic = (child.spec as ChildSpec).logic !== (spec as ChildSpec).logic;
  if (member) member.isUnclaimed = false;
  // Without an input of its own, a member of a pool keeps the one that it had.
  if (spec !== supervisor.spec.children?.[0]) child.become(spec);
  if (hasNewLogic) child.reload();
  if (child.status === 'running') answer({ ok: true, path, incarnation: child.incarnation });
  else begin(child, answer, false);
}

/** Starts it, unless it is starting. The answer says that it is ready, and that a durable one will come back. */
function begin(child: Child, answer: AnswerStart, isNew: boolean): void {
  const waiter = (outcome: ChildOutcome): void => {
    const { path, incarnation, supervisor } = child;
    if (outcome.type !== 'ready')
      answer(startError(child, isNew, outcome.type === 'failed' ? outcome.cause : aborted(path)));
    else if (!child.member?.note) answer({ ok: true, path, incarnation });
    else
      supervisor.scope.ledger?.afterCommit((error) => {
        if (error && isNew) void takeBack(child, error, answer);
        else answer({ ok: true, path, incarnation });
      });
  };
  if (child.waiters) child.waiters.push(waiter);
  else child.waiters = [waiter];
  if (child.isAlive) return;
  child.cancelRestart();
  child.isRestart = false;
  child.launch();
}

function startError(child: Child, isNew: boolean, cause: unknown): Refused<'start_error'> {
  // A held child stays, so that its mail waits, and the next `startChild` tries again.
  if (child.isAdded && child.member?.setAside) child.member.isUnclaimed = true;
  // As in OTP, the spec of a child that never started is not kept.
  else if (isNew && child.status === 'stopped') child.supervisor.remove(child, true);
  return { ok: false, reason: 'start_error', cause };
}

/** Its start could not be committed. */
async function takeBack(child: Child, cause: unknown, answer: AnswerStart): Promise<void> {
  if (child.member) child.member.hasFailed = true;
  await terminateChild(child.supervisor, child.id);
  answer(startError(child, true, cause));
}

const aborted = (path: string): Error =>
  supervisorError(
    'MESH_ERR_SUPERVISOR_START_ABORTED',
    `${path} was asked to stop before it was ready.`,
    { details: { path } },
  );

/** A template was checked with its supervisor; children that differ in nothing but the id share it. */
function checkedSpec(
  { path, isSimple, spec: { children, autoShutdown = 'never' } }: Supervisor,
  given: AnyChildSpec | TemplateChild,
): AnyChildSpec {
  if (!isSimple) {
    checkChildSpec(given as AnyChildSpec, path, autoShutdown);
    checkNotKeyed(given as AnyChildSpec, `${path}/${given.id}`);
    return given as AnyChildSpec;
  }
  const template = children?.[0] as AnyChildSpec;
  const { id, input } = given as TemplateChild;
  const childPath = id === undefined ? path : checkId(id, path);
  if (isSupervisorSpec(template) || input === undefined) return template;
  const spec: ChildSpec = { ...template, input };
  checkPlacement(childPath, spec);
  return spec;
}
