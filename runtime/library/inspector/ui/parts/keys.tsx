import { useEffect } from 'preact/hooks';
import {
  children,
  chosenMachine,
  closed,
  go,
  togglePause,
  isHelpOpen,
  machineRows,
  pin,
  recording,
  route,
  rows,
  pages,
  select,
  shownStep,
  steps,
  toggle,
  zoom,
} from '../store.ts';
import type { PageName } from '../route.ts';
import { Dialog } from './panel.tsx';
import { isMaximised } from './panes.tsx';

const isTyping = (target: EventTarget | null): boolean =>
  target instanceof HTMLInputElement ? target.type !== 'range' : isInField(target);

const isInField = (target: EventTarget | null): boolean =>
  target instanceof HTMLTextAreaElement || target instanceof HTMLSelectElement;

/** Space presses a button that has the focus. */
const isOnButton = (target: EventTarget | null): boolean =>
  target instanceof Element && target.closest('button, summary, [role=button]') !== null;

const WALKS: Partial<Record<PageName, (event: KeyboardEvent) => boolean>> = {
  actors: walk,
  machines: walkMachines,
};

/** Installs the keyboard shortcuts listed in `KEYS`. */
export function useKeys(): void {
  useEffect(() => {
    const listen = (event: KeyboardEvent): void => {
      if (event.ctrlKey || event.metaKey || event.altKey) return;
      if (event.key === 'Escape' && isTyping(event.target)) (event.target as HTMLElement).blur();
      if (isTyping(event.target) || document.querySelector('dialog[open]')) return;
      if (event.key === ' ' && isOnButton(event.target)) return;
      const isHandled = press(event.key) || (WALKS[route.value.page]?.(event) ?? false);
      if (isHandled) event.preventDefault();
    };
    addEventListener('keydown', listen);
    return () => removeEventListener('keydown', listen);
  }, []);
}

/** Handles the shortcuts that work on every page. */
function press(key: string): boolean {
  const page = pages.value.find(({ shortcut }) => shortcut === key)?.name;
  if (page !== undefined) go({ page, subject: null, filter: '' });
  else if (key === '/') document.querySelector<HTMLElement>('input[type=search]')?.focus();
  else if (key === ' ') togglePause();
  else if (key === '?') isHelpOpen.value = true;
  else if (key === 'f') isMaximised.value = !isMaximised.value;
  else if (key === 'Escape' && isMaximised.value) isMaximised.value = false;
  else if (key === '0') zoom.value = null;
  else if (key === '+' || key === '=') zoomBy(1.25);
  else if (key === '-') zoomBy(0.8);
  else return false;
  return true;
}

const ZOOM = { min: 0.2, max: 3 } as const;
/** The statechart's current scale, set by `ChartFrame`. */
export const drawnAt = { scale: 1 };

export function zoomBy(factor: number): void {
  zoom.value = Math.min(ZOOM.max, Math.max(ZOOM.min, drawnAt.scale * factor));
}

/** Moves the selection in the list of state machines. */
function walkMachines({ key }: KeyboardEvent): boolean {
  const by = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1 }[key];
  const all = machineRows.value ?? [];
  const index = all.findIndex((row) => row.key === chosenMachine.value?.key);
  const next = by === undefined ? undefined : all[index + by];
  if (next) go({ subject: next.key });
  return by !== undefined;
}

const isInSlider = (target: EventTarget | null): boolean => target instanceof HTMLInputElement;

/** Handles the shortcuts of the actor tree. */
function walk({ key, target }: KeyboardEvent): boolean {
  if (isInSlider(target) && key.startsWith('Arrow')) return false;
  switch (key) {
    case 'ArrowDown':
    case 'j':
      return move(1);
    case 'ArrowUp':
    case 'k':
      return move(-1);
    case 'ArrowLeft':
    case 'h':
      return leave();
    case 'ArrowRight':
    case 'l':
      return enter();
    case '[':
      return goBy(-1);
    case ']':
      return goBy(1);
    case 'p':
      if (route.value.subject !== null) pin(route.value.subject);
      return true;
    default:
      return false;
  }
}

