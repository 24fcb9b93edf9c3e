/** The questions that are asked once, and the changes: each result that went wrong is a notice. */
import { request } from './session.ts';
import {
  charts,
  cluster,
  coverages,
  lastChange,
  machines,
  members,
  route,
  say,
  type DrawnChart,
} from './store.ts';
import type {
  ClusterView,
  CoverageView,
  Members,
  OpenedRecording,
  Traffic,
} from './views.types.ts';
import type { MachineRow } from './wire.types.ts';

/** What is asked of a recording, or of another machine, says of which. */
export const ofSource = ({ recording: id, machine } = route.peek()): string => {
  if (id !== null) return `?recording=${encodeURIComponent(id)}`;
  return machine === undefined ? '' : `?machine=${encodeURIComponent(machine)}`;
};

const askedCharts = new Set<string>();

/** One layout for each definition; changes of state only change classes. A list is asked for again. */
export async function loadChart(key: string): Promise<void> {
  const known = charts.peek().get(key);
  if (askedCharts.has(key) || (known && !known.layout.isList)) return;
  askedCharts.add(key);
  // Without an answer the page goes on saying that it is being drawn, and asks again.
  await faultOf(async () => {
    const response = await request(`/api/machines/${encodeURIComponent(key)}${ofSource()}`);
    const drawn = response.ok ? ((await response.json()) as DrawnChart) : undefined;
    if (drawn && !(known && drawn.layout.isList))
      charts.value = new Map([...charts.value, [key, drawn]]);
    return null;
  });
  askedCharts.delete(key);
}

/** What specs and walks have taken of that machine. */
export async function loadCoverage(key: string): Promise<void> {
  const path = `/api/machines/${encodeURIComponent(key)}/coverage`;
  const response = await request(`${path}${ofSource()}`);
  // A server that knows of no coverage has none, which is what the page then says.
  if (!response.ok) return;
  const found = (await response.json()) as CoverageView;
  coverages.value = new Map([...coverages.value, [key, found]]);
}

/** Every definition, with who stands where now. */
export async function loadMachines(): Promise<void> {
  machines.value = (await fetchJson<MachineRow[]>('/api/machines')) ?? machines.value;
}

let isAskingMembers = false;

/** Without an answer the page keeps what it has, and says itself that the mesh is gone. */
export async function loadMembers(): Promise<void> {
  if (isAskingMembers) return;
  isAskingMembers = true;
  await faultOf(async () => {
    const response = await request('/api/members');
    if (!response.ok) return null;
    const found = (await response.json()) as Members | null;
    if (JSON.stringify(found) !== JSON.stringify(members.peek())) members.value = found;
    return null;
  });
  isAskingMembers = false;
}

/** Of the last so many hours; else why there is none. */
export async function loadTraffic(app: string, hours: number): Promise<Traffic | string> {
  try {
    const response = await request(
      `/api/workloads/${encodeURIComponent(app)}/traffic?hours=${hours}`,
    );
    return response.ok ? ((await response.json()) as Traffic) : await refusalOf(response);
  } catch {
    // As `fetch` says that there is no connection.
    return 'The mesh does not answer.';
  }
}

let isAskingCluster = false;

/** One question at a time; what was typed meanwhile is asked next. */
export async function loadCluster(): Promise<void> {
  if (isAskingCluster) return;
  isAskingCluster = true;
  const { filter } = route.peek();
  try {
    const response = await request(`/api/cluster?find=${encodeURIComponent(filter.trim())}`);
    cluster.value = response.ok
      ? ((await response.json()) as ClusterView)
      : { available: false, why: await refusalOf(response), hint: 'The page keeps asking.' };
  } catch {
    // No connection: the header says so, and the page keeps what it has.
  }
  isAskingCluster = false;
  if (route.peek().filter !== filter) await loadCluster();
}

async function fetchJson<Body>(path: string): Promise<Body | undefined> {
  const response = await request(`${path}${ofSource()}`);
  if (response.ok) return (await response.json()) as Body;
  say(`${path}: ${await refusalOf(response)}`, true);
  return undefined;
}

async function refusalOf(response: Response): Promise<string> {
  const status = `${response.status} ${response.statusText}`;
  try {
    const { error } = (await response.json()) as { error?: { code?: string; message?: string } };
    return error?.message === undefined ? status : `${error.message} (${error.code})`;
  } catch {
    // No JSON: the status is all that it says.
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

/** The page of the app tells how it goes; elsewhere a notice says how it began. */
export async function changeApp(app: string, { what, ...body }: Change): Promise<void> {
  const isElsewhere = route.value.subject !== app;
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
    if (isElsewhere) say(`${app} is being ${DONE[what]}, as generation ${generation}.`);
    return null;
  });
  if (fault === null) return;
  lastChange.value = { app, what, generation: null, fault };
  if (isElsewhere) say(`The ${what} of ${app} failed: ${fault}`, true);
}

/** Starts a job run. The job's page shows its progress. */
export async function runJob(app: string): Promise<void> {
  const fault = await faultOf(async () => {
    const path = `/api/workloads/${encodeURIComponent(app)}/run`;
    const response = await request(path, { method: 'POST', body: '{}' });
    return response.ok ? null : refusalOf(response);
  });
  say(fault === null ? `Started a run of ${app}.` : `Cannot run ${app}: ${fault}`, fault !== null);
}

async function faultOf(work: () => Promise<string | null>): Promise<string | null> {
  try {
    return await work();
  } catch {
    // As `fetch` says that there is no connection.
    return 'The mesh does not answer. Look at what became of it before you try again.';
  }
}

/** Gives a recording to the server, which then shows it as it shows what runs. */
export async function openRecording(file: Blob): Promise<string | undefined> {
  const response = await request('/api/recordings', { method: 'POST', body: file });
  if (response.ok) return ((await response.json()) as OpenedRecording).id;
  say(`Opening the recording failed: ${await refusalOf(response)}`, true);
  return undefined;
}
