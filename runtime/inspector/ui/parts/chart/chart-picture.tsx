import { useMemo, useState } from 'preact/hooks';
import type { ChartTransition, ChartState } from '../../../../charts/chart.ts';
import {
  pathOf,
  inset,
  type Box,
  type PlacedEdge,
  type Layout,
} from '../../../../charts/geometry.ts';
import { indexOf, labelParts, type NoteLine } from '../../chart-index.ts';
import type { DrawnChart } from '../../store.ts';

/** The highlights and counts drawn on top of a statechart. */
export interface ChartLight {
  /** The ids of the active states. */
  readonly active: readonly string[];
  /** The ids of the transitions that were just taken. */
  readonly taken: readonly string[];
  /** Changes with every step, so that a repeated transition is animated again. */
  readonly pulse?: number;
  /** The events that the actor handles now, and whether their guards pass. */
  readonly accepts?: ReadonlyMap<string, boolean>;
  /** The number of actors in each state. */
  readonly counts?: ReadonlyMap<string, number>;
  /** How often the specs took each transition. */
  readonly coverage?: ReadonlyMap<string, number> | undefined;
}

interface PictureProps extends ChartLight {
  readonly drawn: DrawnChart;
  readonly scale: number;
}

/** A statechart. It is drawn once per definition, and afterwards only its CSS classes change. */
export function ChartPicture({ drawn, scale, ...light }: PictureProps) {
  const { chart, layout } = drawn;
  const { states, transitions } = useMemo(() => indexOf(chart), [chart]);
  const [touched, setTouched] = useState<Touched>(NOTHING);
  const [lit, gone] = [new Set(light.active), new Set(light.taken)];
  const name = `Statechart of ${chart.name}. Active states: ${light.active.join(', ') || 'none'}`;
  return (
    <svg
      class={`chart ${light.active.length > 0 ? 'inhabited' : ''} ${
        touched === NOTHING ? '' : 'touching'
      }`}
      viewBox={`0 0 ${layout.width} ${layout.height}`}
      width={layout.width * scale}
      height={layout.height * scale}
      role="img"
      aria-label={name}
      onMouseOver={({ target }) => setTouched(touchedBy(target))}
      onMouseLeave={() => setTouched(NOTHING)}
    >
      <Markers />
      {states.map(({ state, notes }) => (
        <StateBox
          key={state.id}
          state={state}
          notes={notes}
          layout={layout}
          isLit={lit.has(state.id)}
          gone={gone}
          coverage={light.coverage}
        />
      ))}
      {layout.edges.map((edge) => {
        const transition = transitions.get(edge.id);
        const isTaken = transition !== undefined && gone.has(transition.id);
        return (
          <Arrow
            key={edge.id}
            edge={edge}
            classes={`${edgeClasses(transition, lit, light, isTaken)} ${
              transition && isTouched(transition, touched) ? 'touched' : ''
            }`}
            count={transition && light.coverage ? (light.coverage.get(transition.id) ?? 0) : null}
            pulse={isTaken ? light.pulse : undefined}
          />
        );
      })}
      {[...(light.counts ?? [])].map(([state, count]) => (
        <Count key={state} box={layout.boxes[state]} count={count} />
      ))}
    </svg>
  );
}

/** The state or transition under the pointer, whose arrows are highlighted. */
interface Touched {
  readonly state?: string;
  readonly transition?: string;
}

const NOTHING: Touched = {};

function touchedBy(target: EventTarget | null): Touched {
  const found =
    target instanceof Element ? target.closest('[data-transition], [data-state]') : null;
  const transition = found?.getAttribute('data-transition');
  if (transition) return { transition };
  const state = found?.getAttribute('data-state');
  return state ? { state } : NOTHING;
}

const isTouched = (one: ChartTransition, { state, transition }: Touched): boolean =>
  one.id === transition ||
  (state !== undefined && (one.source === state || one.targets.includes(state)));

/** One arrowhead per colour, because not every browser lets a marker inherit its line's colour. */
export const Markers = () => (
  <defs>
    {['tip', 'tip-near', 'tip-taken', 'tip-error'].map((id) => (
      <marker
        key={id}
        id={id}
        viewBox="0 0 8 8"
        refX="7"
        refY="4"
        markerWidth="8"
        markerHeight="8"
        markerUnits="userSpaceOnUse"
        orient="auto-start-reverse"
      >
        <path d="M0.500 0.800 7.500 4 0.500 7.200Z" />
      </marker>
    ))}
  </defs>
);

function edgeClasses(
  transition: ChartTransition | undefined,
  lit: ReadonlySet<string>,
  { accepts, coverage, active }: ChartLight,
  isTaken: boolean,
): string {
  if (transition === undefined) return 'edge initial';
  const isNear = active.length > 0 && (transition.source === '' || lit.has(transition.source));
  const isOpen = accepts?.get(transition.event) ?? true;
  const classes = ['edge', transition.kind];
  if (isNear) classes.push(isOpen ? 'near' : 'barred');
  if (isTaken) classes.push('taken');
  if (coverage) classes.push((coverage.get(transition.id) ?? 0) > 0 ? 'covered' : 'missed');
  return classes.join(' ');
}

