import { useState } from 'preact/hooks';
import { captionOf, type ChartTransition } from '../../../../charts/chart.ts';
import {
  historyMarkOf,
  initialMarkOf,
  inset,
  pathOf,
  viewBoxOf,
  type Box,
  type Layout,
  type PlacedLine,
  type PlacedState,
} from '../../../../charts/geometry.ts';
import { notesOf } from '../../../../charts/mermaid.ts';
import { TITLE, titleLeft } from '../../../../charts/layout/text.ts';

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
  /** Makes the transitions of the active states buttons. Called with the id of the one that was clicked. */
  readonly onTake?: (transition: string) => void;
}

interface PictureProps {
  readonly name: string;
  readonly layout: Layout;
  readonly scale: number;
  readonly light: ChartLight;
  /** Called with the id of a state whose name was clicked. */
  readonly onChoose: (id: string) => void;
}

/** A statechart, or the neighbourhood of some of its states. */
export function ChartPicture({ name, layout, scale, light, onChoose }: PictureProps) {
  const [touched, setTouched] = useState<Touched>({});
  const byId = new Map(
    [...layout.states.map(({ state }) => state), ...layout.edges]
      .flatMap(({ transitions }) => transitions)
      .map((transition) => [transition.id, transition]),
  );
  const paint = { byId, light, touched };
  const targets = byId.get(touched.transition ?? '')?.targets ?? [];
  const isTouching = (touched.state ?? touched.transition) !== undefined;

  return (
    <svg
      class={classOf('chart', isTouching && 'touching', layout.isFocus && 'focus')}
      viewBox={viewBoxOf(layout)}
      width={(layout.width + 2) * scale}
      height={(layout.height + 2) * scale}
      role="group"
      aria-label={`Statechart of ${name}. Active states: ${light.active.join(', ') || 'none'}`}
      onMouseOver={({ target }) => setTouched(touchedBy(target))}
      onMouseLeave={() => setTouched({})}
    >
      <Markers />

      {layout.states.map((placed, index) => {
        const { id, type, states } = placed.state;
        const isGroup = states.length > 0 && !placed.isNeighbour;
        const classes = classOf(
          'state',
          type,
          isGroup && 'group',
          id === '' && 'root',
          placed.isNeighbour && 'neighbour',
        );
        const isLit = light.active.includes(id) && !placed.isNeighbour;
        const button = buttonOf(() => onChoose(id), placed.isNeighbour ? 0 : -1);

        return (
          <g
            key={index}
            class={classOf(classes, isLit && 'lit', targets.includes(id) && 'target')}
            data-state={id}
          >
            <StateShape placed={placed} button={button}>
              {[id, ...notesOf(placed.state)].join('\n').trim()}
            </StateShape>
            <Lines box={placed} {...paint} />
          </g>
        );
      })}

      {layout.edges.map(({ transitions, points, label }, index) => {
        const classes = new Set(
          transitions.flatMap((transition) => transitionClasses(transition, paint)),
        );
        // These apply to an arrow only if they apply to all of its transitions.
        for (const name of ['error', 'after', 'barred', 'covered'])
          if (
            !transitions.every((transition) => transitionClasses(transition, paint).includes(name))
          )
            classes.delete(name);
        const d = pathOf(points);

        return (
          <g key={index} class={classOf('edge', ...classes)} data-transition={transitions[0]?.id}>
            <path class="reach" d={d} />
            <path class="line" d={d} />
            {classes.has('taken') && <path key={light.pulse} class="flow" d={d} pathLength={1} />}
            <g class="label">
              <rect x={label.x} y={label.y} width={label.width} height={label.height} rx={6} />
              <Lines box={label} {...paint} />
            </g>
          </g>
        );
      })}

      {layout.states.map((box, index) => (
        <Count key={index} box={box} count={light.counts?.get(box.state.id)} />
      ))}
    </svg>
  );
}

const classOf = (...names: (string | false | undefined)[]): string =>
  names.filter(Boolean).join(' ');

/** The attributes that make an SVG element a button. */
const buttonOf = (onClick: () => void, tabindex = 0) => ({
  role: 'button' as const,
  tabindex,
  onClick,
  onKeyDown: (event: KeyboardEvent): void => {
    if (event.key !== 'Enter' && event.key !== ' ') return;
    event.preventDefault();
    onClick();
  },
});

interface Touched {
  readonly state?: string;
  readonly transition?: string;
}

