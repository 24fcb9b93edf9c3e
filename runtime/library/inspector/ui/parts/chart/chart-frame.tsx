import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { ComponentChildren } from 'preact';
import { rowsOf, statesOf, type Chart, type ChartState } from '../../../../charts/chart.ts';
import { READABLE, scaleIn, type Layout, type Size } from '../../../../charts/geometry.ts';
import { excerptOf } from '../../../../charts/layout/excerpt.ts';
import { focusOf } from '../../../../charts/layout/focus.ts';
import { layoutIn, pictureOf } from '../../../../charts/layout/layout.ts';
import { boundsOf } from '../../../../charts/layout/place.ts';
import { lineagesOf } from '../../../../charts/layout/plan.ts';
import { labelOf } from '../../../../charts/layout/text.ts';
import { zoom, type DrawnChart } from '../../store.ts';
import { IconButton } from '../icon.tsx';
import { drawnAt, zoomBy } from '../keys.tsx';
import { isMaximised } from '../panes.tsx';
import { ChartPicture, type ChartLight } from './chart-picture.tsx';
import { Exports } from './exports.tsx';
import { Overview, overviewHeight } from './overview.tsx';

const LARGEST = 1.6;
/** The padding of `.sheet`. */
const MARGIN = 13;
/** A layout can take half a second, so it waits until a resize pauses. */
const RESIZE_MS = 80;
/** The excerpts of a large chart that are kept for reuse. */
const EXCERPTS_MAX = 30;

interface FrameProps {
  readonly drawn: DrawnChart;
  readonly light: ChartLight;
  /** An overlay for the top corner of the chart. */
  readonly children?: ComponentChildren;
  readonly isPast?: boolean;
}

/** A statechart with pan and zoom. By default, it fits the frame if it stays readable. */
export const ChartFrame = (props: FrameProps) => <Frame key={props.drawn.chart.name} {...props} />;

/** Puts a coverage mark before each label, so that the layout leaves room for it. */
const marked = (state: ChartState, coverage: ReadonlyMap<string, number>): ChartState => ({
  ...state,
  states: state.states.map((one) => marked(one, coverage)),
  transitions: state.transitions.map((one) => {
    const count = coverage.get(one.id) ?? 0;
    return { ...one, label: `${count > 0 ? `✓${count}` : '✗'} ${one.label}` };
  }),
});

/** Returns the states that are active after a transition to `id`, outside of other regions. */
function entered({ root }: Chart, id: string): string[] {
  const below = ({ id, type, initial, states }: ChartState): string[] => [
    id,
    ...states.filter((one) => type === 'parallel' || one.id === initial).flatMap(below),
  ];
  const lineage = lineagesOf(root).get(id) ?? [root];
  return [...lineage.slice(0, -1).map((one) => one.id), ...lineage.slice(-1).flatMap(below)];
}

const hasActions = (state: ChartState): boolean =>
  rowsOf(state).length > 0 || state.transitions.some(({ actions }) => actions.length > 0);

function useSize(element: Box): Size | undefined {
  const [size, setSize] = useState<Size>();
  useLayoutEffect(() => {
    const { current } = element;
    if (!current) return undefined;
    const measure = (): void => {
      const next = { width: current.clientWidth - MARGIN, height: current.clientHeight - MARGIN };
      setSize((last) => (last?.width === next.width && last.height === next.height ? last : next));
    };
    measure();

    let timer: ReturnType<typeof setTimeout> | undefined;
    const observer = new ResizeObserver(() => {
      clearTimeout(timer);
      timer = setTimeout(measure, RESIZE_MS);
    });
    observer.observe(current);
    return () => {
      clearTimeout(timer);
      observer.disconnect();
    };
  }, []);
  return size && size.width > 0 && size.height > 0 ? size : undefined;
}

const drawnIn = ({ states }: Layout): string[] =>
  states.flatMap(({ state, isNeighbour }) => (isNeighbour || state.id === '' ? [] : [state.id]));

