import { pathOf, viewBoxOf, type Layout } from '../../../../charts/geometry.ts';
import { buttonOf, StateShape } from './chart-picture.tsx';

interface OverviewProps {
  readonly layout: Layout;
  readonly scale: number;
  readonly height: number;
  readonly active: readonly string[];
  readonly chosen: string | undefined;
  readonly onChoose: (id: string) => void;
}

/** Scrolls the overview to a state. `scrollIntoView` would also scroll the page. */
const reveal = (state: SVGGElement | null): void =>
  void requestAnimationFrame(() => {
    const [pane, top] = [state?.closest('.outline'), state?.getBoundingClientRect().top ?? 0];
    pane?.scrollBy(0, top - pane.getBoundingClientRect().top - pane.clientHeight / 2);
  });

/** The top-level states of a large machine, and the main paths between them. */
export const Overview = ({ layout, scale, height, active, chosen, onChoose }: OverviewProps) => (
  <div class="outline" style={{ height: `${height}px` }}>
    <svg
      key={height}
      viewBox={viewBoxOf(layout)}
      width={(layout.width + 2) * scale}
      height={(layout.height + 2) * scale}
      role="group"
      aria-label="Overview of the states"
    >
      {layout.states.slice(1).map((placed) => (
        <g
          key={placed.state.id}
          ref={active.includes(placed.state.id) ? reveal : null}
          class={
            active.includes(placed.state.id) ? 'active' : placed.state.id === chosen ? 'chosen' : ''
          }
          {...(placed.state.states.length === 0 && buttonOf(() => onChoose(placed.state.id)))}
        >
          <StateShape placed={placed} />
        </g>
      ))}
      {layout.edges.map(({ points, label }, index) => (
        <g key={index} class="way">
          <path d={pathOf(points)} />
          {label.lines.map(({ text, x, y }) => (
            <g key={text}>
              <rect x={label.x} y={label.y} width={label.width} height={label.height} />
              <text x={label.x + x} y={label.y + y}>
                {text}
              </text>
            </g>
          ))}
        </g>
      ))}
    </svg>
  </div>
);
