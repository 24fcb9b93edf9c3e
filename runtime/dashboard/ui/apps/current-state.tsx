import { actors, linkTo, log, now } from '../../../library/inspector/ui/store.ts';
import { eventName } from '../../../library/inspector/ui/names.ts';
import { RECENT_MS, outerState, presentStates, type Move } from '../present-states.ts';
import { appOfSlot } from '../app-names.ts';
import type { ActorRow } from '../../../library/inspector/ui/wire.types.ts';
import { Icon } from '../../../library/inspector/ui/parts/icon.tsx';

const BOX = { height: 32, top: 6, gap: 96, letter: 7.3 } as const;
const LABEL_MAX = 15;

/** Returns the actors that manage the app, one per instance slot. */
const slotActorsOf = (app: string): readonly ActorRow[] =>
  [...actors.value.values()].filter(({ path }) => appOfSlot(path) === app);

const isSteady = ({ state }: ActorRow): boolean => state === 'ready.steady';

/** A small chart of the recent states of the app's actor. It links to the full statechart. */
export function CurrentState({ app }: { readonly app: string }) {
  const all = slotActorsOf(app);
  const shown = all.find((one) => !isSteady(one)) ?? all[0];
  if (shown === undefined) return null;
  const agent = shown.path.split('/')[2] ?? '';
  const rows = log.value.filter(
    ({ path, atMs }) => path === shown.path && atMs > now.value - RECENT_MS,
  );
  const { states, moves } = presentStates(rows, shown.state);
  const href = linkTo('actors', shown.path);
  const state = outerState(shown.state);
  return (
    <section class="panel" aria-label="Current state">
      <div class="bar">
        <h2>Current state</h2>
        <span class="soft">
          {state} on {agent}
        </span>
        <a class="push" href={href}>
          Actors <Icon name="forward" />
        </a>
      </div>
      <a class="picture small" href={href}>
        <span class="sr">
          Statechart of {app} on {agent}: {states.join(', ')}. The current state is {state}.
        </span>
        <Chart states={states} moves={moves} present={state} />
      </a>
    </section>
  );
}

interface ChartProps {
  readonly states: readonly string[];
  readonly moves: readonly Move[];
  readonly present: string;
}

function Chart({ states, moves, present }: ChartProps) {
  const boxes = new Map<string, { readonly x: number; readonly width: number }>();
  let x = 2;
  for (const state of states) {
    const width = Math.round(20 + state.length * BOX.letter);
    boxes.set(state, { x, width });
    x += width + BOX.gap;
  }
  const width = x - BOX.gap + 2;

  const isNext = ({ from, to }: Move): boolean => states.indexOf(to) === states.indexOf(from) + 1;
  const detours = moves.filter((move) => !isNext(move));
  const middle = BOX.top + BOX.height / 2;
  const bottom = BOX.top + BOX.height;

  const label = (text: string, at: number, y: number) => {
    // The effect's name is omitted because the source state already identifies it.
    const name = eventName(text).replace(/\(.*/s, '');
    const shown = name.length > LABEL_MAX ? `${name.slice(0, LABEL_MAX - 1)}…` : name;
    return (
      <text x={at} y={y} text-anchor="middle">
        {shown}
      </text>
    );
  };

  return (
    <svg
      class="chart inhabited"
      viewBox={`0 0 ${width} ${bottom + 8 + detours.length * 22}`}
      style={{ maxWidth: `${Math.min(540, width * 1.15)}px` }}
      aria-hidden="true"
    >
      <defs>
        {['tip', 'tip-near'].map((id) => (
          <marker
            key={id}
            id={id}
            viewBox="0 0 8 8"
            refX="7"
            refY="4"
            markerWidth="7"
            markerHeight="7"
            orient="auto"
          >
            <path d="M0 0L8 4L0 8Z" />
          </marker>
        ))}
      </defs>

      {moves.map((move) => {
        const from = boxes.get(move.from);
        const to = boxes.get(move.to);
        if (!from || !to) return null;

        const kind = move.to === present ? 'edge near' : 'edge';
        const key = `${move.from} ${move.to}`;
        if (isNext(move)) {
          const start = from.x + from.width;
          return (
            <g key={key} class={kind}>
              <path class="line" d={`M${start} ${middle}H${to.x - 2}`} />
              <g class="label">{label(move.event, (start + to.x) / 2, middle - 6)}</g>
            </g>
          );
        }

        const y = bottom + 16 + detours.indexOf(move) * 22;
        const start = from.x + from.width * 0.6;
        const end = to.x + to.width * 0.4;
        return (
          <g key={key} class={kind}>
            <path class="line" d={`M${start} ${bottom}V${y}H${end}V${bottom + 2}`} />
            <g class="label">{label(move.event, (start + end) / 2, y - 4)}</g>
          </g>
        );
      })}

      {states.map((state) => {
        const box = boxes.get(state);
        return (
          <g key={state} class={state === present ? 'state lit' : 'state'}>
            <rect x={box?.x} y={BOX.top} width={box?.width} height={BOX.height} rx="6" />
            <text class="key" x={(box?.x ?? 0) + 10} y={middle + 4}>
              {state}
            </text>
          </g>
        );
      })}
    </svg>
  );
}