/** Chooses between the full chart and the focus view, and divides the room between it and the overview. */
function useView(
  chart: Chart,
  room: Size | undefined,
  centre: string[],
  isChosen: boolean,
  wantsFocus?: boolean,
) {
  // Only the first active states count, so that the view does not flip while someone is watching.
  const [opening] = useState(centre);
  const whole = useMemo(() => room && layoutIn(chart, room, opening), [chart, room]);
  const excerpts = useMemo(() => new Set<Layout>(), [whole]);

  return useMemo(() => {
    if (!room || !whole) return undefined;
    const hidesActive = (): boolean => {
      const { width, height } = boundsOf(focusBoxesOf(whole.layout(), opening).all);
      return wantsFocus === undefined && scaleIn(room, { width, height }) < READABLE;
    };
    const isLarge = whole.isLarge || hidesActive();
    if (!isLarge && !wantsFocus) return { room, layout: whole.layout() };

    const overview = overviewHeight(chart.root, room);
    const rest = { ...room, height: room.height - overview };
    if (wantsFocus === false) return { room: rest, overview, layout: whole.layout() };
    if (!isLarge) return { room: rest, overview, layout: focusOf(chart, centre, rest) };

    // The picture stands still for as long as it contains the active states.
    const showsCentre = (layout: Layout): boolean =>
      centre.every((id) => id === '' || drawnIn(layout).includes(id));
    const layout =
      (!isChosen && [...excerpts].findLast(showsCentre)) || excerptOf(chart, centre, rest);
    excerpts.delete(layout);
    if (excerpts.size >= EXCERPTS_MAX) excerpts.clear();
    excerpts.add(layout);
    return { room: rest, overview, layout };
  }, [whole, centre.join('\n'), isChosen, wantsFocus]);
}

function Frame({ drawn, light, children, isPast = false }: FrameProps) {
  const { active, coverage } = light;
  const chart = useMemo(
    () => (coverage ? { ...drawn.chart, root: marked(drawn.chart.root, coverage) } : drawn.chart),
    [drawn.chart, coverage && [...coverage].join()],
  );
  const [wantsFocus, setWantsFocus] = useState<boolean>();
  /** Shows the layout of an exported picture, whatever its size. */
  const [wantsAll, setWantsAll] = useState(false);
  /** A state that was clicked. The focus returns to the active states when they change. */
  const [chosen, setChosen] = useState<string>();
  useEffect(() => setChosen(undefined), [active.join('\n')]);
  const [stage, box] = [useRef<HTMLDivElement>(null), useRef<HTMLDivElement>(null)];
  const followsActive = chosen === undefined ? active.length > 0 : active.includes(chosen);
  const centre = followsActive ? [...active] : entered(chart, chosen ?? '');
  // Coverage is about every transition, so it opens on the full chart.
  const fitted = useView(
    chart,
    useSize(stage),
    centre,
    chosen !== undefined,
    wantsFocus ?? (coverage && false),
  );
  const complete = useMemo(() => (wantsAll ? pictureOf(chart) : undefined), [chart, wantsAll]);
  const view = fitted && complete ? { ...fitted, layout: complete } : fitted;
  const hidesActions = view?.layout.isBrief && statesOf(chart.root).some(hasActions);
  const show = (focus: boolean | undefined, id?: string, all = false): void => {
    zoom.value = null;
    setWantsAll(all);
    setWantsFocus(focus);
    setChosen(id);
  };
  const fitting = view ? Math.min(scaleIn(view.room, view.layout), LARGEST) : 1;
  const scale = zoom.value ?? Math.max(fitting, READABLE);
  const isFocused = view?.layout.isFocus === true;
  drawnAt.scale = scale;
  useFollowing(box, view?.layout, centre, scale);
  usePanAndZoom(box);
  return (
    <div class={isPast ? 'frame past' : 'frame'}>
      <div class="stage" ref={stage}>
        {view?.overview && (
          <Overview
            root={chart.root}
            height={view.overview}
            drawn={drawnIn(view.layout)}
            active={active}
            chosen={chosen}
            onChoose={setChosen}
          />
        )}
        <div class="canvas" ref={box} tabIndex={0} role="region" aria-label="Scrollable statechart">
          <div class="sheet">
            {view && (
              <ChartPicture
                name={chart.name}
                layout={view.layout}
                scale={scale}
                light={light}
                onChoose={(id) => show(true, id)}
              />
            )}
          </div>
        </div>
      </div>
      <div class="over">{children}</div>
      <div class="zoom" role="group" aria-label="Zoom">
        {(hidesActions || wantsAll) && (
          <button
            type="button"
            class="omitted"
            title="The chart fits only without its actions, invocations and tags"
            onClick={() => show(wantsAll ? undefined : false, undefined, !wantsAll)}
          >
            {wantsAll ? 'Hide actions' : 'Show actions'}
          </button>
        )}
        <div class="tabs" role="group" aria-label="Level of detail">
          <button
            type="button"
            aria-pressed={isFocused}
            title="The active states and their neighbours"
            onClick={() => show(true)}
          >
            Focus
          </button>
          <button type="button" aria-pressed={!isFocused} onClick={() => show(false)}>
            Full chart
          </button>
        </div>
        <IconButton icon="minus" name="Zoom out" onClick={() => zoomBy(0.8)} />
        <button
          type="button"
          title="Reset zoom (0)"
          onClick={() => (zoom.value = null)}
          aria-label={`${Math.round(scale * 100)} %, reset zoom`}
        >
          {Math.round(scale * 100)} %
        </button>
        <IconButton icon="plus" name="Zoom in" onClick={() => zoomBy(1.25)} />
        <IconButton icon="fit" name="Fit to view" onClick={() => (zoom.value = fitting)} />
        <IconButton
          icon={isMaximised.value ? 'cross' : 'expand'}
          name={isMaximised.value ? 'Show the other panes (f)' : 'Fill the window (f)'}
          onClick={() => (isMaximised.value = !isMaximised.value)}
        />
        <Exports drawn={drawn} box={box} />
      </div>
    </div>
  );
}

