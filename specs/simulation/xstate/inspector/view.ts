/** What the page says, or should say, about a program. Both sides fill in this form, so that it can be compared. */
import type { Facts } from '../facts.ts';
import { show, withoutIds } from '../show.ts';

export interface StepView {
  readonly event: string;
  readonly taken: readonly string[];
  readonly active: readonly string[];
  readonly context: unknown;
}

export interface ActorView {
  /** `a` is the top machine, and `a/ID` its child. */
  readonly path: string;
  readonly status: string;
  /** The other fields are compared only for a machine. */
  readonly isMachine: boolean;
  readonly state: string;
  readonly active: readonly string[];
  readonly context: unknown;
  readonly steps: readonly StepView[];
  readonly crash?: { readonly event?: string; readonly state?: string } | undefined;
}

export interface EventView {
  readonly path: string;
  readonly type: string;
  readonly source: string | undefined;
  readonly state: string | undefined;
}

/** XState sends these to itself, and a tree has log rows of their own for them. */
export const isLifecycle = (type: string): boolean => /^xstate\.(init|stop)$/.test(type);

/** These may arrive at any point of a step, and change no field that is compared. A keyed actor starts with `hello`. */
const UNORDERED = new Set(['hello', 'response', 'xstate.stop']);
/** The page keeps ten steps of an actor that nobody has selected, of which ignored events may take half. */
const UNSELECTED_STEPS = 3;

/** Other logic may have a machine's path, and has its status as its state. */
const STATUS = /^(active|done|error|stopped)$/;

export interface Viewer {
  /** Whether every actor counts as selected, so that the page keeps all its steps. */
  readonly isSelected: boolean;
}

const sorted = (texts: readonly string[]): string => texts.toSorted().join(', ');

/** These fields of a generated machine hold plain data. Its log grows with nearly every transition. */
function contextText(context): string {
  const { me, n, log } = context ?? {};
  return show({ me, n, last: log?.at(-1) });
}

const stepText = ({ event, taken, active, context }: StepView): string =>
  `${event} [${taken.join(' ')}] to (${sorted(active)}) ${contextText(context)}`;

function machineFacts(
  { path, status, state, active, context, steps, crash }: ActorView,
  { isSelected }: Viewer,
): Facts {
  // XState reports a failed step only for some kinds of error, so the crash stands for it.
  const end = steps.findLastIndex(({ event }) => event !== crash?.event) + 1;
  const ordered = steps.slice(0, end).filter(({ event }) => !UNORDERED.has(event));
  const shownSteps = isSelected
    ? ordered
    : ordered.filter(({ taken }) => taken.length > 0).slice(-UNSELECTED_STEPS);
  return {
    // A supervisor calls a child that has finished `stopped`.
    status: path === 'a' && status === 'done' ? 'stopped' : status,
    // A machine without states shows its status instead.
    state: active.length === 0 ? '' : `${sorted(state.split(', '))} (${sorted(active)})`,
    context: contextText(context),
    crash: crash ? `on ${crash.event} in ${sorted(crash.state?.split(', ') ?? [])}` : '',
    ...Object.fromEntries(shownSteps.map((step, at) => [`step ${at}`, stepText(step)])),
  };
}

/** XState reports no state for such a machine. */
const hasFailedToStart = (crash: ActorView['crash']): boolean =>
  crash !== undefined && (crash.event ?? 'xstate.init') === 'xstate.init';

/** The lives of the top machine are listed oldest first. */
export function factsOf(
  actors: readonly ActorView[],
  events: readonly EventView[],
  viewer: Viewer,
): Facts {
  const running = actors.filter(({ status }) => status === 'running');
  const facts = { running: sorted(running.map(({ path }) => withoutIds(path))) };

  const machines = actors.filter(
    ({ isMachine, state, crash }) => isMachine && state !== 'error' && !hasFailedToStart(crash),
  );
  for (const [path, same] of Map.groupBy(machines, (actor) => withoutIds(actor.path))) {
    // Namesakes may end in another order than they start.
    const all = same.map((actor) => machineFacts(actor, viewer));
    const text = (one: Facts) => withoutIds(JSON.stringify(one));
    if (path !== 'a') all.sort((a, b) => text(a).localeCompare(text(b)));
    for (const [at, one] of all.entries())
      for (const [name, value] of Object.entries(one))
        facts[`${name} of ${path} (${at + 1})`] = withoutIds(value);
  }

  // The steps show the order of a machine's events. An event without a resulting state was never handled.
  const paths = new Set(['b', ...machines.map(({ path }) => path)]);
  const fatal = new Set(machines.map(({ path, crash }) => `${path} ${crash?.event}`));
  // A response may arrive just before or after the top machine finishes.
  if (!running.some(({ path }) => path === 'a')) fatal.add('a response');
  const logged = events.filter(({ path, type, state }) => {
    const isOfMachine = paths.has(path) && !STATUS.test(state ?? 'active');
    return isOfMachine && !isLifecycle(type) && type !== 'hello' && !fatal.has(`${path} ${type}`);
  });
  for (const [path, rows] of Map.groupBy(logged, (row) => withoutIds(row.path)))
    facts[`log of ${path}`] = sorted(
      rows.map(({ type, source, state }) =>
        withoutIds(`${type} from ${source} to ${UNORDERED.has(type) ? '' : state}`),
      ),
    );
  return facts;
}
