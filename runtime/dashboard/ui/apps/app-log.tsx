import { useEffect, useRef, useState } from 'preact/hooks';
import { day, timeOfDay } from '../../../library/inspector/ui/names.ts';
import type { LogEntry } from '../views.types.ts';
import { Icon } from '../../../library/inspector/ui/parts/icon.tsx';
import { isErrorLine } from './status-reason.tsx';

/** The most agents for which filter tabs are shown. */
const TABS_MAX = 6;
/** The maximum width of the agent column, in characters. */
const FROM_MAX = 16;
/** The log keeps scrolling automatically within this many pixels of the bottom. */
const NEAR_END = 30;

/** The output of an app's instances, interleaved with the mesh's own events, newest last. */
export function AppLog({ entries: read }: { readonly entries: readonly LogEntry[] | null }) {
  const entries = read ?? [];
  const [agent, setAgent] = useState<string | null>(null);
  const [text, setText] = useState('');
  const [paused, setPaused] = useState<readonly LogEntry[] | null>(null);
  const agents = [...new Set(entries.flatMap((one) => one.node ?? []))].toSorted();
  const wanted = text.trim().toLowerCase();
  const shown = (paused ?? entries).filter(
    (one) =>
      (agent === null || one.node === agent) &&
      (wanted === '' || one.text.toLowerCase().includes(wanted)),
  );
  return (
    <section class="panel grows" aria-label="Logs">
      <div class="bar">
        <h2>Logs</h2>
        {agents.length > 1 && agents.length <= TABS_MAX && (
          <div class="tabs" role="group" aria-label="Agents">
            {[null, ...agents].map((name) => (
              <button
                key={name}
                type="button"
                aria-pressed={agent === name}
                onClick={() => setAgent(name)}
              >
                {name ?? 'All'}
              </button>
            ))}
          </div>
        )}
        <label class="search">
          <Icon name="search" />
          <span class="sr">Search the logs</span>
          <input
            type="search"
            placeholder="Search"
            value={text}
            onInput={({ currentTarget }) => setText(currentTarget.value)}
          />
        </label>
        <button
          type="button"
          class="push"
          aria-pressed={paused !== null}
          onClick={() => setPaused(paused ? null : entries)}
        >
          <Icon name={paused ? 'play' : 'pause'} />
          {paused ? 'Resume' : 'Pause'}
        </button>
      </div>
      <Lines entries={shown} none={read ? 'No log output.' : 'Loading logs…'} />
    </section>
  );
}

interface LinesProps {
  readonly entries: readonly LogEntry[];
  /** The text to show if there are no entries. */
  readonly none: string;
}

/** Follows new lines unless the user has scrolled up. */
function Lines({ entries, none }: LinesProps) {
  const box = useRef<HTMLDivElement>(null);
  const isAtEnd = useRef(true);
  const longest = Math.max(0, ...entries.map(({ node: agent }) => agent?.length ?? 0));
  useEffect(() => {
    const { current } = box;
    if (current && isAtEnd.current) current.scrollTop = current.scrollHeight;
  }, [entries.at(-1)?.id, entries.length]);
  return (
    <div
      class="log-lines"
      role="log"
      aria-label="Log lines"
      // A screen reader should not announce every new line.
      aria-live="off"
      tabIndex={0}
      style={{ '--from': `${Math.min(longest, FROM_MAX)}ch` }}
      ref={box}
      onScroll={({ currentTarget: { scrollTop, scrollHeight, clientHeight } }) => {
        isAtEnd.current = scrollHeight - clientHeight - scrollTop < NEAR_END;
      }}
    >
      {entries.length === 0 && <p class="soft">{none}</p>}
      {entries.map((one) => (
        <Line key={one.id} entry={one} />
      ))}
    </div>
  );
}

function Line({
  entry: { atMs, node: agent, instance, text, ofMesh },
}: {
  readonly entry: LogEntry;
}) {
  const kind = ofMesh === undefined ? '' : `mesh ${ofMesh}`;
  return (
    <p class={kind}>
      <time title={day(atMs)}>{timeOfDay(atMs)}</time>
      <span class="from" title={instance}>
        {agent ?? ''}
      </span>
      <span class={ofMesh === undefined && isErrorLine(text) ? 'error' : ''}>{text}</span>
    </p>
  );
}
