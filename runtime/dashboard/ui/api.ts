/** The dashboard's REST requests and actions. */
import { faultOf, refusalOf } from '../../library/inspector/ui/api.ts';
import { request } from '../../library/inspector/ui/session.ts';
import { route, showToast } from '../../library/inspector/ui/store.ts';
import { lastChange, serverList } from './store.ts';
import type { ServerList, Traffic } from './views.types.ts';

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
