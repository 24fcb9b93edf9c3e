import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { Flow, FlowStep } from '../../../flows/flow.types.ts';
import { duration } from '../names.ts';
import { route } from '../store.ts';
import { droppedBefore, laneGroups, onlyGroup } from './flow-diagram.ts';

const LANE_WIDTH = { min: 88, max: 360 };
/** A deployment's lanes have short names, so those of three agents fit side by side. */
const DEPLOYMENT_LANE_WIDTH_MIN = 68;
const ROW_HEIGHT = 29;
/** The width of the column of times. */
const LEFT = 72;
/** The width of one character of a label, which is set in a monospace font. */
const CHAR_WIDTH = 6.7;
const LOOP_WIDTH = 20;

interface SequenceProps {
  readonly flow: Flow;
  /** The `seq` of the selected step. */
  readonly selected: number | null;
  readonly isFollowing: boolean;
  readonly onSelect: (step: FlowStep) => void;
}

/** A flow as a sequence diagram. Each arrow is a button. */
export function FlowSequence({ flow, selected, isFollowing, onSelect }: SequenceProps) {
  const box = useRef<HTMLDivElement>(null);
  const [paneWidth, setPaneWidth] = useState(0);
  useLayoutEffect(() => {
    const { current } = box;
    if (!current) return undefined;
    const observer = new ResizeObserver(() => setPaneWidth(current.clientWidth));
    observer.observe(current);
    return () => observer.disconnect();
  }, []);
  useLayoutEffect(() => {
    const { current } = box;
    if (selected !== null)
      current?.querySelector('[aria-pressed=true]')?.scrollIntoView({ block: 'nearest' });
    else if (current && isFollowing) current.scrollTop = current.scrollHeight;
  }, [selected, isFollowing && flow.stepCount]);

  const { participants, steps } = onlyGroup(flow, route.value.agent);
  const evenWidth = Math.floor((paneWidth - LEFT) / participants.length);
  const minWidth = flow.kind === 'deployment' ? DEPLOYMENT_LANE_WIDTH_MIN : LANE_WIDTH.min;
  const laneWidth = Math.min(LANE_WIDTH.max, Math.max(minWidth, evenWidth));
  // A sample is recorded after its first request has ended.
  const zeroMs = flow.kind === 'request' ? (flow.steps[0]?.atMs ?? 0) : flow.startedAtMs;
  const width = Math.max(paneWidth, LEFT + participants.length * laneWidth);
  const height = steps.length * ROW_HEIGHT + 16;

  const xOf = (id: string): number =>
    LEFT + (participants.findIndex((lane) => lane.id === id) + 0.5) * laneWidth;
  const nameOf = (id: string): string => participants.find((lane) => lane.id === id)?.name ?? id;
  const groups = laneGroups(participants)
    .filter(({ name }) => name !== undefined)
    .map(({ name, first, lanes }) => ({
      name,
      x: LEFT + first * laneWidth + 3,
      width: lanes.length * laneWidth - 6,
    }));

  return (
    <div class="flow-lanes" ref={box} role="region" aria-label="Sequence diagram">
      <div
        class={groups.length > 0 ? 'flow-heads grouped' : 'flow-heads'}
        style={{ width: `${width}px` }}
      >
        {groups.map((group) => (
          <span
            key={group.x}
            class="flow-group"
            style={{ left: `${group.x}px`, width: `${group.width}px` }}
          >
            {group.name}
          </span>
        ))}
        {participants.map(({ id, name, colour = '' }) => (
          <span
            key={id}
            class={`flow-head ${colour}`}
            title={name}
            style={{ left: `${xOf(id)}px`, maxWidth: `${laneWidth - 4}px` }}
          >
            {colour && laneWidth < name.length * 9 ? colour : name}
          </span>
        ))}
      </div>

      <svg class="flow-sequence" width={width} height={height} role="group" aria-label={flow.title}>
        {groups.map((group) => (
          <rect key={group.x} class="group" x={group.x} width={group.width} height={height} />
        ))}
        {participants.map(({ id, colour = '' }) => (
          <path key={id} class={`lane ${colour}`} d={`M${xOf(id)} 0V${height}`} />
        ))}

        {steps.map((step, index) => (
          <g
            key={step.seq}
            class={classOf(step)}
            transform={`translate(0 ${6 + index * ROW_HEIGHT})`}
            role="button"
            tabindex={0}
            aria-pressed={step.seq === selected}
            aria-label={`${[step.name, noteOf(flow, step)].join(' ').trim()}, from ${nameOf(step.from)} to ${nameOf(step.to)}`}
            onClick={() => onSelect(step)}
            onKeyDown={(event) => {
              if (event.key !== 'Enter' && event.key !== ' ') return;
              event.preventDefault();
              event.stopPropagation();
              onSelect(step);
            }}
          >
            <rect class="hit" width={width} height={ROW_HEIGHT} />
            <Arrow
              step={step}
              note={noteOf(flow, step)}
              start={xOf(step.from)}
              end={xOf(step.to)}
              width={width}
            />
          </g>
        ))}

        {steps.map(({ seq, atMs }, index) => (
          <text key={seq} class="time" x={LEFT - 8} y={28 + index * ROW_HEIGHT} text-anchor="end">
            {flow.kind !== 'publish' && offsetText(atMs - zeroMs)}
          </text>
        ))}
      </svg>
    </div>
  );
}

