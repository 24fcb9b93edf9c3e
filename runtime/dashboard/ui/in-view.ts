import type { RefObject } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';

/** This many rows are always rendered. Most lists are shorter. */
const ROWS_DRAWN = 20;

/**
 * Each listener gets its element's height when the element leaves the viewport, and null when it
 * enters.
 */
const listeners = new WeakMap<Element, (height: number | null) => void>();

const observer = new IntersectionObserver(
  (entries) => {
    for (const { target, isIntersecting, boundingClientRect } of entries)
      listeners.get(target)?.(isIntersecting ? null : boundingClientRect.height);
  },
  { rootMargin: '300px' },
);

/**
 * Virtualizes a row of a long list. `height` is null if the row should be rendered, and otherwise
 * the space to reserve.
 */
export function useInView<Row extends Element>(
  index: number,
  usualHeight: number,
): { readonly ref: RefObject<Row | null>; readonly height: number | null } {
  const ref = useRef<Row>(null);
  const [height, setHeight] = useState<number | null>(usualHeight);
  useEffect(() => {
    const row = ref.current;
    if (row === null) return undefined;
    listeners.set(row, setHeight);
    observer.observe(row);
    return () => observer.unobserve(row);
  }, []);
  return { ref, height: index < ROWS_DRAWN ? null : height };
}
