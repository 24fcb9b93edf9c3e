/** The steps that were clicked. They are kept in the tab, so a reload keeps the position too. */
import { batch, signal } from '@preact/signals';
import { triggerOf } from '../../../charts/chart.ts';
import { transitionsIn } from '../../../charts/layout/plan.ts';
import { isAccepted, request } from '../session.ts';
import { knownTo } from './branches.ts';
import type { Position, WalkStep } from './wire.types.ts';

const KEY = 'mesh-steps';
const POLL_MS = 150;

type Step = WalkStep & { readonly label: string };

export interface Trail {
  readonly machine?: string;
  readonly steps: readonly Step[];
  /** The index of the step that is shown. */
  readonly at: number;
}

export const START: Trail = { steps: [{ transition: '', label: 'start' }], at: 0 };
export const trail = signal(
  (JSON.parse(sessionStorage.getItem(KEY) ?? 'null') as Trail | null) ?? START,
);
export const position = signal<Position | undefined>(undefined);
/** Why the position is missing or out of date. */
export const fault = signal<string | undefined>(undefined);

let version: number | undefined;
let requests = 0;

function markDisconnected(): void {
  version = undefined;
  fault.value =
    'The server is not responding. If you have restarted it, open the new link that it prints.';
}

function keep(next: Trail): void {
  trail.value = next;
  sessionStorage.setItem(KEY, JSON.stringify(next));
}

/** Adds what the chart that is shown says about a step whose ids are from that chart. */
export function described(step: WalkStep): Step {
  const root = position.peek()?.chart.root;
  const known = knownTo(step, root ? transitionsIn(root) : []);
  const own = known.find(({ id }) => id === step.transition);
  const targets = own?.targets.length ? ` → ${own.targets.join(', ')}` : '';
  return { ...step, known, label: own ? triggerOf(own) + targets : 'start' };
}

/** Shows a trail, by default the current one with the current source. */
export async function walk(next = trail.peek()): Promise<void> {
  keep(next);
  const own = ++requests;
  const body = JSON.stringify({ machine: next.machine, steps: next.steps.slice(0, next.at + 1) });
  try {
    const response = await request('/api/stepper', { method: 'POST', body });
    const found = (await response.json()) as
      | Position
      | { error: { message: string; hint?: string } };
    if (own !== requests) return;
    batch(() => {
      fault.value =
        'error' in found ? `${found.error.message}\n${found.error.hint ?? ''}`.trim() : undefined;
      if ('error' in found) return;
      // The same object keeps its layout.
      const known = position.peek()?.chart;
      const isSame = known && JSON.stringify(known) === JSON.stringify(found.chart);
      position.value = isSame ? { ...found, chart: known } : found;
      // A step that was not found stays as it is, in case the edit is undone.
      const steps = next.steps.map((step, at) =>
        found.ids[at] ? described({ ...step, ...found.ids[at] }) : step,
      );
      keep({ ...next, steps });
    });

    const due = 'due' in found ? found.due : undefined;
    const isAtEnd = next.at === next.steps.length - 1;
    if (
      due !== undefined &&
      isAtEnd &&
      (next.steps[next.at]?.transition !== due || position.peek()?.problems.at(-1) === null)
    )
      take(due);
  } catch {
    markDisconnected();
  }
}

/** Continues from the step that is shown. */
export function take(transition: string): void {
  const { steps, at } = trail.peek();
  const step = described({ transition });
  void walk({ ...trail.peek(), steps: [...steps.slice(0, at + 1), step], at: at + 1 });
}

/** Replays the steps whenever the source has changed. */
export async function followSource(): Promise<void> {
  try {
    const response = await request('/api/stepper');
    if (response.ok) {
      const found = ((await response.json()) as { version: number }).version;
      if (found !== version) void walk();
      version = found;
    } else if (!(await isAccepted())) fault.value = 'The server has restarted. Open its new link.';
  } catch {
    markDisconnected();
  }
  setTimeout(() => void followSource(), POLL_MS);
}
