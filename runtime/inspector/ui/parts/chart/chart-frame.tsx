import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { ComponentChildren, RefObject } from 'preact';
import { isLarge } from '../../../../charts/outline.ts';
import { frameOf } from '../../chart-index.ts';
import { zoom, type DrawnChart } from '../../store.ts';
import { IconButton } from '../icon.tsx';
import { drawnAt, zoomBy } from '../keys.tsx';
import { ChartPicture, type ChartLight } from './chart-picture.tsx';
import { Exports } from './exports.tsx';
import { OutlineCard, OutlinePicture, useOutline, type Pointed } from './outline-picture.tsx';

/** Text is hard to read below this scale, so a larger chart is drawn at `SCROLLED` and scrolls. */
const FITTING_MIN = 0.8;
/** A collapsed outline has only titles, which stay readable at a smaller scale. */
const OUTLINE_FITTING_MIN = 0.6;
const SCROLLED = 0.95;
const LARGEST = 1.3;
/** The padding of `.sheet`, which leaves room for the buttons below the chart. */
const MARGIN = { x: 32, y: 72 };

interface FrameProps {
  readonly drawn: DrawnChart;
  readonly light: ChartLight;
  /** An overlay for the top corner of the chart. */
  readonly children?: ComponentChildren;
  readonly isPast?: boolean;
}

/** A statechart with pan and zoom. By default, it fits the frame if it stays readable. */
export const ChartFrame = (props: FrameProps) => <Frame key={props.drawn.chart.name} {...props} />;

function Frame({ drawn: full, light, children, isPast = false }: FrameProps) {
  const [isDetailed, setDetailed] = useState(false);
  const [pointed, setPointed] = useState<Pointed>();
  // Coverage is painted on each transition, so it needs the full chart.
  const hasOutline = useMemo(() => isLarge(full.chart, full.layout), [full]) && !light.coverage;
  const { outline, toggled, toggle, collapse } = useOutline(full.chart, hasOutline && !isDetailed);
  const drawn = outline ? { chart: full.chart, layout: outline } : full;
  const active = light.active.filter((id) => Object.hasOwn(drawn.layout.boxes, id));
  const show = (details: boolean) => (): void => {
    zoom.value = null;
    collapse();
    setDetailed(details);
  };
  const box = useRef<HTMLDivElement>(null);
  const [room, setRoom] = useState({ width: 0, height: 0 });
  const { width, height } = drawn.layout;
  useLayoutEffect(() => {
    const { current } = box;
    if (!current) return undefined;
    const measure = (): void =>
      setRoom({ width: current.clientWidth - MARGIN.x, height: current.clientHeight - MARGIN.y });
    measure();
    const observer = new ResizeObserver(measure);
    observer.observe(current);
    return () => observer.disconnect();
  }, []);
  const fitting = Math.min(room.width / width, room.height / height, LARGEST);
  const isReadable =
    fitting >=
    (outline && Object.keys(outline.frames).length === 0 ? OUTLINE_FITTING_MIN : FITTING_MIN);
  const scale = zoom.value ?? (isReadable ? fitting : SCROLLED);
  drawnAt.scale = scale;
  useFollowing(box, drawn, active, room.width > 0 ? scale : 0);
  useFollowing(box, drawn, outline ? toggled : [], room.width > 0 ? scale : 0, true);
  usePanAndZoom(box);
  return (
    <div class={isPast ? 'frame past' : 'frame'}>
      <div class="canvas" ref={box} tabIndex={0} role="region" aria-label="Scrollable statechart">
        <div class="sheet">
          {room.width > 0 && !outline && <ChartPicture drawn={drawn} scale={scale} {...light} />}
          {room.width > 0 && outline && (
            <OutlinePicture
              name={full.chart.name}
              outline={outline}
              scale={scale}
              light={light}
              pointed={pointed}
              onPoint={setPointed}
              onToggle={toggle}
            />
          )}
        </div>
      </div>
      {outline && pointed && <OutlineCard outline={outline} pointed={pointed} />}
      <div class="over">
        {drawn.layout.isList && (
          <p>The layout is still being computed. The arrows will appear shortly.</p>
        )}
        {children}
      </div>
      <Minimap drawn={drawn} box={box} scale={scale} active={active} />
      <div class="zoom" role="group" aria-label="Zoom">
        {hasOutline && (
          <div class="tabs" role="group" aria-label="Level of detail">
            <button
              type="button"
              aria-pressed={outline !== undefined}
              title="Top-level states only"
              onClick={show(false)}
            >
              Outline
            </button>
            <button
              type="button"
              aria-pressed={outline === undefined}
              title="All states, actions and transitions"
              onClick={show(true)}
            >
              Full chart
            </button>
          </div>
        )}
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
        <IconButton
          icon="fit"

          name="Fit to view"

          onClick={() => (zoom.value = fitting)}
        />
        <Exports drawn={drawn} box={box} />
      </div>
    </div>
  );
}

