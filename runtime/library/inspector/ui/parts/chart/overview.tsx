import { statesOf, type ChartState } from '../../../../charts/chart.ts';
import type { Size } from '../../../../charts/geometry.ts';
import { nameOf } from '../../../../charts/layout/text.ts';

/** An overview lists nested states, until it has this many. */
const NAMES_MIN = 5;
/** The sizes of `.outline` in px. */
const SIZES = { character: 6.7, button: 16, row: 22, padding: 9, caption: 480 };
/** The greatest share of the height. More rows scroll. */
const SHARE_MAX = 0.2;

interface OverviewProps {
  readonly root: ChartState;
  readonly height: number;
  /** The ids of the states that the chart shows with their transitions. */
  readonly drawn: readonly string[];
  readonly active: readonly string[];
  readonly chosen: string | undefined;
  readonly onChoose: (id: string) => void;
}

function listed(states: readonly ChartState[]): readonly ChartState[] {
  if (states.length >= NAMES_MIN || states.every((state) => state.states.length === 0))
    return states;
  return listed(states.flatMap((state) => (state.states.length > 0 ? state.states : [state])));
}

export function overviewHeight(root: ChartState, room: Size): number {
  let rows = 1;
  let x = SIZES.caption;
  for (const { id } of listed(root.states)) {
    const width = nameOf(id).length * SIZES.character + SIZES.button;
    if ((x += width) > room.width) [rows, x] = [rows + 1, width];
  }
  const rowsMax = Math.max(1, Math.floor((room.height * SHARE_MAX) / SIZES.row));
  return Math.min(rows, rowsMax) * SIZES.row + SIZES.padding;
}

/** Scrolls the overview to a state. `scrollIntoView` would also scroll the page. */
const reveal = (button: HTMLElement | null): void =>
  void requestAnimationFrame(() =>
    button?.parentElement?.scrollTo(0, button.offsetTop - SIZES.row - 5),
  );

/** An index of a large machine. It has no arrows, because a selection of them would be taken for all. */
export function Overview({ root, height, drawn, active, chosen, onChoose }: OverviewProps) {
  const total = [...statesOf(root)].length - 1;
  return (
    <div
      class="outline"
      style={{ height: `${height}px` }}
      role="group"
      aria-label="Overview of the states"
    >
      <p>
        <b>
          {drawn.length} of {total} states are drawn.
        </b>{' '}
        {drawn.length < total
          ? 'Click a dashed state to see its transitions.'
          : 'Click a name to scroll to it.'}
      </p>
      {listed(root.states).map(({ id }) => (
        <button
          key={id}
          type="button"
          ref={active.includes(id) ? reveal : null}
          class={drawn.includes(id) ? 'drawn' : ''}
          aria-current={active.includes(id)}
          aria-pressed={id === chosen}
          onClick={() => onChoose(id)}
        >
          {nameOf(id)}
        </button>
      ))}
    </div>
  );
}
