/** The thread of the page that a team opens at a host of its own. It has the logins; the runtime says who has access. */
import { rmSync } from 'node:fs';
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { serveInspector } from '../../inspector/server/inspector-server.ts';
import type { ServerOptions, ToMain } from '../../inspector/server/link.types.ts';
import type { Person } from '../access/rights.ts';
import { Logins, type Owner, type Secret } from './logins.ts';
import { callsOverPort } from './port-calls.ts';
import { TeamDoor } from './team-door.ts';

export interface PageThreadOptions extends ServerOptions {
  readonly host: string;
  /** Unix socket that the edge sends requests to. */
  readonly socket: string;
  /** File of the logins. */
  readonly logins: string;
  readonly people: readonly Person[] | null;
  readonly port: MessagePort;
}

/** What the runtime asks of it. */
export interface PageThread {
  /** Null: it is not known who has access. */
  setPeople(people: readonly Person[] | null): Promise<void>;
  /** A secret that logs in once. */
  invite(owner: Owner): Promise<Secret>;
  /** Ends all sessions, links and passkeys of that name; how many. */
  logOut(owner: Owner): Promise<number>;
}

async function serve({ port, ...options }: PageThreadOptions): Promise<void> {
  const logins = await Logins.open(options.logins);
  await logins.setPeople(options.people);
  const door = new TeamDoor(options.host, logins);
  callsOverPort<Record<string, never>, PageThread>(port, {
    setPeople: async (people) => {
      const saved = logins.setPeople(people);
      door.closeOver();
      await saved;
    },
    invite: (owner) => logins.invite(owner),
    logOut: async (owner) => {
      const saved = logins.forget(owner);
      door.closeOver();
      return saved;
    },
  });
  // What an earlier runtime left that was killed.
  rmSync(options.socket, { force: true });
  await serveInspector({ ...options, door, listen: { path: options.socket } });
}

try {
  await serve(workerData as PageThreadOptions);
} catch (error) {
  if (!(error instanceof CodedError)) throw error;
  const failed: ToMain = { type: 'failed', message: error.message, error: error.toJSON() };
  parentPort?.postMessage(failed, []);
}
