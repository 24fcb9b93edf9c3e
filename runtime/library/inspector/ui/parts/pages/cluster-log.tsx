/** What a stored actor waits for, and the replay of its event log. */
import { useErrorBoundary, useMemo, useState } from 'preact/hooks';
import { afterEvent, ago, counted, due, eventName } from '../../names.ts';
import { now, type DrawnChart } from '../../store.ts';
import type { LoggedLine, StoredActorView } from '../../views.types.ts';
import { ChartFrame } from '../chart/chart-frame.tsx';
import { Slider } from '../scrubber.tsx';

export const PendingWork = ({ lastCrash, ignored, calls, timers, messages }: StoredActorView) => (
  <>
    {lastCrash && (
      <p class="hot breaks">
        Crashed {ago(lastCrash.atMs, now.value)}, attempt {lastCrash.attempts}
        {lastCrash.nextTryAtMs > now.value && `, next try ${due(lastCrash.nextTryAtMs, now.value)}`}
        : {lastCrash.error}
      </p>
    )}
    {ignored?.map(({ type, id, state, why, atMs }, index) => (
      <p key={index} class="breaks">
        Ignored {ago(atMs, now.value)}: <code>{type}</code>
        {id && `, id ${id}`}, in the state <code>{state}</code>: <span class="hot">{why}</span>
      </p>
    ))}
    {calls?.map(({ key, name, attempt, error, dueAtMs }) => (
      <p key={key}>
        Call: <code>{name}</code>, {counted(attempt, 'attempt')}
        {dueAtMs !== undefined && `, next ${due(dueAtMs, now.value)}`}{' '}
        <span class="hot">{error}</span>
      </p>
    ))}
    {timers?.map(({ type, dueAtMs }, index) => (
      <p key={index}>
        Timer: <code>{eventName(type)}</code> {due(dueAtMs, now.value)}
      </p>
    ))}
    {messages && (
      <p>
        {counted(messages.count, 'queued message')}:{' '}
        <code>{messages.rows.map(({ event }) => event).join(', ')}</code>
      </p>
    )}
  </>
);

interface ReplayProps extends Pick<StoredActorView, 'chart' | 'hasOlderLog'> {
  readonly log: readonly LoggedLine[];
  /** Loads the page that ends before this entry, or the newest page. */
  readonly onPage: (before?: number) => void;
}

export function LogReplay({ log, chart, hasOlderLog, onPage }: ReplayProps) {
  const [seq, setSeq] = useState<number>();
  // An app wrote the chart, so it may be malformed.
  const [error] = useErrorBoundary() as [unknown, unknown];
  const drawn = useMemo(() => ({ chart }) as DrawnChart, [JSON.stringify(chart)]);
  const index = Math.max(
    0,
    log.findLastIndex((line) => line.seq <= (seq ?? Infinity)),
  );
  const { event, detail, isCut, from, to, id, atMs, state, unhandled, active } = log[
    index
  ] as LoggedLine;
  const showPage = (before?: number): void => (setSeq(undefined), onPage(before));

  return (
    <section aria-label="Event log">
      <h3>Event log</h3>
      {Boolean(chart) && !error && (
        <div class="panel stored-chart">
          <ChartFrame drawn={drawn} light={{ active, taken: [] }} />
        </div>
      )}
      <Slider
        index={index}
        count={log.length}
        description={afterEvent(event)}
        onSeek={(at) => setSeq(log[at]?.seq)}
        isNow={index === log.length - 1}
        endName="newest"
        onEnd={() => showPage()}
      >
        {`${index + 1} of ${log.length}`}
      </Slider>
      <p class="mono breaks">
        <b>{eventName(event)}</b> {isCut ? '(payload not kept)' : detail}{' '}
        <span class="hot">{unhandled}</span>
      </p>
      <p class="soft">
        {new Date(atMs).toLocaleString()} · from {from}
        {to && ` to ${to}`}
        {id && ` · id ${id}`}
        {state && ` · state ${state}`}
      </p>
      {hasOlderLog && (
        <button type="button" class="link" onClick={() => showPage(log[0]?.seq)}>
          Older entries
        </button>
      )}
    </section>
  );
}
