/** The sizes of the panes on the Actors page. The browser remembers them. */
import { effect, signal } from '@preact/signals';

/** Whether the statechart fills the window. */
export const isMaximised = signal(false);
effect(() => void document.body.classList.toggle('maximised', isMaximised.value));

/** A pane starts with `share` of the window. `sign` is 1 if the pane grows as its divider moves right or down. */
const PANES = {
  side: { label: 'Width of the sidebar', axis: 'x', sign: 1, share: 0.24, least: 220 },
  tree: { label: 'Height of the actor tree', axis: 'y', sign: 1, share: 0.42, least: 90 },
  log: { label: 'Height of the event log', axis: 'y', sign: -1, share: 0.21, least: 46 },
  sequence: {
    label: 'Height of the diagram',
    axis: 'y',
    sign: -1,
    share: 0.45,
    least: 46,
  },
} as const;
type Pane = keyof typeof PANES;

const KEY_STEPS: Readonly<Record<string, number>> = {
  ArrowLeft: -20,
  ArrowUp: -20,
  ArrowRight: 20,
  ArrowDown: 20,
};
/** The room that a pane leaves for the others. */
const REST_MIN = 240;

const sizes = signal<Partial<Record<Pane, number>>>({});
const roomOf = (pane: Pane): number => (PANES[pane].axis === 'x' ? innerWidth : innerHeight);
const mostOf = (pane: Pane): number => roomOf(pane) - REST_MIN;
const initialOf = (pane: Pane): number => PANES[pane].share * roomOf(pane);

function apply(pane: Pane, wanted: number): void {
  const size = Math.round(Math.max(PANES[pane].least, Math.min(wanted, mostOf(pane))));
  sizes.value = { ...sizes.peek(), [pane]: size };
  document.body.style.setProperty(`--${pane}`, `${size}px`);
}

function fit(): void {
  for (const pane of Object.keys(PANES) as Pane[])
    apply(pane, Number(localStorage.getItem(`mesh-pane-${pane}`)) || initialOf(pane));
}
fit();
addEventListener('resize', fit);

/** Resizes a pane by dragging or with the arrow keys. A double click resets it. */
export function Divider({ pane }: { readonly pane: Pane }) {
  const { label, axis, sign, least } = PANES[pane];
  const size = sizes.value[pane] ?? least;
  const resize = (wanted: number): void => {
    apply(pane, wanted);
    localStorage.setItem(`mesh-pane-${pane}`, String(sizes.peek()[pane]));
  };
  return (
    <div
      class={`divider of-${pane}`}
      role="separator"
      tabIndex={0}
      aria-label={label}
      aria-orientation={axis === 'x' ? 'vertical' : 'horizontal'}
      aria-valuenow={size}
      aria-valuemin={least}
      aria-valuemax={mostOf(pane)}
      onDblClick={() => resize(initialOf(pane))}
      onPointerDown={({ currentTarget, pointerId }) => currentTarget.setPointerCapture(pointerId)}
      onPointerMove={(event) => {
        if (!event.currentTarget.hasPointerCapture(event.pointerId)) return;
        const position = event.currentTarget.getBoundingClientRect()[axis] + 4;
        resize((sizes.peek()[pane] ?? size) + sign * (event[axis] - position));
      }}
      onKeyDown={(event) => {
        const step = KEY_STEPS[event.key];
        if (step === undefined) return;
        event.stopPropagation();
        resize(size + sign * step);
      }}
    />
  );
}
