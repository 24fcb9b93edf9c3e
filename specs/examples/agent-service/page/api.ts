/** The page's connections to the server. Events and views get their types from the server's code. */
import { connect } from 'mycelium-actors/client';
import type { Accounts, Runs } from '../server/live.ts';
import type { Session } from '../server/session.ts';

export const account = connect<Accounts>('api/account');

export type RunRef = ReturnType<typeof connect<Runs>>;

let latest: { id: string; run: RunRef } | undefined;

/** The sidebar and the conversation share the connection of the open run. */
export function connectRun(id: string): RunRef {
  if (latest?.id !== id) latest = { id, run: connect<Runs>(`api/runs/${encodeURIComponent(id)}`) };
  return latest.run;
}

/** The ref retries through restarts of the server, and the event is applied once. */
export async function command(run: RunRef, event: Parameters<RunRef['send']>[0]): Promise<void> {
  const { isHandled } = await run.send(event);
  if (!isHandled) throw new Error('The run cannot do this now. It has moved on, or it is full.');
}

export const readSession = async (): Promise<Session> => (await fetch('api/session')).json();

export async function changeSession(action: 'sign-up' | 'sign-in' | 'sign-out', fields = {}) {
  const response = await fetch(`api/session/${action}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(fields),
  });
  if (!response.ok) throw new Error(await response.text());

  // A reload leaves nothing of the previous user in memory.
  location.reload();
}
