/**
 * The entry point of an actor's thread. It loads the logic and runs it in the same host that a tree
 * uses, so that children, timers and crashes behave as they do in the main thread. At most one
 * snapshot is sent per batch of events, after the batch has been handled.
 */
import { parentPort, workerData } from 'node:worker_threads';
import type { AnyActorLogic, EventObject, Snapshot } from 'xstate';
import { resumeChildren } from '../../../supervisor/xstate/child-machines.ts';
import type { CodedError } from '../../../machines/kernel/coded-error.ts';
import { cloneWith, unpacked } from '../../../supervisor/threads/clone.ts';
import { isPromiseLogic } from '../../../supervisor/calls/call-policy.ts';
import { withKey } from '../../../supervisor/calls/stored-promise.ts';
import { RESUME_COMMAND, STOP_COMMAND } from '../../../supervisor/delivery/commands.ts';
import { Fifo } from '../../../supervisor/delivery/fifo.ts';
import { RunQueue } from '../../../supervisor/delivery/run-queue.ts';
import type { Cell, CellOwner } from '../../../supervisor/delivery/cell.ts';
import { DeliveryWarnings } from '../../../supervisor/delivery/warnings.ts';
import { stateText } from '../../../supervisor/describe.ts';
import { supervisorError } from '../../../supervisor/errors.ts';
import type { ExitReason, Logger, ThreadSnapshot } from '../../../supervisor/index.ts';
import { assertClonable } from '../../../supervisor/threads/thread-logic.ts';
import { loadPlans } from '../../../supervisor/plans/self-test.ts';
import { ActorHost } from '../../../supervisor/xstate/adapter.ts';
import { ParentPort, declares, internals, isMachine } from '../../../supervisor/xstate/shape.ts';
import { detailedChartOf } from '../charts/action-text.ts';
import { transitionIdOf, type Chart } from '../charts/chart.ts';
import { nodeAttribution } from '../../system/attribution.node.ts';
import { systemClock } from '../../system/clock.system.ts';
import {
  BEATS,
  STARTED_EVENTS,
  packError,
  packReason,
  type ThreadData,
  type ToThread,
  type WireFact,
} from './wire.ts';

/** The maximum number of transitions reported per batch of events. */
const TAKEN_MAX = 100;

const { order, counters, beatMs } = unpacked(workerData as ThreadData);
const { path, incarnation } = order;
const defer = (slice: () => void): void => void setImmediate(slice);
const queue = new RunQueue(defer, undefined, nodeAttribution);
const logger: Logger = (line) => notify({ type: 'line.logged', line });
const warnings = new DeliveryWarnings(logger, systemClock, () => []);
const host = new ActorHost({
  clock: systemClock,
  queue,
  // The tree has already logged the warning.
  plans: loadPlans(undefined),
  logger,
  root: path.split('/', 1)[0] ?? path,
  listener: {
    undeliverable: (to, event, reason) =>
      notify({
        type: 'mail.lost',
        path: to,
        event,
        reason: reason === 'unhandled' ? reason : 'ended',
      }),
    sendToPath: (to, event) => {
      assertClonable('An event for', to, event);
      notify({ type: 'mail.sent', path: to, event });
    },
    misdirected: (...args) => warnings.misdirected(...args),
    reportStrayError: (of, _incarnation, error) =>
      notify({ type: 'error.stray', path: of, error: packError(error) }),
  },
});

let cell: Cell | undefined;
/** The inspector data to send with the machine's next snapshot. */
let show: { chart?: Chart; taken: string[]; event: string } | undefined;
let outbox: WireFact[] = [];
let isChanged = false;
let isFlushing = false;
/** External events that the actor has not begun to handle. */
const expected = new Fifo<EventObject>();
let next: EventObject | undefined;

function notify(fact: WireFact): void {
  outbox.push(fact);
  flushSoon();
}

