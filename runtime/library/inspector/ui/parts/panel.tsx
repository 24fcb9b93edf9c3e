import type { ComponentChildren, RefObject } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';

interface EmptyProps {
  readonly title: string;
  readonly children?: ComponentChildren;
  /** A command that creates the missing content. */
  readonly command?: string;
}

/** An empty state, with an explanation and an optional command. */
export const Empty = ({ title, children, command }: EmptyProps) => (
  <div class="empty">
    <strong>{title}</strong>
    {children !== undefined && <p>{children}</p>}
    {command !== undefined && <code class="command">{command}</code>}
  </div>
);

/** Renders text, with anything in backticks as code. */
export const Hint = ({ text }: { readonly text: string }) => (
  <>
    {text
      .split(/`([^`]+)`/)
      .map((part, index) => (index % 2 === 0 ? part : <code key={index}>{part}</code>))}
  </>
);

interface FigureProps {
  readonly name: string;
  readonly value: string;
  readonly title?: string;
  readonly isHot?: boolean;
}

/** A labelled value in a definition list. */
export const Figure = ({ name, value, title, isHot = false }: FigureProps) => (
  <div title={title}>
    <dt>{name}</dt>
    <dd class={isHot ? 'hot' : ''}>{value}</dd>
  </div>
);

interface DialogProps {
  readonly name: string;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

/** A modal dialog. The browser traps the focus, and Escape closes it. */
export function Dialog({ name, onClose, children }: DialogProps) {
  const box = useRef<HTMLDialogElement>(null);
  useEffect(() => {
    box.current?.showModal();
  }, []);
  return (
    <dialog
      ref={box}
      aria-label={name}
      onClose={onClose}
      onClick={(event) => {
        if (event.target === box.current) box.current?.close();
      }}
    >
      <div class="dialog">
        <h2>{name}</h2>
        {children}
      </div>
    </dialog>
  );
}

interface PanelProps {
  readonly name: string;
  readonly class?: string;
  /** Content shown beside the heading. */
  readonly aside?: ComponentChildren;
  readonly children: ComponentChildren;
}

/** A box with a heading. */
export const Panel = ({ name, class: more = '', aside, children }: PanelProps) => (
  <section class={`panel ${more}`} aria-label={name}>
    <div class="bar">
      <h2>{name}</h2>
      {aside}
    </div>
    {children}
  </section>
);

/** A table with a header row. A `#` before a column name aligns the column as numbers. */
export const Table = (props: {
  columns: string[];
  class?: string;
  children: ComponentChildren;
}) => (
  <table class={props.class}>
    <thead>
      <tr>
        {props.columns.map((name) => (
          <th key={name} scope="col" class={name.startsWith('#') ? 'count' : undefined}>
            {name.replace('#', '')}
          </th>
        ))}
      </tr>
    </thead>
    <tbody>{props.children}</tbody>
  </table>
);

/** Returns the visible range of a virtualized list. Only those rows are rendered. */
export function useWindow(
  count: number,
  rowHeight: number,
): {
  readonly box: RefObject<HTMLDivElement | null>;
  readonly first: number;
  readonly last: number;
  readonly height: number;
  readonly onScroll: () => void;
} {
  const box = useRef<HTMLDivElement>(null);
  const [viewport, setViewport] = useState({ top: 0, height: 600 });
  const measure = (): void => {
    const { current } = box;
    if (current) setViewport({ top: current.scrollTop, height: current.clientHeight });
  };
  useEffect(() => {
    measure();
    const observer = new ResizeObserver(measure);
    if (box.current) observer.observe(box.current);
    return () => observer.disconnect();
  }, []);
  const first = Math.max(0, Math.floor(viewport.top / rowHeight) - 8);
  const last = Math.min(count, Math.ceil((viewport.top + viewport.height) / rowHeight) + 8);
  return { box, first, last, height: viewport.height, onScroll: measure };
}
