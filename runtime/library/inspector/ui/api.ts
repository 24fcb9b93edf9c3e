/** The UI's REST requests and actions. Most failures are shown as notifications. */
import { clusterApp, withApp } from './cluster-scope.ts';
import { request } from './session.ts';
import {
  charts,
  cluster,
  clusterPage,
  coverages,
  machines,
  route,
  showToast,
  type DrawnChart,
  hasMesh,
} from './store.ts';
import type { ClusterView, CoverageView, OpenedRecording } from './views.types.ts';
import type { MachineRow } from './wire.types.ts';

/** Returns the query string that selects a recording or another server. */
export const ofSource = ({ recording: id, server } = route.peek()): string => {
  if (id !== null) return `?recording=${encodeURIComponent(id)}`;
  return server === undefined ? '' : `?machine=${encodeURIComponent(server)}`;
};

/** The page lays out charts itself. */
export const WITHOUT_LAYOUT = { headers: { Prefer: 'return=minimal' } };

const requestedCharts = new Set<string>();

/** Loads a statechart once per definition. */
export async function loadChart(key: string): Promise<void> {
  if (requestedCharts.has(key) || charts.peek().has(key)) return;
  requestedCharts.add(key);
  // On failure, the UI keeps showing that it is loading, and the next poll retries.
  await faultOf(async () => {
    const response = await request(
      `/api/machines/${encodeURIComponent(key)}${ofSource()}`,
      WITHOUT_LAYOUT,
    );
    const drawn = response.ok ? ((await response.json()) as DrawnChart) : undefined;
    if (drawn) charts.value = new Map([...charts.value, [key, drawn]]);
    return null;
  });
  requestedCharts.delete(key);
}

/** Loads a machine's transition coverage. */
export async function loadCoverage(key: string): Promise<void> {
  const path = `/api/machines/${encodeURIComponent(key)}/coverage`;
  const response = await request(`${path}${ofSource()}`);
  // The UI then shows that no coverage data is available.
  if (!response.ok) return;
  const found = (await response.json()) as CoverageView;
  coverages.value = new Map([...coverages.value, [key, found]]);
}

/** Loads every machine definition with its state counts. */
export async function loadMachines(): Promise<void> {
  machines.value = (await fetchJson<MachineRow[]>('/api/machines')) ?? machines.value;
}

let isLoadingCluster = false;

/** Runs one request at a time, and repeats it if the filter changed meanwhile. */
export async function loadCluster(): Promise<void> {
  if (isLoadingCluster) return;
  isLoadingCluster = true;
  const { filter } = route.peek();
  const [page, app] = [clusterPage.peek(), clusterApp.peek()];
  const { suspended: isSuspended, ...rest } = page ?? {};
  const query = new URLSearchParams({ find: filter.trim(), ...rest } as Record<string, string>);
  if (isSuspended) query.set('suspended', 'true');
  try {
    const response = await request(withApp(`/api/cluster?${query}`));
    const view: ClusterView = response.ok
      ? ((await response.json()) as ClusterView)
      : { available: false, why: await refusalOf(response), hint: 'Retrying automatically.' };
    if (clusterApp.peek() === app) cluster.value = view;
  } catch {
    // There is no connection. The header shows that, and the page keeps its data.
  }
  isLoadingCluster = false;
  if (route.peek().filter !== filter || clusterPage.peek() !== page) await loadCluster();
}

/** Reads a route under `/api/cluster`, or posts `body` to it. Returns the reply or an error message. */
export async function requestCluster<Reply>(path: string, body?: object): Promise<Reply | string> {
  const caveat = path === 'command' ? ' The command may still take effect.' : '';
  try {
    const init = body ? { method: 'POST', body: JSON.stringify(body) } : {};
    const response = await request(withApp(`/api/cluster/${path}`), init);
    if (response.ok) return (await response.json()) as Reply;
    return `${await refusalOf(response)}${response.status === 503 ? caveat : ''}`;
  } catch {
    // `fetch` rejects if there is no connection.
    return `The inspector is not responding.${caveat}`;
  }
}

/** Starts a sample of the requests that the proxy routes. Its flows appear as requests arrive. */
export async function sampleRequests(): Promise<void> {
  const fault = await faultOf(async () => {
    const response = await request(`/api/flows/sample${ofSource()}`, { method: 'POST' });
    if (!response.ok) return refusalOf(response);
    const { forMs } = (await response.json()) as { readonly forMs: number };
    showToast(`Recording the next requests to each app, for up to ${forMs / 1_000} seconds.`);
    return null;
  });
  if (fault !== null) showToast(fault, true);
}

async function fetchJson<Body>(path: string): Promise<Body | undefined> {
  const response = await request(`${path}${ofSource()}`);
  if (response.ok) return (await response.json()) as Body;
  showToast(`${path}: ${await refusalOf(response)}`, true);
  return undefined;
}

export async function refusalOf(response: Response): Promise<string> {
  const status = `${response.status} ${response.statusText}`;
  try {
    const { error } = (await response.json()) as { error?: { code?: string; message?: string } };
    return error?.message === undefined ? status : `${error.message} (${error.code})`;
  } catch {
    // The body is not JSON, so only the status is known.
    return status;
  }
}

export async function faultOf(work: () => Promise<string | null>): Promise<string | null> {
  try {
    return await work();
  } catch {
    // `fetch` rejects if there is no connection.
    return `The ${hasMesh.peek() ? 'mesh' : 'inspector'} is not responding. Check whether the action took effect before you try again.`;
  }
}

/** Uploads a recording and returns its id. */
export async function openRecording(file: Blob): Promise<string | undefined> {
  const response = await request('/api/recordings', { method: 'POST', body: file });
  if (response.ok) return ((await response.json()) as OpenedRecording).id;
  showToast(`Opening the recording failed: ${await refusalOf(response)}`, true);
  return undefined;
}