/** Flushes after all pending work, so that many changes need only one message. */
function flushSoon(): void {
  if (isFlushing) return;
  isFlushing = true;
  setImmediate(flush);
}

function flush(): void {
  isFlushing = false;
  if (isChanged && cell?.actor && !cell.exit)
    outbox.push({ type: 'thread.seen', snapshot: snapshotOf(cell) });
  isChanged = false;
  const facts = outbox;
  outbox = [];
  post(facts);
}

/** Posts to the parent thread. A value that cannot be cloned crashes this child. */
function post(facts: readonly WireFact[]): void {
  try {
    cloneWith((message) => parentPort?.postMessage(message, []), facts);
  } catch (cause) {
    const error = supervisorError(
      'MESH_ERR_SUPERVISOR_THREAD_UNCLONABLE',
      `A snapshot or event from ${path} cannot be cloned to the main thread.`,
      { cause, details: { path } },
    );
    const fact: WireFact = {
      type: 'thread.ended',
      reason: { type: 'error', cause: packError(error) },
    };
    parentPort?.postMessage([fact], []);
  }
}

function snapshotOf({ actor }: Cell): ThreadSnapshot {
  const seen = actor?.getSnapshot() as Snapshot<unknown> & { readonly tags?: Set<string> };
  const persisted = actor?.getPersistedSnapshot() as Snapshot<unknown>;
  // The error is sent as the exit reason instead, in a form that keeps its code.
  const { error: _error, ...rest } = persisted;
  const copy = { ...rest, error: undefined } as Snapshot<unknown>;
  const shown = show;
  show &&= { taken: [], event: show.event };
  return {
    persisted: copy,
    ...(seen.tags ? { tags: [...seen.tags] } : {}),
    ...(shown === undefined ? {} : { shown }),
  };
}

/** A promise keeps its idempotency key in its snapshot, which a durable actor stores. */
const withOwnKey = (logic: AnyActorLogic): AnyActorLogic =>
  isPromiseLogic(logic) ? withKey(logic, () => crypto.randomUUID()) : logic;

const owner: CellOwner = {
  path,
  constructed: ({ actor }) => void (internals(actor).logic = withOwnKey(internals(actor).logic)),
  cellExited: (at, reason) => {
    // Discard unread events. The main thread derives them from the BEGUN counter.
    while (at.take());
    ended(reason);
  },
};

function ended(reason: ExitReason): void {
  const { value } = (cell?.actor?.getSnapshot() ?? {}) as { readonly value?: unknown };
  const site = show && value ? { path, event: show.event, state: stateText(value) } : undefined;
  const fact = { type: 'thread.ended', reason: packReason(reason, site) } as const;
  const hasSnapshot = cell?.actor !== undefined && reason.type !== 'error';
  notify(hasSnapshot && cell ? { ...fact, snapshot: snapshotOf(cell) } : fact);
}

async function loadLogic(): Promise<AnyActorLogic> {
  const { module, export: name } = order.place;
  const loaded = (await import(module).catch((cause: unknown) => {
    throw supervisorError(
      'MESH_ERR_SUPERVISOR_THREAD_MODULE_FAILED',
      `Cannot start ${path}: its thread could not load ${module}.`,
      { cause, details: { path, module } },
    );
  })) as Readonly<Record<string, unknown>>;
  const found = loaded[name];
  if (typeof found === 'object' && found && 'transition' in found && !('thread' in found))
    return found as AnyActorLogic;
  const exports = Object.keys(loaded);
  throw supervisorError(
    'MESH_ERR_SUPERVISOR_THREAD_EXPORT_MISSING',
    `Cannot start ${path}: ${module} has no logic named ${name}. It exports ${exports.join(', ') || 'nothing'}.`,
    { details: { path, module, export: name, exports } },
  );
}

