/** The steps that were clicked. They are kept in the tab, so a reload keeps the position too. */
import { batch, signal } from '@preact/signals';
import { isAccepted, request } from '../session.ts';
import type { Position, WalkStep } from './wire.types.ts';

const KEY = 'mesh-steps';
const POLL_MS = 150;

export interface Trail {
  readonly machine?: string;
  readonly steps: readonly (WalkStep & { readonly label: string })[];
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

function markDisconnected(): void {
  version = undefined;
  fault.value = 'The server is not responding. This page continues if it comes back.';
}

/** Shows a trail, by default the current one with the current source. */
export async function walk(next = trail.peek()): Promise<void> {
  trail.value = next;
  sessionStorage.setItem(KEY, JSON.stringify(next));
  const body = JSON.stringify({ machine: next.machine, steps: next.steps.slice(0, next.at + 1) });
  try {
    const response = await request('/api/stepper', { method: 'POST', body });
    const found = (await response.json()) as
      | Position
      | { error: { message: string; hint?: string } };
    if (trail.peek() !== next) return;
    batch(() => {
      fault.value =
        'error' in found ? `${found.error.message}\n${found.error.hint ?? ''}`.trim() : undefined;
      if ('error' in found) return;
      // The same object keeps its layout.
      const known = position.peek()?.chart;
      const isSame = known && JSON.stringify(known) === JSON.stringify(found.chart);
      position.value = isSame ? { ...found, chart: known } : found;
    });
  } catch {
    markDisconnected();
  }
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
