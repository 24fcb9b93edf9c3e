import { useEffect, useMemo, useState, useRef } from 'preact/hooks';
import {
  actors,
  details,
  earlierLog,
  go,
  hasChecks,
  hasInternals,
  hasMesh,
  hasTimers,
  isPaused,
  linkTo,
  labelAt,
  log,
  lowerTab,
  moments,
  recording,
  route,
} from '../store.ts';
import { logFilterOf } from '../filter.ts';
import { isHealthCheck, isInternal, isTimerNoise } from '../tree-rows.ts';
import { clock, counted, due, lineText, shortPath, withParent } from '../names.ts';
import type { LogKind, LogRow } from '../wire.types.ts';
import { openRecording } from '../api.ts';
import { Empty, useWindow } from './panel.tsx';
import { save } from './chart/exports.tsx';
import { CrashLinks, errorOf } from './crash.tsx';
import { Icon } from './icon.tsx';
import { RecordingScrubber } from './scrubber.tsx';
import { Sequence } from './sequence.tsx';
import { Internals } from './tree.tsx';

const ROW_HEIGHT = 24;

/** The column headings, by CSS class. */
const COLUMNS = {
  time: 'time',
  from: 'sender',
  sign: 'kind',
  to: 'actor',
  what: 'event',
  state: 'new state',
};

/** Each kind has a symbol, so that colour is not the only indicator. */
const SIGNS: Readonly<Record<LogKind, string>> = {
  event: '→',
  emit: '⇢',
  start: '▸',
  restart: '↻',
  stop: '■',
  crash: '✕',
  lost: '⚠',
  timer: '◷',
  audit: '✎',
};

const isRestartLine = ({ kind, path }: LogRow): boolean => kind === 'restart' && path === '';

/** Returns the display name of the actor at a path, prefixed with its parent. */
const displayName = (path: string): string => {
  const label = labelAt(path);
  return label !== undefined && path.includes('/') ? withParent(path, label) : shortPath(path);
};

/** The timestamp links to that point in time if a snapshot of it is available. */
function Time({ row: { seq, atMs, path } }: { readonly row: LogRow }) {
  const isOwn = path === details.value?.path && moments.value.has(seq);
  if (!recording.value && !isOwn) return <>{clock(atMs)}</>;
  return (
    <button
      type="button"
      class="link"
      title="Show the state at this time"
      onClick={() => go({ at: seq })}
    >
      {clock(atMs)}
    </button>
  );
}

function Line({ row, index }: { readonly row: LogRow; readonly index: number }) {
  if (isRestartLine(row))
    return (
      <div class="row restarted" style={{ top: `${index * ROW_HEIGHT}px` }} role="row">
        <span role="cell">The script restarted at {clock(row.atMs)}</span>
      </div>
    );
  const isThen =
    row.seq === route.value.at && (recording.value || row.path === route.value.subject);
  return (
    <div
      class={`row ${row.kind} ${isThen ? 'selected' : ''} ${row.refusedBy ? 'refused' : ''}`}
      style={{ top: `${index * ROW_HEIGHT}px` }}
      role="row"
      title={`${row.source ?? ''} → ${row.path}\n${lineText(row)}\n${row.detail ?? ''}`}
    >
      <span role="cell" class="time">
        <Time row={row} />
      </span>
      <span role="cell" class="from">
        {row.source === undefined ? '' : displayName(row.source)}
      </span>
      <span role="cell" class="sign" title={row.kind}>
        {SIGNS[row.kind]}
      </span>
      <span role="cell" class="to">
        <a href={linkTo('actors', row.path)}>{displayName(row.path)}</a>
      </span>
      <span role="cell" class="what">
        {lineText(row)}
        {row.crash && <CrashLinks crash={row.crash} />}
        {row.refusedBy !== undefined && <i> ✗ {row.refusedBy}</i>}
        {row.detail !== undefined && <small> {errorOf({ message: row.detail })}</small>}
        {row.dueAtMs !== undefined && <small>: fires {due(row.dueAtMs, row.atMs)}</small>}
      </span>
      <span role="cell" class="state" title={row.state}>
        {row.state ?? ''}
      </span>
    </div>
  );
}

