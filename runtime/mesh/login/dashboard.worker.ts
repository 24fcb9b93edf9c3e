/**
 * The team dashboard's worker thread. It owns the logins, and the runtime tells it which users have
 * access.
 */
import { rmSync } from 'node:fs';
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { serveInspector } from '../../library/inspector/server/inspector-server.ts';
import type { ServerOptions, ToMain } from '../../library/inspector/server/link.types.ts';
import type { User } from '../access/permissions.ts';
import { Logins, type Owner, type Secret } from './logins.ts';
import { callsOverPort } from './port-calls.ts';
import { DashboardAuth } from './dashboard-auth.ts';
import { dashboardServer } from '../../dashboard/server/dashboard-server.ts';

export interface DashboardThreadOptions extends ServerOptions {
  readonly host: string;
  /** The Unix socket that the edge sends requests to. */
  readonly socket: string;
  /** The path of the logins file. */
  readonly logins: string;
  readonly people: readonly User[] | null;
  readonly port: MessagePort;
}

/** The calls from the runtime to the thread. The runtime may be older, so names must not change. */
export interface DashboardThread {
  /** Null means that the user list is unknown. */
  setPeople(users: readonly User[] | null): Promise<void>;
  /** Creates a single-use login secret. */
  invite(owner: Owner): Promise<Secret>;
  /**
   * Revokes an owner's sessions, links and passkeys, and resolves to the number of sessions and
   * passkeys.
   */
  logOut(owner: Owner): Promise<number>;
}

async function serve({ port, ...options }: DashboardThreadOptions): Promise<void> {
  const logins = await Logins.open(options.logins);
  await logins.setUsers(options.people);
  const authenticator = new DashboardAuth(options.host, logins);
  callsOverPort<Record<string, never>, DashboardThread>(port, {
    setPeople: async (users) => {
      const saved = logins.setUsers(users);
      authenticator.closeRevoked();
      await saved;
    },
    invite: (owner) => logins.invite(owner),
    logOut: async (owner) => {
      const saved = logins.forget(owner);
      authenticator.closeRevoked();
      return saved;
    },
  });
  // Remove a stale socket left by a killed runtime.
  rmSync(options.socket, { force: true });
  await serveInspector(
    { ...options, authenticator, listen: { path: options.socket } },
    dashboardServer,
  );
}

try {
  await serve(workerData as DashboardThreadOptions);
} catch (error) {
  if (!(error instanceof CodedError)) throw error;
  const failed: ToMain = { type: 'failed', message: error.message, error: error.toJSON() };
  parentPort?.postMessage(failed, []);
}