function touchedBy(target: EventTarget | null): Touched {
  const found =
    target instanceof Element ? target.closest('[data-transition], [data-state]') : null;
  const transition = found?.getAttribute('data-transition');
  if (transition) return { transition };
  const state = found?.getAttribute('data-state');
  return state ? { state } : {};
}

const isTouched = (one: ChartTransition, { state, transition }: Touched): boolean =>
  one.id === transition ||
  (state !== undefined && (one.source === state || one.targets.includes(state)));

/** One arrowhead per colour, because not every browser lets a marker inherit its line's colour. */
const Markers = () => (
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

interface Paint {
  readonly byId: ReadonlyMap<string, ChartTransition>;
  readonly light: ChartLight;
  readonly touched: Touched;
}

function transitionClasses(one: ChartTransition, { light, touched }: Paint): string[] {
  const { accepts, coverage, active, taken } = light;
  const classes: string[] = [one.kind];
  if (active.length > 0 && (one.source === '' || active.includes(one.source)))
    classes.push((accepts?.get(one.event) ?? true) ? 'near' : 'barred');
  if (taken.includes(one.id)) classes.push('taken');
  if (isTouched(one, touched)) classes.push('touched');
  if (coverage?.has(one.id)) classes.push((coverage.get(one.id) ?? 0) > 0 ? 'covered' : 'missed');
  return classes;
}

/** A badge with the number of actors in a state. */
function Count({ box, count }: { readonly box: Box; readonly count: number | undefined }) {
  if (count === undefined) return null;
  const width = 12 + String(count).length * 7;
  // Arrows end on the sides of a state, so the badge covers only its corner.
  const x = box.x + box.width - 5;
  return (
    <g class="standing">
      <rect x={x} y={box.y - 12} width={width} height={16} rx={8} />
      <text x={x + width / 2} y={box.y - 0.5} text-anchor="middle">
        {count}
      </text>
    </g>
  );
}

/** The lines of a state or a label. Each may start with a coverage mark and contain a guard. */
const Lines = ({ box, ...paint }: Paint & { box: Box & { lines: readonly PlacedLine[] } }) =>
  box.lines.map(({ text, transition = '', kind, x, y }, index) => {
    const one = paint.byId.get(transition);
    const classes = one ? transitionClasses(one, paint) : [];
    const [, mark, event, guard] = /^([✓✗]\d* )?(.*?)( \[(?!else\]).*)?$/s.exec(text) ?? [];
    const { onTake } = paint.light;
    const isButton =
      onTake && kind === undefined && classes.some((name) => name === 'near' || name === 'barred');
    return (
      <g
        key={index}
        data-transition={one?.id}
        {...(isButton && buttonOf(() => onTake(transition), text.startsWith(' ') ? -1 : 0))}
      >
        {one && <title>{tooltipOf(one)}</title>}
        <text class={classOf('note', kind, ...classes)} x={box.x + x} y={box.y + y}>
          {mark && <tspan class="tally">{mark}</tspan>}
          {event}
          {guard && (
            <tspan class="guard">
              {classes.includes('barred') ? ` ✗${guard.slice(1)}` : guard}
            </tspan>
          )}
        </text>
      </g>
    );
  });

const tooltipOf = (one: ChartTransition): string =>
  [
    captionOf(one),
    ...one.actions.map((name) => `/ ${name}`),
    ...one.targets.map((id) => `→ ${id}`),
  ].join('\n');

interface ShapeProps {
  readonly placed: PlacedState;
  readonly button?: ReturnType<typeof buttonOf>;
  /** The tooltip of the name. */
  readonly children?: string;
}

/** A state's frame and name. */
function StateShape({ placed, button, children }: ShapeProps) {
  const { state, title, isInitial, x, y, width, height } = placed;
  const mark = initialMarkOf(placed);
  return (
    <>
      <rect {...{ x, y, width, height }} rx={state.history ? 12 : 7} />
      {state.history && <circle {...historyMarkOf(placed)} />}
      {state.type === 'final' && <rect class="inner" {...inset(placed)} rx={4.5} />}
      <g {...button} aria-label={button && `Focus on ${title}`}>
        {children && <title>{children}</title>}
        <text class="key" x={x + titleLeft(state)} y={y + TITLE.height - 2}>
          {title}
        </text>
      </g>
      {isInitial && <circle class="dot" {...mark.dot} />}
      {isInitial && <path class="start" d={mark.d} />}
    </>
  );
}