const classOf = ({ isReply, isFailure, isInferred, colour }: FlowStep): string =>
  ['flow-step', colour, isReply && 'reply', isFailure && 'failure', isInferred && 'inferred']
    .filter(Boolean)
    .join(' ');

function offsetText(ms: number): string {
  const size = Math.abs(ms);
  return `${ms < 0 ? '−' : '+'}${size < 60_000 ? `${(size / 1_000).toFixed(2)} s` : duration(size)}`;
}

function noteOf({ steps, kind }: Flow, step: FlowStep): string {
  const { detail } = step;
  // The bar says it once for a flow in which every step is inferred.
  const isInferred = step.isInferred && kind !== 'publish';
  const dropped = droppedBefore(steps, steps.indexOf(step));
  return [detail, isInferred && 'inferred', dropped > 0 && `after ${dropped} dropped steps`]
    .filter(Boolean)
    .join(', ');
}

interface ArrowProps {
  readonly step: FlowStep;
  readonly note: string;
  readonly start: number;
  readonly end: number;
  readonly width: number;
}

function Arrow({ step, note, start, end, width }: ArrowProps) {
  const textWidth = (step.name.length + (note ? note.length + 1 : 0)) * CHAR_WIDTH;
  const isLoop = start === end;
  const needed = LOOP_WIDTH + textWidth + 12;
  const [fitsRight, fitsLeft] = [start + needed <= width, start - needed >= LEFT];
  const side = isLoop ? (fitsRight || !fitsLeft ? 1 : -1) : Math.sign(start - end);
  // A label that fits on neither side of its loop goes above a flatter loop.
  const isBeside = isLoop && (fitsRight || fitsLeft);
  const wanted = isBeside ? start + side * (LOOP_WIDTH + 6 + textWidth / 2) : (start + end) / 2;
  const x = Math.max(LEFT + textWidth / 2, Math.min(wanted, width - 6 - textWidth / 2));
  const loop = `M${start} ${isBeside ? 11 : 16}h${side * LOOP_WIDTH}V23`;
  return (
    <>
      <path class="line" d={`${isLoop ? loop : `M${start} 23`}H${end + side * 7}`} />
      <path class="tip" d={`M${end + side} 23l${side * 8} -4v8Z`} />
      <text x={x} y={isBeside ? 21 : isLoop ? 12 : 17} text-anchor="middle">
        {step.name}
        {note && <tspan class="note"> {note}</tspan>}
      </text>
    </>
  );
}
