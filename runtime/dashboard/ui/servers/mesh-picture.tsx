import type { Known } from '../unavailable.tsx';

const BOX = { width: 168, height: 46 } as const;
const ROW = 58;
const COLUMNS = { clients: 8, edge: 262, nodes: 516, asked: 800 } as const;
const WIDTH = 976;
const AGENTS_MAX = 6;
const INSIDE = 12;
const AGENT_ROW = 24;

interface Component {
  readonly name: string;
  readonly description: string;
  readonly x: number;
  readonly y: number;
  readonly isPresent: boolean;
}

interface Service extends Component {
  readonly what: string;
}

const fitting = (text: string): string => (text.length > 23 ? `${text.slice(0, 22)}…` : text);

/** The services that the agents and the edge connect to, from top to bottom. */
function servicesOf({ coordinator, relay, peers }: Known, top: number): readonly Service[] {
  const rows: readonly (readonly [string, string, string | undefined])[] = [
    ['Coordinator', 'certificates', coordinator.available ? coordinator.state : undefined],
    ['relay', 'messages', relay.available ? relay.state : undefined],
    ['peers', 'messages', peers.available ? `${peers.rows.length} known` : undefined],
  ];
  return rows.map(([name, what, description], index) => ({
    name,
    what,
    description: description ?? 'not available',
    isPresent: description !== undefined,
    x: COLUMNS.asked,
    y: top + index * ROW,
  }));
}

/** The topology diagram. An unavailable component is dashed and labelled. */
export function MeshPicture({ view }: { readonly view: Known }) {
  const shown = view.nodes.slice(0, AGENTS_MAX);
  const hiddenCount = view.nodes.length - shown.length;
  const lines = hiddenCount > 0 ? [...shown, `and ${hiddenCount} more`] : shown;

  const groupHeight = 34 + Math.max(1, lines.length) * AGENT_ROW;
  const height = Math.max(3 * ROW, groupHeight) + 12;
  const middle = height / 2;

  const services = servicesOf(view, middle - 1.5 * ROW + (ROW - BOX.height) / 2);
  const y = middle - BOX.height / 2;
  const clients = {
    name: 'clients',
    description: 'HTTP, WebSocket',
    x: COLUMNS.clients,
    y,
    isPresent: true,
  };
  const address = view.edgeUrl.replace(/^https?:\/\//, '');
  const edge = { name: 'edge', description: address, x: COLUMNS.edge, y, isPresent: true };
  const description = [clients, edge, ...services]
    .map((box) => `${box.name}: ${box.description}`)
    .join('; ');

  return (
    <div class="picture" tabIndex={0} role="region" aria-label="Topology">
      <svg
        class="topology"
        viewBox={`0 0 ${WIDTH} ${height}`}
        width={WIDTH}
        height={height}
        role="img"
        aria-label={`${description}; agents: ${view.nodes.join(', ')}`}
      >
        <Line x1={COLUMNS.clients + BOX.width} y1={middle} x2={COLUMNS.edge} y2={middle}>
          requests
        </Line>
        <Line x1={COLUMNS.edge + BOX.width} y1={middle} x2={COLUMNS.nodes} y2={middle}>
          proxied
        </Line>
        {services.map((box) => (
          <Line
            key={box.name}
            x1={COLUMNS.nodes + BOX.width}
            y1={middle + (box.y + BOX.height / 2 - middle) / 4}
            x2={box.x}
            y2={box.y + BOX.height / 2}
            isPresent={box.isPresent}
          >
            {box.what}
          </Line>
        ))}

        <g class="place">
          <rect
            x={COLUMNS.nodes}
            y={middle - groupHeight / 2}
            width={BOX.width}
            height={groupHeight}
            rx={9}
          />
          <text class="key" x={COLUMNS.nodes + INSIDE} y={middle - groupHeight / 2 + 20}>
            {view.nodes.length === 1 ? 'agent' : `${view.nodes.length} agents`}
          </text>
          {lines.map((name, index) => (
            <text
              key={name}
              x={COLUMNS.nodes + INSIDE}
              y={middle - groupHeight / 2 + 42 + index * AGENT_ROW}
            >
              {fitting(name)}
            </text>
          ))}
        </g>

        {[clients, edge, ...services].map((box) => (
          <Box key={box.name} {...box} />
        ))}
      </svg>
    </div>
  );
}

const Box = ({ name, description, x, y, isPresent }: Component) => (
  <g class={isPresent ? 'place' : 'place absent'}>
    <rect x={x} y={y} {...BOX} rx={9} />
    <text class="key" x={x + INSIDE} y={y + 20}>
      {name}
    </text>
    <text x={x + INSIDE} y={y + 36}>
      {fitting(description)}
    </text>
  </g>
);

interface LineProps {
  readonly x1: number;
  readonly y1: number;
  readonly x2: number;
  readonly y2: number;
  readonly isPresent?: boolean;
  readonly children: string;
}

/** A connection, labelled on the outside of its curve. */
function Line({ x1, y1, x2, y2, isPresent = true, children }: LineProps) {
  const bend = (x2 - x1) / 2;
  return (
    <g class={isPresent ? 'line' : 'line absent'}>
      <path d={`M${x1} ${y1}C${x1 + bend} ${y1} ${x1 + bend} ${y2} ${x2} ${y2}`} />
      <text x={x2 - 6} y={y2 > y1 ? y2 + 15 : y2 - 6} text-anchor="end">
        {children}
      </text>
    </g>
  );
}