interface BarProps {
  readonly isWhole: boolean;
  readonly wanted: string;
  readonly onWant: (text: string) => void;
  readonly rows: readonly LogRow[];
}

function Tabs() {
  return (
    <div class="tabs" role="group" aria-label="View">
      {(['log', 'sequence'] as const).map((tab) => (
        <button
          key={tab}
          type="button"
          aria-pressed={lowerTab.value === tab}
          onClick={() => (lowerTab.value = tab)}
        >
          {tab === 'log' ? 'Event log' : 'Sequence'}
        </button>
      ))}
    </div>
  );
}

function Bar({ isWhole, wanted, onWant, rows }: BarProps) {
  const { subject } = route.value;
  const ofSubject = `path:${details.value?.ended?.endedFrom ?? subject ?? ''}`.toLowerCase();
  const jsonl = (): void =>
    save(
      'mesh-events.jsonl',
      'application/x-ndjson',
      rows.map((row) => `${JSON.stringify(row)}\n`).join(''),
    );
  return (
    <div class="bar">
      <Tabs />
      <label class="search">
        <Icon name="search" />
        <input
          type="search"
          value={wanted}
          placeholder="kind:crash restarts>0 -health text"
          aria-label="Filter the log"
          onInput={({ currentTarget }) => onWant(currentTarget.value)}
        />
      </label>
      {!isWhole && subject !== null && (
        <button
          type="button"
          aria-pressed={wanted === ofSubject}
          onClick={() => onWant(wanted === ofSubject ? '' : ofSubject)}
        >
          Only this actor
        </button>
      )}
      {isWhole && <Internals />}
      {hasMesh.value && (
        <button
          type="button"
          aria-pressed={hasChecks.value}
          title="Show successful health checks"
          onClick={() => (hasChecks.value = !hasChecks.value)}
        >
          Health checks
        </button>
      )}
      <button
        type="button"
        aria-pressed={hasTimers.value}
        title="Show timers and the routine runs of periodic tasks"
        onClick={() => (hasTimers.value = !hasTimers.value)}
      >
        Timers
      </button>
      <span class="soft tally">{counted(rows.length, 'row')}</span>
      <button type="button" onClick={jsonl} title="Download the visible rows as JSON Lines">
        <Icon name="download" />
        JSONL
      </button>
      {isWhole && <OpenRecording />}
    </div>
  );
}

function List({ rows }: { readonly rows: readonly LogRow[] }) {
  const { box, first, last, onScroll } = useWindow(rows.length, ROW_HEIGHT);
  const { at } = route.value;
  useEffect(() => {
    const { current } = box;
    if (!current) return;
    const index = recording.value && at !== null ? rows.findIndex(({ seq }) => seq >= at) : -1;
    current.scrollTop =
      index < 0 ? current.scrollHeight : index * ROW_HEIGHT - current.clientHeight / 2;
  }, [rows.at(-1)?.seq, rows.length, at]);
  return (
    <div class="list" ref={box} onScroll={onScroll} role="table" aria-label="Log" tabIndex={0}>
      <div class="headings" role="row">
        {Object.entries(COLUMNS).map(([column, heading]) => (
          <span key={column} role="columnheader" class={column}>
            {column === 'sign' ? <span class="sr">{heading}</span> : heading}
          </span>
        ))}
      </div>
      <div style={{ height: `${rows.length * ROW_HEIGHT}px` }} class="rows" role="presentation">
        {rows.slice(first, last).map((row, index) => (
          <Line key={row.seq} row={row} index={first + index} />
        ))}
      </div>
    </div>
  );
}

/** A filter also searches internal actors. Successful health checks are hidden unless requested. */
function testOf(
  wanted: string,
  showsAll: boolean,
  showsChecks: boolean,
): ((row: LogRow) => boolean) | undefined {
  const passes = wanted === '' ? undefined : logFilterOf(wanted, (path) => actors.peek().get(path));
  if (showsAll && showsChecks) return passes;
  const isWanted = passes ?? ((row) => showsAll || !isInternal(row.path));
  return wanted.includes('health') || showsChecks
    ? isWanted
    : (row) => !isHealthCheck(row) && isWanted(row);
}