type Box = { readonly current: HTMLDivElement | null };

/** The boxes of the innermost of the states `ids`, and of everything that names one of their transitions. */
function focusBoxesOf({ states, edges }: Layout, ids: readonly string[]) {
  const isShown = (id: string): boolean => id === '' || ids.includes(id);
  const shown = states.filter(({ state, isNeighbour }) => !isNeighbour && isShown(state.id));
  const leaves = shown.filter(({ state }) => !state.states.some(({ id }) => isShown(id)));
  const lines = shown.flatMap((box) =>
    box.lines
      .filter(({ transition }) => transition !== undefined)
      .map((line) => ({ ...labelOf([line]), x: box.x + line.x, y: box.y + line.y - 12 })),
  );
  const labels = edges.filter(({ transitions }) =>
    transitions.some(({ source }) => isShown(source)),
  );
  return { leaves, all: [...leaves, ...lines, ...labels.map(({ label }) => label)] };
}

/** Scrolls the active states into view when they or the scale change. */
function useFollowing(box: Box, layout: Layout | undefined, ids: string[], scale: number): void {
  useEffect(() => {
    const { current } = box;
    if (!current || !layout) return;
    const { all, leaves } = focusBoxesOf(layout, ids);
    if (leaves.length === 0) return;
    // Scroll no further than necessary: first for their transitions, and then for the states themselves.
    let { scrollLeft: left, scrollTop: top } = current;
    for (const { x, y, width, height } of [all, leaves].map(boundsOf)) {
      left = Math.min(
        x * scale,
        Math.max(left, (x + width) * scale + MARGIN - current.clientWidth),
      );
      top = Math.min(
        y * scale,
        Math.max(top, (y + height) * scale + MARGIN - current.clientHeight),
      );
    }
    current.scrollTo({ left, top });
  }, [ids.join('\n'), scale, layout]);
}

/** Pans on drag, and zooms on Ctrl+wheel. */
function usePanAndZoom(box: Box): void {
  useEffect(() => {
    const { current } = box;
    if (!current) return undefined;
    const onWheel = (event: WheelEvent): void => {
      if (!event.ctrlKey) return;
      event.preventDefault();
      zoomBy(event.deltaY > 0 ? 0.9 : 1.1);
    };
    const move = (event: PointerEvent): void => {
      current.scrollLeft -= event.movementX;
      current.scrollTop -= event.movementY;
    };
    const drop = (): void => {
      current.classList.remove('grabbed');
      current.removeEventListener('pointermove', move);
    };
    const grab = (event: PointerEvent): void => {
      const isOnBar = event.offsetX > current.clientWidth || event.offsetY > current.clientHeight;
      if (event.button !== 0 || event.pointerType !== 'mouse' || isOnBar) return;
      // Capturing the pointer would swallow the click on a state's name.
      if (event.target instanceof Element && event.target.closest('[role=button]')) return;
      current.setPointerCapture(event.pointerId);
      current.classList.add('grabbed');
      current.addEventListener('pointermove', move);
    };
    const listeners = [
      ['wheel', onWheel],
      ['pointerdown', grab],
      ['pointerup', drop],
      ['pointercancel', drop],
    ] as const;
    for (const [name, listener] of listeners)
      current.addEventListener(name, listener as EventListener, { passive: false });
    return () => {
      for (const [name, listener] of listeners)
        current.removeEventListener(name, listener as EventListener);
    };
  }, []);
}
