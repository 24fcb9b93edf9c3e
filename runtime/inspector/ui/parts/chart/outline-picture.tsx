import { useMemo, useState } from 'preact/hooks';
import { statesOf, type Chart, type ChartState } from '../../../../charts/chart.ts';
import { cut, linesOf } from '../../../../charts/elk-graph.ts';
import { curveOf, inset } from '../../../../charts/geometry.ts';
import {
  hiddenText,
  isWithin,
  outlineOf,
  type Outline,
  type OutlineEdge,
} from '../../../../charts/outline.ts';
import { Count, Markers, type ChartLight } from './chart-picture.tsx';

/** The state or arrow that has the pointer or the keyboard focus. */
export type Pointed = ChartState | OutlineEdge | undefined;

/** Tracks which states are expanded. The outline is undefined unless `isWanted`. */
export function useOutline(chart: Chart, isWanted: boolean) {
  const [expanded, setExpanded] = useState<ReadonlySet<string>>(new Set());
  /** The state that was toggled last, which is kept in view. */
  const [toggled, setToggled] = useState<readonly string[]>([]);
  const outline = useMemo(
    () => (isWanted ? outlineOf(chart, expanded) : undefined),
    [chart, expanded, isWanted],
  );
  const toggle = (id: string): void => {
    const next = new Set(expanded);
    if (!next.delete(id)) next.add(id);
    setExpanded(next);
    setToggled([id]);
  };
  return { outline, toggled, toggle, collapse: () => setExpanded(new Set()) };
}

interface OutlineProps {
  readonly name: string;
  readonly outline: Outline;
  readonly scale: number;
  readonly light: ChartLight;
  readonly pointed: Pointed;
  readonly onPoint: (pointed: Pointed) => void;
  readonly onToggle: (id: string) => void;
}

/** A chart with state names only. Clicking a compound state expands or collapses it. */
export function OutlinePicture(props: OutlineProps) {
  const { name, outline, scale, light, pointed, onPoint } = props;
  const { width, height, states, frames, edges } = outline;
  const paths = useMemo(() => edges.map(({ points }) => curveOf(points)), [edges]);
  const isActive = (id: string): boolean => light.active.includes(id);
  return (
    <svg
      class={`chart outline inhabited ${pointed ? 'touching' : ''}`}
      viewBox={`0 0 ${width} ${height}`}
      width={width * scale}
      height={height * scale}
      role="group"
      aria-label={`Statechart of ${name}. Active states: ${light.active.join(', ') || 'none'}`}
    >
      <Markers />
      {Object.entries(frames).map(([id, box]) => (
        <rect key={id} class={isActive(id) ? 'region active' : 'region'} {...box} rx={9} />
      ))}
      {edges.map((edge, index) => {
        const { id, from, to, transitions } = edge;
        const isTaken = transitions.some((one) => light.taken.includes(one.id));
        const classes = ['edge'];
        if (transitions.some(({ source }) => isActive(source))) classes.push('near');
        if (isTaken) classes.push('taken');
        if (pointed && [id, from, to].includes(pointed.id)) classes.push('touched');
        return (
          <g
            key={id}
            class={classes.join(' ')}
            onMouseEnter={() => onPoint(edge)}
            onMouseLeave={() => onPoint(undefined)}
          >
            <path class="reach" d={paths[index]} />
            <path class="line" d={paths[index]} />
            {isTaken && <path key={light.pulse} class="flow" d={paths[index]} pathLength={1} />}
          </g>
        );
      })}
      {states.map((state) => (
        <State key={state.id} state={state} {...props} />
      ))}
      {edges.map(
        ({ id, isInitial, points: [start] }) =>
          isInitial && <circle key={id} class="dot" cx={start?.x} cy={start?.y} r={3.5} />,
      )}
    </svg>
  );
}

function State({
  state,
  outline,
  light,
  onPoint,
  onToggle,
}: OutlineProps & { readonly state: ChartState }) {
  const { id, key, type, states } = state;
  const box = outline.boxes[id];
  if (!box) return null;
  const isCompound = states.length > 0 && id !== '';
  const isOpen = id === '' || Object.hasOwn(outline.frames, id);
  const classes = ['state', type];
  if (isOpen) classes.push('heading');
  if (light.active.includes(id)) classes.push('lit');
  const [child, ...others] = states.filter((one) => light.active.includes(one.id));
  const count = [...(light.counts ?? [])].reduce(
    (sum, [inner, actors]) => sum + (isWithin(inner, id) ? actors : 0),
    0,
  );
  const button = isCompound && {
    role: 'button' as const,
    tabindex: 0,
    'aria-expanded': isOpen,
    onClick: () => onToggle(id),
    onFocus: () => onPoint(state),
    onBlur: () => onPoint(undefined),
    onKeyDown: (event: KeyboardEvent) => {
      if (event.key !== 'Enter' && event.key !== ' ') return;
      // Otherwise the space bar would also pause the view.
      event.stopPropagation();
      event.preventDefault();
      onToggle(id);
    },
  };
  const y = box.y + box.height / 2 + 4;
  return (
    <g
      class={classes.join(' ')}
      data-state={id}
      onMouseEnter={() => onPoint(state)}
      onMouseLeave={() => onPoint(undefined)}
      {...button}
    >
      <rect {...box} rx={7} />
      {type === 'final' && <rect class="inner" {...inset(box)} rx={4.5} />}
      <text class="key" x={box.x + 10} y={y}>
        {isCompound && <tspan aria-hidden="true">{isOpen ? '▾ ' : '▸ '}</tspan>}
        {cut(key)}
      </text>
      {isCompound && !isOpen && (
        <text class="note" x={box.x + box.width - 10} y={y} text-anchor="end">
          {child && others.length === 0 ? cut(child.key) : hiddenText(state)}
        </text>
      )}
      {count > 0 && !isOpen && <Count box={box} count={count} />}
    </g>
  );
}

/** Lists what the outline omits: the actions and transitions of a state, or those of an arrow. */
export function OutlineCard({
  outline,
  pointed,
}: {
  readonly outline: Outline;
  readonly pointed: NonNullable<Pointed>;
}) {
  const isState = 'key' in pointed;
  const { x = 0, width = 0 } = outline.boxes[isState ? pointed.id : pointed.from] ?? {};
  const side = x + width / 2 > outline.width / 2 ? 'left' : 'right';
  const transitions = isState
    ? [...statesOf(pointed)]
        .flatMap((one) => one.transitions)
        .filter(({ source, targets }) =>
          targets.some((to) => source === pointed.id || !isWithin(to, pointed.id)),
        )
    : pointed.transitions;
  return (
    <div class="outline-card" style={{ [side]: '10px' }} role="tooltip">
      <b>
        {isState ? pointed.id || pointed.key : `${pointed.from || 'any state'} → ${pointed.to}`}
      </b>
      {isState && pointed.description !== undefined && <p>{pointed.description}</p>}
      {isState && [...new Set(linesOf(pointed))].map((line) => <p key={line}>{line}</p>)}
      {!isState && pointed.isInitial && <p>initial state</p>}
      {transitions.map(({ id, label, targets }) => (
        <p key={id}>
          {label} {isState && <span>→ {targets.join(', ')}</span>}
        </p>
      ))}
    </div>
  );
}