/** The tree suspends the actor or quarantines its snapshot, according to the error's code. */
async function fitted(logic: AnyActorLogic): Promise<unknown> {
  const { snapshot, onMisfit } = order;
  if (onMisfit === undefined || !isMachine(logic)) return snapshot;
  // Most threads are not durable, and start faster without these modules.
  const { fitSnapshot, suspendedError } =
    await import('../../../supervisor/durable/releases/fit-record.ts');
  const { checkRenamed } = await import('../../../supervisor/durable/releases/renamed.ts');
  try {
    checkRenamed(path, logic);
    const { record, warnings: problems = [] } = fitSnapshot(path, logic, snapshot, order.isLenient);
    for (const problem of problems)
      logger({ level: 'warn', message: `Check ${path}, ${problem}.` });
    return record.snapshot;
  } catch (error) {
    throw onMisfit === 'hold' ? suspendedError(path, error as CodedError) : error;
  }
}

function begin(logic: AnyActorLogic, snapshot: Snapshot<unknown> | undefined): void {
  const parent = new ParentPort('', path.slice(0, path.lastIndexOf('/')), host.system);
  const id = path.slice(path.lastIndexOf('/') + 1);
  if (isMachine(logic)) show = { chart: detailedChartOf(logic), taken: [], event: 'xstate.init' };
  const options = { id, input: order.input, snapshot };
  cell = host.spawn(owner, incarnation, parent, withOwnKey(logic), options);
  if (cell.exit?.type === 'error') return;
  cell.actor?.on('*', (event) => notify({ type: 'event.emitted', event }));
  // The error arrives as the cell's exit. Without this handler, XState would throw it globally.
  cell.actor?.subscribe({ next: changed, error: () => {} });
  if (order.snapshot !== undefined && declares(logic, RESUME_COMMAND))
    cell.post(undefined, RESUME_COMMAND);
  resumeChildren(cell);
  notify({ type: 'thread.seen', snapshot: snapshotOf(cell) });
}

function changed(): void {
  isChanged = true;
  flushSoon();
}

function receive(posted: ToThread): void {
  const message = unpacked(posted);
  if (!cell || cell.exit) return;
  if (message.type === 'stop') stop(cell);
  else
    for (const event of message.events) {
      if (next === undefined) next = event;
      else expected.push(event);
      cell.post(undefined, event);
    }
}

function stop(at: Cell): void {
  const { actor } = at;
  if (actor && declares((actor as unknown as { logic: AnyActorLogic }).logic, STOP_COMMAND)) {
    at.post(undefined, STOP_COMMAND);
    return;
  }
  const cause = host.stop(at);
  ended(cause === undefined ? { type: 'shutdown' } : { type: 'error', cause });
}

/**
 * Counts an event before it is handled, so that one that crashes or blocks the actor is not
 * redelivered.
 */
function countStarted(at: unknown, event: EventObject): void {
  if (at !== cell) return;
  if (show) show.event = event.type;
  if (event !== next) return;
  Atomics.add(counters, STARTED_EVENTS, 1);
  next = expected.shift();
}

host.inspection = {
  delivered: countStarted,
  emitted: () => undefined,
  started: () => undefined,
  stopped: () => undefined,
  stepped: (at, transitions) => {
    // The inspector shows only the thread's top-level actor.
    if (at.path === path && show && show.taken.length < TAKEN_MAX)
      show.taken.push(...transitions.map(transitionIdOf));
  },
  changed: () => undefined,
  timed: () => undefined,
};

const beat = (): void => {
  Atomics.add(counters, BEATS, 1);
};

nodeAttribution.onError((cause, error) => host.attribute(cause, error));
const early: ToThread[] = [];
const wait = (message: ToThread): void => {
  early.push(message);
};
parentPort?.on('message', wait);
try {
  const logic = await loadLogic();
  begin(logic, (await fitted(logic)) as Snapshot<unknown> | undefined);
  beat();
  if (beatMs > 0) setInterval(beat, beatMs).unref();
} catch (cause) {
  ended({ type: 'error', cause });
}
parentPort?.off('message', wait);
parentPort?.on('message', receive);
for (const message of early) receive(message);
