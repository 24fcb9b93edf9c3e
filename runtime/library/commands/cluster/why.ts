/** `mesh cluster show --why`: how an actor got into its state, and what it waits for. */
import { plainText } from '../../../../machines/kernel/terminal-text.ts';
import type { CallView, LoggedEvent, StoredActor } from '../../../../supervisor/index.ts';
import { BATCH_MAX, SHOWN_MAX } from '../../../../supervisor/keyed/store.ts';
import type { ClusterClient } from '../../storage/keyed/file-requests.ts';
import { counted, duration } from '../output/format.ts';

/** The search for the last change of state reads at most this many entries. */
const SEARCHED_MAX = 20_000;

async function* newestFirst(cluster: ClusterClient, path: string): AsyncGenerator<LoggedEvent> {
  let after: number | undefined;
  for (let count = 0; count < SEARCHED_MAX; count += BATCH_MAX) {
    const page = await cluster.events(path, { after, limit: BATCH_MAX, newestFirst: true });
    yield* page;
    if (page.length < BATCH_MAX) return;
    after = page.at(-1)?.seq;
  }
}

export async function explainActor(cluster: ClusterClient, path: string) {
  const {
    state,
    suspended,
    calls = [],
    timers = [],
    messages,
    lastCrash,
    ignored = [],
    hasLog = false,
  } = await cluster.get(path);
  const refused: LoggedEvent[] = [];
  let enteredBy: LoggedEvent | undefined;

  for await (const entry of hasLog ? newestFirst(cluster, path) : []) {
    const isChange = entry.previousState !== undefined || entry.event.type === 'xstate.init';
    if (isChange && entry.state === state) enteredBy = entry;
    if (isChange || entry.event.type === 'mesh.log.gap') break;
    if (entry.unhandled && refused.length < SHOWN_MAX) refused.unshift(entry);
  }
  return {
    path,
    state,
    hasLog,
    enteredBy,
    refused,
    ignored,
    suspended,
    lastCrash,
    calls,
    timers,
    messages,
  };
}

const when = (atMs: number, nowMs = Date.now()): string =>
  atMs > nowMs ? `in ${duration(atMs - nowMs)}` : `${duration(nowMs - atMs)} ago`;

export function formatEvent({ event: { type, ...payload }, isCut }: LoggedEvent): string {
  if (isCut) return `${type} (payload not kept)`;
  return Object.keys(payload).length > 0 ? `${type} ${JSON.stringify(payload)}` : type;
}

const formatEntry = (entry: LoggedEvent): string =>
  `${formatEvent(entry)} from ${entry.from}${entry.id ? `, id ${entry.id}` : ''}, ${when(entry.atMs)}`;

const formatIgnored = ({
  type,
  id,
  state,
  why,
  atMs,
}: NonNullable<StoredActor['ignored']>[number]): string =>
  `Ignored: ${type}${id ? `, id ${id}` : ''}, in the state ${state}, ${when(atMs)}: ${why}`;

function formatCall({ name, attempt, error, dueAtMs, hasFailed }: CallView): string {
  let progress = `attempt ${attempt} ${hasFailed ? 'was the last' : 'has begun'}`;
  if (dueAtMs !== undefined)
    progress = `attempt ${attempt + 1} ${dueAtMs > Date.now() ? when(dueAtMs) : 'waits for its turn'}`;
  return `${name}, ${progress}${error ? `, last error: ${error}` : ''}`;
}

export function formatExplanation(actor: Awaited<ReturnType<typeof explainActor>>): string {
  const { enteredBy, suspended, lastCrash: crash, calls, timers, messages } = actor;
  const unknown = actor.hasLog
    ? 'a step that is not in the log'
    : 'unknown, because its last step ran without `log`';
  const lines = [
    `${actor.path} is in the state ${actor.state}.`,
    `Entered by: ${enteredBy ? formatEntry(enteredBy) : unknown}`,
    ...actor.ignored
      .filter(
        ({ type, id }) => !actor.refused.some((one) => one.event.type === type && one.id === id),
      )
      .map(formatIgnored),
    ...actor.refused.map((entry) => `Not applied: ${formatEntry(entry)}: ${entry.unhandled}`),
    suspended && `Suspended: ${suspended.reason} (${suspended.code})`,
    crash &&
      `Last crash: ${when(crash.atMs)}, attempt ${crash.attempts}, next try ${when(crash.nextTryAtMs)}: ${crash.error}`,
    ...calls.map((call) => `Call: ${formatCall(call)}`),
    ...timers.map(({ type, dueAtMs }) => `Timer: ${type}, due ${when(dueAtMs)}`),
    messages &&
      `Queued: ${counted(messages.waiting, 'message')}, beginning with ${messages.oldest.map(({ event }) => event.type).join(', ')}`,
    calls.length + timers.length === 0 &&
      !messages &&
      'It has no managed call, timer or queued message.',
  ];
  return lines.flatMap((line) => (line ? plainText(line) : [])).join('\n');
}
