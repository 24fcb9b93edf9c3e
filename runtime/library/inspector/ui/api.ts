/** The UI's REST requests and actions. Most failures are shown as notifications. */
import { clusterApp, withApp } from './cluster-scope.ts';
import { request } from './session.ts';
import {
  charts,
  cluster,
  clusterPage,
  coverages,
  lastChange,
  machines,
  serverList,
  route,
  showToast,
  type DrawnChart,
} from './store.ts';
import type {
  ClusterView,
  CoverageView,
  ServerList,
  OpenedRecording,
  Traffic,
} from '../../../dashboard/ui/views.types.ts';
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

let isLoadingServers = false;

/** On failure, the UI keeps its data. It reports a lost connection separately. */
export async function loadServers(): Promise<void> {
  if (isLoadingServers) return;
  isLoadingServers = true;
  await faultOf(async () => {
    const response = await request('/api/members');
    if (!response.ok) return null;
    const found = (await response.json()) as ServerList | null;
    if (JSON.stringify(found) !== JSON.stringify(serverList.peek())) serverList.value = found;
    return null;
  });
  isLoadingServers = false;
}

/** Returns an app's traffic for the last `hours`, or an error message. */
export async function loadTraffic(app: string, hours: number): Promise<Traffic | string> {
  try {
    const response = await request(
      `/api/workloads/${encodeURIComponent(app)}/traffic?hours=${hours}`,
    );
    return response.ok ? ((await response.json()) as Traffic) : await refusalOf(response);
  } catch {
    // `fetch` rejects if there is no connection.
    return 'The mesh is not responding.';
  }
}

let isLoadingCluster = false;

/** Runs one request at a time, and repeats it if the filter changed meanwhile. */
export async function loadCluster(): Promise<void> {
  if (isLoadingCluster) return;
  isLoadingCluster = true;
  const { filter } = route.peek();
  const [page, app] = [clusterPage.peek(), clusterApp.peek()];
  const { isHeld: isSuspended, ...rest } = page ?? {};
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

async function refusalOf(response: Response): Promise<string> {
  const status = `${response.status} ${response.statusText}`;
  try {
    const { error } = (await response.json()) as { error?: { code?: string; message?: string } };
    return error?.message === undefined ? status : `${error.message} (${error.code})`;
  } catch {
    // The body is not JSON, so only the status is known.
    return status;
  }
}

export type Change =
  | { readonly what: 'restart' | 'stop' }
  | { readonly what: 'rollback'; readonly generation: number }
  | { readonly what: 'scale'; readonly instances: number };

const DONE: Readonly<Record<Change['what'], string>> = {
  restart: 'restarted',
  rollback: 'rolled back',
  scale: 'scaled',
  stop: 'stopped',
};

/** Requests an action. The app's page shows its progress, and other pages show a notification. */
export async function changeApp(app: string, { what, ...body }: Change): Promise<void> {
  const isOtherApp = route.value.subject !== app;
  lastChange.value = { app, what, generation: null, fault: null };
  const fault = await faultOf(async () => {
    const response = await request(`/api/workloads/${encodeURIComponent(app)}/${what}`, {
      method: 'POST',
      headers: { 'Content-Type': 'application/json' },
      body: JSON.stringify(body),
    });
    if (!response.ok) return refusalOf(response);
    const { generation } = (await response.json()) as { readonly generation: number };
    lastChange.value = { app, what, generation, fault: null };
    if (isOtherApp) showToast(`${app} is being ${DONE[what]} (generation ${generation}).`);
    return null;
  });
  if (fault === null) return;
  lastChange.value = { app, what, generation: null, fault };
  if (isOtherApp) showToast(`The ${what} of ${app} failed: ${fault}`, true);
}

/** Starts a job run. The job's page shows its progress. */
export async function runJob(app: string): Promise<void> {
  const fault = await faultOf(async () => {
    const path = `/api/workloads/${encodeURIComponent(app)}/run`;
    const response = await request(path, { method: 'POST', body: '{}' });
    return response.ok ? null : refusalOf(response);
  });
  showToast(
    fault === null ? `Started a run of ${app}.` : `Cannot run ${app}: ${fault}`,
    fault !== null,
  );
}

async function faultOf(work: () => Promise<string | null>): Promise<string | null> {
  try {
    return await work();
  } catch {
    // `fetch` rejects if there is no connection.
    return 'The mesh is not responding. Check whether the action took effect before you try again.';
  }
}

/** Uploads a recording and returns its id. */
export async function openRecording(file: Blob): Promise<string | undefined> {
  const response = await request('/api/recordings', { method: 'POST', body: file });
  if (response.ok) return ((await response.json()) as OpenedRecording).id;
  showToast(`Opening the recording failed: ${await refusalOf(response)}`, true);
  return undefined;
}