type Box = { readonly current: HTMLDivElement | null };

/** Scrolls the active states into view when they or the scale change. */
function useFollowing(
  box: Box,
  { layout }: DrawnChart,
  active: readonly string[],
  scale: number,
  alwaysCenters = false,
): void {
  useEffect(() => {
    const { current } = box;
    const frame = frameOf(active, layout.boxes);
    if (!current || !frame || scale === 0) return;
    const [x, y] = [(frame.x + frame.width / 2) * scale, (frame.y + frame.height / 2) * scale];
    const reachX = current.clientWidth / 2 - Math.min(60, (frame.width * scale) / 2);
    const reachY = current.clientHeight / 2 - Math.min(40, (frame.height * scale) / 2);
    const left = x - current.clientWidth / 2;
    const top = y - current.clientHeight / 2;
    const isInSight =
      Math.abs(current.scrollLeft - left) < reachX && Math.abs(current.scrollTop - top) < reachY;
    if (alwaysCenters || !isInSight) current.scrollTo({ left, top });
  }, [active.join(' '), scale, layout]);
}

/** Pans on drag, and zooms on Ctrl+wheel. */
function usePanAndZoom(box: Box): void {
  useEffect(() => {
    const { current } = box;
    if (!current) return undefined;
    const turn = (event: WheelEvent): void => {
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
      // Capturing the pointer would swallow the click that expands a state.
      if (event.target instanceof Element && event.target.closest('[role=button]')) return;
      current.setPointerCapture(event.pointerId);
      current.classList.add('grabbed');
      current.addEventListener('pointermove', move);
    };
    const listeners = [
      ['wheel', turn],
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

const WIDTH_MAX = 150;
const HEIGHT_MAX = 120;

interface MinimapProps {
  readonly drawn: DrawnChart;
  readonly box: RefObject<HTMLDivElement | null>;
  readonly scale: number;
  readonly active: readonly string[];
}

interface Sight {
  readonly x: number;
  readonly y: number;
  readonly width: number;
  readonly height: number;
}

/** A minimap with the visible area. It is hidden if the whole chart is visible. */
function Minimap({ drawn, box, scale, active }: MinimapProps) {
  const { width, height, boxes } = drawn.layout;
  const sight = useSight(box, scale);
  const small = Math.min(WIDTH_MAX / width, HEIGHT_MAX / height);
  if (!sight || (sight.width >= width && sight.height >= height)) return null;
  const lit = new Set(active);
  const jump = (event: MouseEvent): void => {
    const { left, top } = (event.currentTarget as SVGElement).getBoundingClientRect();
    box.current?.scrollTo({
      left: ((event.clientX - left) / small - sight.width / 2) * scale,
      top: ((event.clientY - top) / small - sight.height / 2) * scale,
    });
  };
  return (
    <svg
      class="minimap"
      viewBox={`0 0 ${width} ${height}`}
      width={width * small}
      height={height * small}
      aria-hidden="true"
      onClick={jump}
    >
      {Object.entries(boxes)
        .filter(([id]) => !id.endsWith('|initial'))
        .map(([id, place]) => (
          <rect key={id} class={lit.has(id) ? 'lit' : ''} {...place} rx={8} />
        ))}
      <rect class="sight" {...sight} rx={10} />
    </svg>
  );
}

/** Returns the visible area in chart coordinates. */
function useSight(box: RefObject<HTMLDivElement | null>, scale: number): Sight | undefined {
  const [sight, setSight] = useState<Sight>();
  useEffect(() => {
    const { current } = box;
    if (!current) return undefined;
    const measure = (): void =>
      setSight({
        x: current.scrollLeft / scale,
        y: current.scrollTop / scale,
        width: current.clientWidth / scale,
        height: current.clientHeight / scale,
      });
    measure();
    current.addEventListener('scroll', measure, { passive: true });
    const observer = new ResizeObserver(measure);
    observer.observe(current);
    return () => {
      current.removeEventListener('scroll', measure);
      observer.disconnect();
    };
  }, [scale]);
  return sight;
}