/** A badge with the number of actors in a state. */
export function Count({ box, count }: { readonly box: Box | undefined; readonly count: number }) {
  if (!box) return null;
  const width = 12 + String(count).length * 7;
  const x = box.x + box.width - width / 2 - 2;
  return (
    <g class="standing">
      <rect x={x} y={box.y - 8} width={width} height={16} rx={8} />
      <text x={x + width / 2} y={box.y + 3.5} text-anchor="middle">
        {count}
      </text>
    </g>
  );
}

interface ArrowProps {
  readonly edge: PlacedEdge;
  readonly classes: string;
  /** How often the specs took this transition, or null if coverage is not shown. */
  readonly count: number | null;
  readonly pulse: number | undefined;
}

/** A transition's line, label and animation. */
function Arrow({ edge, classes, count, pulse }: ArrowProps) {
  const d = useMemo(() => pathOf(edge.points), [edge]);
  return (
    <g class={classes} data-transition={edge.id}>
      <path class="reach" d={d} />
      <path class="line" d={d} />
      {pulse !== undefined && <path key={pulse} class="flow" d={d} pathLength={1} />}
      {edge.label && <Label label={edge.label} count={count} isBarred={/barred/.test(classes)} />}
    </g>
  );
}

interface LabelProps {
  readonly label: NonNullable<PlacedEdge['label']>;
  readonly count: number | null;
  readonly isBarred: boolean;
}

function Label({ label, count, isBarred }: LabelProps) {
  const { event, guard } = labelParts(label.text);
  return (
    <g class="label">
      <rect
        x={label.x}
        y={label.y - 1}
        width={label.width}
        height={label.height + 2}
        rx={(label.height + 2) / 2}
      />
      <text x={label.x + 4} y={label.y + 10.5}>
        {event}
        {guard !== '' && <tspan class="guard">{isBarred ? ` ✗${guard.slice(1)}` : guard}</tspan>}
      </text>
      {count !== null && (
        <text class="tally" x={label.x + 4} y={label.y + 22}>
          {count > 0 ? `✓${count}` : '✗'}
        </text>
      )}
    </g>
  );
}

const LINE = 14;
const NAME_TOP = 16;

interface StateBoxProps {
  readonly state: ChartState;
  readonly notes: readonly NoteLine[];
  readonly layout: Layout;
  readonly isLit: boolean;
  readonly gone: ReadonlySet<string>;
  readonly coverage: ReadonlyMap<string, number> | undefined;
}

/** A state with its actions, and the dot that marks its initial child state. */
function StateBox({ state, notes, layout, isLit, gone, coverage }: StateBoxProps) {
  const box = layout.boxes[state.id];
  if (!box) return null;
  const dot = layout.boxes[`${state.id}|initial`];
  const classes = ['state', state.type];
  if (state.states.length > 0) classes.push('group');
  if (state.id === '') classes.push('root');
  if (isLit) classes.push('lit');
  return (
    <>
      <g class={classes.join(' ')} data-state={state.id}>
        {state.description !== undefined && <title>{state.description}</title>}
        <rect {...box} rx={7} />
        {state.type === 'final' && <rect class="inner" {...inset(box)} rx={4.5} />}
        <text class="key" x={box.x + 10} y={box.y + NAME_TOP}>
          {state.key}
        </text>
        {notes.map((note, index) => (
          <Note
            key={note.text}
            note={note}
            x={box.x + 10}
            y={box.y + NAME_TOP + (index + 1) * LINE}
            isTaken={note.transition !== undefined && gone.has(note.transition)}
            coverage={coverage}
          />
        ))}
      </g>
      {dot && <circle class="dot" cx={dot.x + dot.width / 2} cy={dot.y + dot.width / 2} r={4.5} />}
    </>
  );
}

interface NoteProps {
  readonly note: NoteLine;
  readonly x: number;
  readonly y: number;
  readonly isTaken: boolean;
  readonly coverage: ReadonlyMap<string, number> | undefined;
}

function Note({ note, x, y, isTaken, coverage }: NoteProps) {
  const { text, transition } = note;
  const count = coverage && transition !== undefined ? (coverage.get(transition) ?? 0) : null;
  const classes = ['note'];
  if (isTaken) classes.push('taken');
  if (count !== null) classes.push(count > 0 ? 'covered' : 'missed');
  return (
    <text class={classes.join(' ')} x={x} y={y} data-transition={transition}>
      {count !== null && (
        <tspan x={x - 8} class="mark">
          {count > 0 ? '✓' : '✗'}
        </tspan>
      )}
      <tspan x={x}>{text}</tspan>
    </text>
  );
}