/** The event log, newest last. The space bar pauses it. */
export function EventLog({ isWhole }: { readonly isWhole: boolean }) {
  const [own, setOwn] = useState('');
  // On the Events page, the filter is stored in the URL.
  const wanted = isWhole ? route.value.filter : own;
  const test = useMemo(() => {
    const passes = testOf(
      wanted,
      !hasMesh.value || hasInternals.value,
      !hasMesh.value || hasChecks.value,
    );
    if (hasTimers.value || /(^|[\s:])timer/i.test(wanted)) return passes;
    return (row: LogRow) =>
      !isTimerNoise(row, (path) => actors.peek().get(path)) &&
      (isRestartLine(row) || (passes?.(row) ?? true));
  }, [
    wanted,
    hasMesh.value,
    hasInternals.value,
    hasChecks.value,
    hasTimers.value,
    earlierLog.value,
  ]);
  const rows = useFiltered(log.value, test);
  const onWant = isWhole ? (filter: string) => go({ filter }) : setOwn;
  return (
    <section class={`panel log ${isPaused.value ? 'still' : ''}`} aria-label="Events">
      <Bar isWhole={isWhole} wanted={wanted} onWant={onWant} rows={rows} />
      {lowerTab.value === 'sequence' ? (
        <Sequence rows={rows} />
      ) : rows.length === 0 ? (
        <Empty title={wanted === '' ? 'No events yet' : 'No events match the filter'} />
      ) : (
        <List rows={rows} />
      )}
      {isWhole && recording.value && <RecordingScrubber />}
    </section>
  );
}

interface FilterCache {
  readonly test: (row: LogRow) => boolean;
  readonly firstSeq: number;
  lastSeq: number;
  rows: LogRow[];
}

/**
 * Returns the matching rows. The log is append-only, so only new rows are tested until the filter
 * or the log is replaced.
 */
function useFiltered(
  log: readonly LogRow[],
  test: ((row: LogRow) => boolean) | undefined,
): readonly LogRow[] {
  const cache = useRef<FilterCache | undefined>(undefined);
  const [first, last] = [log[0]?.seq ?? 0, log.at(-1)?.seq ?? 0];
  if (test === undefined) {
    cache.current = undefined;
    return log;
  }
  const known = cache.current;
  if (known?.test !== test || known.lastSeq > last || known.firstSeq > first) {
    const rows = log.filter(test);
    cache.current = { test, firstSeq: first, lastSeq: last, rows };
    return rows;
  }
  if (known.lastSeq === last) return known.rows;
  const fresh = log.slice(log.findLastIndex(({ seq }) => seq <= known.lastSeq) + 1).filter(test);
  known.rows = [...known.rows.filter(({ seq }) => seq >= first), ...fresh];
  known.lastSeq = last;
  return known.rows;
}

/** A button that opens a recording from a local file. */
function OpenRecording() {
  const field = useRef<HTMLInputElement>(null);
  const [isBusy, setBusy] = useState(false);
  const open = async (file: File | undefined): Promise<void> => {
    if (!file) return;
    setBusy(true);
    const id = await openRecording(file);
    setBusy(false);
    if (id !== undefined) go({ recording: id, at: null, subject: null, filter: '' });
  };
  return (
    <>
      <input
        ref={field}
        type="file"
        accept=".jsonl,.ndjson"
        hidden
        aria-label="Recording file"
        onChange={({ currentTarget }) => {
          void open(currentTarget.files?.[0]);
          currentTarget.value = '';
        }}
      />
      <button
        type="button"
        disabled={isBusy}
        title="Open a recording (.jsonl)"
        onClick={() => field.current?.click()}
      >
        <Icon name="open" />
        {isBusy ? 'Opening…' : 'Open recording'}
      </button>
    </>
  );
}
