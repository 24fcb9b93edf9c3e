import { useEffect } from 'preact/hooks';
import {
  actors,
  appsUrl,
  filterTest,
  go,
  hasCluster,
  hasInternals,
  hasMesh,
  hiddenRestarts,
  isPaused,
  route,
  rows,
  select,
  selectedPath,
  shownActors,
  showsInternals,
  toggle,
  treeActors,
} from '../store.ts';
import { counted, nameOf, shortState } from '../names.ts';
import { isEndedGroup, type TreeRow } from '../tree-rows.ts';
import type { ActorRow } from '../wire.types.ts';
import { Icon } from './icon.tsx';
import { Empty, useWindow } from './panel.tsx';
import { Sign, shownStatus } from './status.tsx';

const ROW_HEIGHT = 28;
const INDENT = 11;

/** Omits the state `active` for actors that are not state machines. */
const stateOf = ({ machine, state, status }: ActorRow): string =>
  machine === null && state === 'active' ? '' : shortState(state || status);

function Line({ line, index }: { readonly line: TreeRow; readonly index: number }) {
  const { row, depth, isOpen, isLeaf } = line;
  const isSelected = row.path === selectedPath.value;
  const isGroup = isEndedGroup(row.path);
  const restarts = row.restarts + (hiddenRestarts.value.get(row.path) ?? 0);
  const isPinned = route.value.pins.includes(row.path);
  return (
    <div
      id={`actor:${row.path}`}
      class={`row ${row.kind} ${row.endedFrom ? 'ended' : ''} ${isSelected ? 'selected' : ''} ${stateOf(row) === '' ? 'plain' : ''}`}
      role="treeitem"
      aria-level={depth + 1}
      aria-posinset={line.position}
      aria-setsize={line.siblings}
      aria-selected={isSelected}
      aria-expanded={isLeaf ? undefined : isOpen}
      style={{ top: `${index * ROW_HEIGHT}px` }}
      title={isGroup ? undefined : (row.endedFrom ?? row.path)}
      onClick={() => (isGroup ? toggle : select)(row.path)}
      onDblClick={() => isGroup || toggle(row.path)}
    >
      <span class="name" style={{ paddingLeft: `${depth * INDENT}px` }}>
        <span
          class="twist"
          onClick={(event) => {
            event.stopPropagation();
            if (!isLeaf) toggle(row.path);
          }}
        >
          {isLeaf ? '' : isOpen ? '▾' : '▸'}
        </span>
        {!isGroup && <Sign status={shownStatus(row)} />}
        <span class="id">{nameOf(row)}</span>
        {restarts > 0 && !row.endedFrom && (
          <b class="hot" title={counted(restarts, 'restart')}>
            ↻{restarts}
          </b>
        )}
        {isPinned && <Icon name="pin" />}
      </span>
      <span class={isGroup ? 'state hot' : 'state'} title={row.state}>
        {stateOf(row)}
      </span>
      <span class="count soft">{row.events > 0 ? row.events : ''}</span>
    </div>
  );
}

/** A toggle that shows or hides the mesh's internal actors. */
export function Internals() {
  if (!hasMesh.value) return null;
  return (
    <button
      type="button"
      aria-pressed={hasInternals.value}
      title="Show the mesh's internal actors"
      onClick={() => (hasInternals.value = !hasInternals.value)}
    >
      Internals
    </button>
  );
}

function tally(): string {
  if (!filterTest.value)
    return counted(
      [...shownActors.value.values()].filter(({ kind }) => kind !== 'app').length,
      'actor',
    );
  const all = [...treeActors.value.values()].filter(({ path }) => !isEndedGroup(path));
  return `${all.filter(filterTest.value).length} of ${all.length}`;
}

function Bar() {
  return (
    <div class="bar">
      <h2>Actors</h2>
      <span class="soft tally">{tally()}</span>
      <label class="search">
        <Icon name="search" />
        <input
          id="filter"
          type="search"
          value={route.value.filter}
          placeholder="Filter"
          aria-label="Filter actors"
          title="Filter by text, or by terms such as state:failing, kind:, status:, machine:, restarts>0 or events>. Prefix a term with - to exclude it."
          onInput={({ currentTarget }) => go({ filter: currentTarget.value })}
        />
        <kbd>/</kbd>
      </label>
    </div>
  );
}

const bottomOf = ({ scrollTop, clientHeight }: HTMLElement): number => scrollTop + clientHeight;

/** The supervision tree. Only visible rows are rendered. */
export function Tree() {
  const whyNone = appsUrl.value ? 'No app is connected' : 'Loading the tree…';
  const allRows = rows.value;
  const { box, first, last, height, onScroll } = useWindow(allRows.length, ROW_HEIGHT);
  const subject = selectedPath.value;
  const { filter } = route.value;
  const exists = subject !== null && actors.value.has(subject);
  const isDrawn = allRows.slice(first, last).some(({ row }) => row.path === subject);

  useEffect(() => {
    const index = rows.value.findIndex(({ row }) => row.path === subject);
    const { current } = box;
    if (!current || index < 0) return;

    const top = index * ROW_HEIGHT;
    const distance = Math.max(current.scrollTop - top, top + ROW_HEIGHT - bottomOf(current));
    if (distance <= 0) return;
    // Scroll by one row for keyboard navigation, and centre the row after a longer jump.
    if (distance > ROW_HEIGHT) current.scrollTop = top - current.clientHeight / 2;
    else current.scrollTop += top < current.scrollTop ? -distance : distance;
  }, [subject, filter, exists, height]);

  return (
    <section class={`panel tree ${isPaused.value ? 'still' : ''}`} aria-label="Supervision tree">
      <Bar />
      <div class="row head" aria-hidden="true">
        <span class="name">actor</span>
        <span class="state">state</span>
        <span class="count">events</span>
      </div>

      {allRows.length === 0 && (
        <Empty title={actors.value.size === 0 ? whyNone : 'No actors match the filter'} />
      )}
      <div
        class="list"
        ref={box}
        onScroll={onScroll}
        role="tree"
        aria-label="Actors"
        tabIndex={0}
        aria-activedescendant={isDrawn ? `actor:${subject}` : undefined}
      >
        <div style={{ height: `${allRows.length * ROW_HEIGHT}px` }} role="presentation">
          {allRows.slice(first, last).map((line, index) => (
            <Line key={line.row.path} line={line} index={first + index} />
          ))}
        </div>
      </div>

      {hasCluster.value && (
        <p class="foot">
          <button type="button" class="link" onClick={() => go({ page: 'cluster', subject: null })}>
            Find other keyed actors
          </button>
        </p>
      )}
      {hasMesh.value && (
        <p class="foot">
          <Internals />
          {!showsInternals.value && `${actors.value.size - shownActors.value.size} hidden`}
        </p>
      )}
    </section>
  );
}
