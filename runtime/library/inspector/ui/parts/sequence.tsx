import { useEffect, useRef } from 'preact/hooks';
import { labelAt, pin, route } from '../store.ts';
import { clock, lineText, shortPath, shortState } from '../names.ts';
import { OTHERS, sequenceOf, type Message } from '../sequence-rows.ts';
import type { LogRow } from '../wire.types.ts';
import { Empty } from './panel.tsx';
import { IconButton } from './icon.tsx';

const LANE_WIDTH = 220;
const ROW_HEIGHT = 26;
/** The position of the first lane, after the times. */
const LEFT = 170;
/** The width of a character of a label, and the most characters that fit between two lanes. */
const CHARACTER = 6.7;
const LABEL_MAX = Math.floor((LANE_WIDTH - 40) / CHARACTER);

const xOf = (lane: number): number => LEFT + lane * LANE_WIDTH;

/**
 * A sequence diagram with a lane for each pinned actor (or the selected one) and one lane for all
 * others.
 */
export function Sequence({ rows }: { readonly rows: readonly LogRow[] }) {
  const { pins, subject } = route.value;
  const paths = pins.length > 0 ? pins : subject === null ? [] : [subject];
  const box = useRef<HTMLDivElement>(null);
  const { lanes, messages } = sequenceOf(rows, paths);
  useEffect(() => {
    const { current } = box;
    if (current) current.scrollTop = current.scrollHeight;
  }, [messages.at(-1)?.row.seq]);
  if (paths.length === 0)
    return (
      <Empty title="Select an actor">
        The selected actor's messages appear here. Pin up to three actors with <kbd>p</kbd> to see
        the messages between them.
      </Empty>
    );
  // The label of a message to itself is on the right of its lane.
  const ends = messages.map(({ row, from, to }) =>
    from === to ? xOf(to) + 44 + labelOf(row, 1).join('').length * CHARACTER : 0,
  );
  const width = Math.max(xOf(lanes.length - 1) + LANE_WIDTH / 2, ...ends);
  const height = messages.length * ROW_HEIGHT + 16;
  return (
    <div class="lanes" ref={box} tabIndex={0} role="region" aria-label="Sequence diagram">
      <div class="heads" style={{ width: `${width}px` }}>
        {lanes.map((lane, index) => (
          <Head key={lane} lane={lane} left={xOf(index)} isPinned={pins.includes(lane)} />
        ))}
      </div>
      {messages.length === 0 && <p class="soft fine">No messages yet.</p>}
      <svg
        class="sequence"
        width={width}
        height={height}
        role="img"
        aria-label={`Messages of ${paths.join(', ')}`}
      >
        <defs>
          <marker
            id="seq-tip"
            orient="auto"
            viewBox="0 0 8 8"
            refX="7"
            refY="4"
            markerWidth="7"
            markerHeight="7"
          >
            <path d="M0 0 8 4 0 8Z" />
          </marker>
        </defs>
        {lanes.map((lane, index) => (
          <path key={lane} class="lane" d={`M${xOf(index)} 0V${height}`} />
        ))}
        {messages.map((message, index) => (
          <Arrow key={message.row.seq} message={message} y={26 + index * ROW_HEIGHT} />
        ))}
      </svg>
    </div>
  );
}

interface HeadProps {
  readonly lane: string;
  readonly left: number;
  readonly isPinned: boolean;
}

function Head({ lane, left, isPinned }: HeadProps) {
  return (
    <span class={lane === OTHERS ? 'head others' : 'head'} style={{ left: `${left}px` }}>
      <span title={lane}>{labelAt(lane) ?? shortPath(lane)}</span>
      {isPinned && (
        <IconButton
          icon="cross"
          class="bare"
          name={`Unpin ${lane}`}
          title="Unpin"
          onClick={() => pin(lane)}
        />
      )}
    </span>
  );
}

/** Returns the event and the resulting state, shortened to fit across this many lanes. */
function labelOf(row: LogRow, lanes: number): [event: string, state: string] {
  const event = lineText(row) + (row.refusedBy === undefined ? '' : ` ✗ ${row.refusedBy}`);
  const whole = row.state ? `${event} → ${shortState(row.state.replaceAll(',', ', '))}` : event;
  const most = lanes * LABEL_MAX;
  const text = whole.length > most ? `${whole.slice(0, most - 1)}…` : whole;
  return [text.slice(0, event.length), text.slice(event.length)];
}

function Arrow({ message, y }: { readonly message: Message; readonly y: number }) {
  const { row, from, to } = message;
  const [start, end] = [xOf(from), xOf(to)];
  const [event, state] = labelOf(row, Math.abs(to - from) || 1);
  const time = (
    <>
      <title>{[lineText(row), row.detail, row.state].filter(Boolean).join('\n')}</title>
      <text class="time" x={8} y={y + 4}>
        {clock(row.atMs)}
      </text>
    </>
  );
  if (row.kind !== 'event')
    return (
      <g class={`message ${row.kind}`}>
        {time}
        <rect x={end - 5} y={y - 5} width={10} height={10} rx={2} />
        <text x={end + 12} y={y + 4}>
          {event}
        </text>
      </g>
    );
  const isSelf = start === end;
  const reach = start < end ? end - 3 : end + 3;
  return (
    <g class={row.refusedBy === undefined ? 'message' : 'message refused'}>
      {time}
      <path
        d={isSelf ? `M${start} ${y - 7}h26v12H${start + 4}` : `M${start} ${y}H${reach}`}
        marker-end="url(#seq-tip)"
      />
      <text
        x={isSelf ? start + 34 : (start + end) / 2}
        y={isSelf ? y + 3 : y - 5}
        text-anchor={isSelf ? 'start' : 'middle'}
      >
        {event}
        <tspan class="soft">{state}</tspan>
      </text>
    </g>
  );
}