/** Steps backward or forward in time. The newest step is the live view. */
function goBy(by: -1 | 1): boolean {
  // A recording goes on after the actor's last step.
  const at = recording.value
    ? (route.value.at ?? Infinity)
    : (shownStep.value?.seq ?? route.value.at ?? 0);
  const index =
    by < 0
      ? steps.value.findLastIndex(({ seq }) => seq < at)
      : steps.value.findIndex(({ seq }) => seq > at);
  if (index < 0) go({ at: by < 0 ? route.value.at : null });
  else if (recording.value) go({ at: steps.value[index]?.seq ?? null });
  else goToStep(index);
  return true;
}

export function goToStep(index: number): void {
  const isNow = index >= steps.value.length - 1;
  go({ at: isNow ? null : (steps.value[Math.max(0, index)]?.seq ?? null) });
}

function move(by: number): boolean {
  const index = rows.value.findIndex(({ row }) => row.path === route.value.subject);
  const next = rows.value[Math.min(rows.value.length - 1, Math.max(0, index + by))];
  if (next) select(next.row.path);
  return true;
}

/** Collapses the selected actor, or else selects its parent. */
function leave(): boolean {
  const subject = route.value.subject ?? '';
  const found = rows.value.find(({ row }) => row.path === subject);
  if (found?.isOpen === true && !found.isLeaf) toggle(subject);
  else if (typeof found?.row.parent === 'string') select(found.row.parent);
  return true;
}

/** Expands the selected actor, or else selects its first child. */
function enter(): boolean {
  const subject = route.value.subject ?? '';
  const [child] = children.value.get(subject) ?? [];
  if (closed.value.has(subject)) toggle(subject);
  else if (child) select(child.path);
  return true;
}

const KEYS: readonly (readonly [readonly string[], string])[] = [
  [['↓', '↑', 'j', 'k'], 'next or previous actor or machine'],
  [['→', 'l'], 'expand, or go to the first child'],
  [['←', 'h'], 'collapse, or go to the parent'],
  [['p'], 'pin the actor to the sequence diagram (up to three)'],
  [['[', ']'], 'step back or forward in time'],
  [['/'], 'focus the filter'],
  [['space'], 'pause or resume the view'],
  [['+', '−', '0'], 'zoom in, zoom out, reset zoom'],
  [['f'], 'give the statechart the whole window'],
  [['?'], 'show this help'],
];

const WORDS: readonly (readonly [string, string])[] = [
  ['state:failing', 'the state contains this text'],
  ['kind:instance', 'supervisor, worker, own or a machine name; in the log also crash, restart …'],
  ['status:crashed', 'running, stopped, crashed'],
  ['restarts>0', 'compare restarts or events with >, >=, <, <= or ='],
  ['-health', 'exclude matches'],
  ['hello', 'the path or text contains this word'],
];

/** The help dialog with keyboard shortcuts and filter syntax. */
export const KeyHelp = () => (
  <Dialog name="Keyboard shortcuts" onClose={() => (isHelpOpen.value = false)}>
    <dl class="keys">
      {[
        ...KEYS,
        ...pages.value.map(({ shortcut, title }) => [[shortcut], `open ${title}`] as const),
      ].map(([keys, what]) => (
        <div key={what}>
          <dt>
            {keys.map((key) => (
              <kbd key={key}>{key}</kbd>
            ))}
          </dt>
          <dd>{what}</dd>
        </div>
      ))}
    </dl>
    <h3>Filter syntax</h3>
    <dl class="keys">
      {WORDS.map(([word, what]) => (
        <div key={word}>
          <dt>
            <code>{word}</code>
          </dt>
          <dd>{what}</dd>
        </div>
      ))}
    </dl>
    <form method="dialog" class="choices">
      <button type="submit">Close</button>
    </form>
  </Dialog>
);
