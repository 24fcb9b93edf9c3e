/** The data of the Flows view. It is polled only while the view is open. */
import { effect, signal } from '@preact/signals';
import type { Flow, FlowSummary } from '../../../flows/flow.types.ts';
import { ofSource, WITHOUT_LAYOUT } from '../api.ts';
import { request, run } from '../session.ts';
import { hasFlows, sendsTo, isLive, route, seesAll, type DrawnChart } from '../store.ts';
import { flowToFollow } from './flow-diagram.ts';
import type { FlowsView } from './flows.types.ts';

const POLL_MS = 400;

/** Undefined until the first response. */
export const flows = signal<readonly FlowSummary[] | undefined>(undefined);
export const shownFlow = signal<Flow | undefined>(undefined);
export const flowCharts = signal<ReadonlyMap<string, DrawnChart>>(new Map());

/** The route's filter is a kind of flow. */
export const isOfKind = ({ kind }: FlowSummary): boolean => ['', kind].includes(route.value.filter);

/** Undefined if the request fails. The header reports a lost connection, and the next poll tries again. */
async function get<Body>(path: string): Promise<Body | undefined> {
  try {
    const response = await request(`/api/flows${path}${ofSource()}`, WITHOUT_LAYOUT);
    return response.ok ? ((await response.json()) as Body) : undefined;
  } catch {
    // `fetch` rejects if there is no connection.
    return undefined;
  }
}

let isLoading = false;

async function load(): Promise<void> {
  if (isLoading) return;
  isLoading = true;
  const view = await get<FlowsView>('');
  if (view) {
    hasFlows.value = view.available;
    if (JSON.stringify(view.flows) !== JSON.stringify(flows.peek())) flows.value = view.flows;
    if (route.peek().page === 'flows') await loadShown(view.flows);
  }
  isLoading = false;
}

async function loadShown(all: readonly FlowSummary[]): Promise<void> {
  const { subject } = route.peek();
  const shown = shownFlow.peek();
  const wanted =
    subject === null
      ? flowToFollow(all.filter(isOfKind), shown?.id)
      : all.find(({ id }) => String(id) === subject);
  const keyOf = (flow?: FlowSummary): string =>
    [flow?.id, flow?.startedAtMs, flow?.stepCount, flow?.outcome].join();
  if (keyOf(wanted) === keyOf(shown)) return;
  // A flow that is evicted while it is being read stays on the screen.
  if (wanted) shownFlow.value = (await get<Flow>(`/${wanted.id}`)) ?? shown;
  else if (String(shown?.id) !== subject) shownFlow.value = undefined;
}

export async function loadFlowChart(machine: string): Promise<void> {
  if (flowCharts.peek().has(machine)) return;
  const drawn = await get<DrawnChart>(`/charts/${encodeURIComponent(machine)}`);
  if (drawn) flowCharts.value = new Map([...flowCharts.value, [machine, drawn]]);
}

/** The first request also finds out whether this tree has a Flows view. */
export function followFlows(): void {
  run.subscribe(() => (flowCharts.value = new Map()));
  effect(() => {
    if (!isLive.value || !seesAll.value || route.value.recording !== null) return undefined;
    const isOpen = route.value.page === 'flows';
    // `sendsTo` is replaced whenever a tree joins the page, which may bring flows.
    if (isOpen || flows.peek() === undefined || (sendsTo.value && !hasFlows.peek())) void load();
    if (!isOpen) return undefined;
    const timer = setInterval(() => void load(), POLL_MS);
    return () => clearInterval(timer);
  });
}
