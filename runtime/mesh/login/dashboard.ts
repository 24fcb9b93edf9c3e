/**
 * The team dashboard: a worker thread that serves it on a Unix socket, and an edge route to that
 * socket. The thread belongs to a supervised child, so it is restarted after a failure.
 */
import { once } from 'node:events';
import { join } from 'node:path';
import { MessageChannel, Worker } from 'node:worker_threads';
import { fromPromise } from 'xstate';
import { BACKGROUND_BACKOFF, periodic } from '../../../actors/background/periodic.actor.ts';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import type { ChildSpec } from '../../../supervisor/index.ts';
import { inspectError } from '../../library/inspector/errors.ts';
import { serveInThread } from '../../library/inspector/inspector.ts';
import { DASHBOARD } from '../../dashboard/dashboard.ts';
import { type InspectorSources, Session } from '../../library/inspector/session.ts';
import { openSocketPath } from '../../system/socket/socket-path.ts';
import type { Remote } from '../../system/process-calls.ts';
import type { MeshInfo } from '../../workload/mesh-status.ts';
import { loginsPath, readUsers } from '../access/users.ts';
import type { User } from '../access/permissions.ts';
import type { MeshParts } from '../compose.ts';
import type { Owner } from './logins.ts';
import type { PageControl, PageLinkRequest } from './dashboard-control.ts';
import { publishDashboard } from './dashboard-host.ts';
import type { DashboardThread, DashboardThreadOptions } from './dashboard.worker.ts';
import { callsOverPort } from './port-calls.ts';
import { dashboardError } from '../../dashboard/errors.ts';

/** The thread's heap limit in MiB. Exceeding it terminates only the thread. */
const HEAP_MB_MAX = 1_024;
/** How often the user list is reloaded. */
const USERS_POLL_MS = 1_000;

interface Served {
  readonly session: Session;
  readonly calls: Remote<DashboardThread>;
  readonly ended: Promise<void>;
}

export interface Dashboard extends PageControl {
  /** The thread, and the task that keeps its list of users current. */
  readonly children: readonly ChildSpec[];
  close(): Promise<void>;
}

/** `info` provides the mesh's addresses for login links. */
export function openDashboard(
  parts: MeshParts,
  sources: InspectorSources,
  info: () => Promise<MeshInfo>,
): Dashboard {
  return parts.pageHost === undefined
    ? { pageLink: noHost, pageLogOut: noHost, children: [], close: async () => undefined }
    : new ServedDashboard(parts, parts.pageHost, sources, info);
}

const noHost = (): Promise<never> =>
  Promise.reject(
    dashboardError(
      'MESH_ERR_INSPECT_NO_HOST',
      'The dashboard of this mesh has no host name configured.',
    ),
  );

/** Wraps an error from the thread, usually about the logins file, as MESH_ERR_INSPECT_FAILED. */
async function fromThread<Result>(call: Promise<Result>): Promise<Result> {
  try {
    return await call;
  } catch (cause) {
    const found = errorMessage(cause);
    throw inspectError('MESH_ERR_INSPECT_FAILED', `The dashboard request failed: ${found}`);
  }
}

class ServedDashboard implements Dashboard {
  readonly #parts: MeshParts;
  readonly #host: string;
  readonly #sources: InspectorSources;
  readonly #info: () => Promise<MeshInfo>;
  readonly children: readonly ChildSpec[];
  /** A new thread waits until the previous one has released the socket. */
  readonly #inTurn = serialize();
  readonly #socket: { readonly path: string; close(): void };
  #served: Promise<Served> | undefined;
  /** The user list as last sent to the thread. */
  #users = '';
  /** Whether the last attempt to read the user list failed. */
  #isListUnreadable = false;

  constructor(
    parts: MeshParts,
    host: string,
    sources: InspectorSources,
    info: () => Promise<MeshInfo>,
  ) {
    this.#parts = parts;
    this.#host = host;
    this.#sources = { ...sources, recordsAtOnce: false };
    this.#info = info;
    const { path, close } = openSocketPath(join(parts.paths.home, 'page.sock'));
    // Use the pid, so that other edge processes can resolve the path too.
    this.#socket = { path: path.replace('/proc/self/', `/proc/${process.pid}/`), close };
    this.children = [
      {
        id: 'team-page',
        logic: fromPromise(({ signal }) => this.#inTurn(() => this.#run(signal))),
        restart: 'permanent',
        backoff: BACKGROUND_BACKOFF,
      },
      periodic(parts.clock, {
        id: 'team-page-users',
        everyMs: USERS_POLL_MS,
        firstDelayMs: USERS_POLL_MS,
        shutdown: 'brutal_kill',
        run: () => this.#syncUsers(),
      }),
    ];
  }

  async #calls(): Promise<Remote<DashboardThread>> {
    if (this.#served !== undefined) return (await this.#served).calls;
    throw inspectError(
      'MESH_ERR_INSPECT_FAILED',
      `The dashboard at ${this.#host} has not started.`,
    );
  }

  async pageLink(request: PageLinkRequest) {
    const calls = await this.#calls();
    const owner = await this.#ownerOf(request);
    await this.#syncUsers();
    const { secret, untilMs } = await fromThread(calls.invite(owner));
    const { address, problem } = await this.#address();
    return {
      url: `${address}/#login=${secret}`,
      validUntil: new Date(untilMs).toISOString(),
      problem,
    };
  }

  async pageLogOut(request: PageLinkRequest) {
    const calls = await this.#calls();
    return { ended: await fromThread(calls.logOut(await this.#ownerOf(request))) };
  }

  /** Call this after the children have stopped. */
  async close(): Promise<void> {
    await this.#inTurn.idle();
    this.#socket.close();
  }

  /** Rejects with MESH_ERR_INSPECT_LOGIN for an unknown user. */
  async #ownerOf({ person: user, operator = 'operator' }: PageLinkRequest): Promise<Owner> {
    if (user === undefined) return { name: operator, isOperator: true };
    const found = (await readUsers(this.#parts.paths.home)).find(({ name }) => name === user);
    if (found === undefined)
      throw dashboardError('MESH_ERR_INSPECT_LOGIN', `This mesh has no user named ${user}.`, {
        hint: 'List all users with `mesh access ls`, or omit the name to get a link with full access.',
      });
    const { name, since } = found;
    return { name, isOperator: false, ...(since !== undefined && { since }) };
  }

  /** The dashboard's URL, and the reason if it is not reachable yet. */
  async #address(): Promise<{ readonly address: string; readonly problem: string | null }> {
    const { edgeUrl, httpsPort } = await this.#info();
    const host = this.#host;
    if (host.endsWith('.localhost'))
      return { address: `http://${host}:${new URL(edgeUrl).port}`, problem: null };
    if (httpsPort === undefined)
      return {
        address: `https://${host}`,
        problem:
          'The mesh does not serve HTTPS. Set `listen` and `acme_email`, unless an upstream proxy terminates TLS.',
      };
    const address = `https://${host}${httpsPort === 443 ? '' : `:${httpsPort}`}`;
    const { validUntil = null, problem = null } = this.#parts.https?.certificateOf(host) ?? {};
    if (validUntil !== null) return { address, problem: null };
    const why =
      problem === null
        ? 'Its certificate is being requested.'
        : `There is no certificate for ${host}: ${problem.replace(/\.$/, '')}.`;
    return { address, problem: why };
  }

  /**
   * Serves the dashboard until `signal` is aborted. Rejects if the thread fails to start or exits.
   */
  async #run(signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    const { routes } = this.#parts;
    const aborted = once(signal, 'abort');
    const { session, ended } = await (this.#served = this.#serve());
    if (!signal.aborted) publishDashboard(routes, this.#host, this.#socket.path);
    await Promise.race([ended, aborted]);
    publishDashboard(routes, this.#host);
    await session.close();
    if (!signal.aborted)
      throw inspectError(
        'MESH_ERR_INSPECT_FAILED',
        `The dashboard thread for ${this.#host} exited.`,
      );
  }

  async #serve(): Promise<Served> {
    const { tree, paths } = this.#parts;
    const { port1, port2 } = new MessageChannel();
    const users = await this.#readUsers();
    const options: DashboardThreadOptions = {
      title: this.#host,
      hasMesh: true,
      pageDir: await DASHBOARD.pageDir(),
      host: this.#host,
      socket: this.#socket.path,
      logins: loginsPath(paths.home),
      people: users,
      port: port2,
    };
    const started = new Worker(new URL('./dashboard.worker.ts', import.meta.url), {
      workerData: options,
      transferList: [port2],
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MB_MAX },
    });
    const calls = callsOverPort<DashboardThread, Record<string, never>>(port1, {});
    port1.unref();
    const { worker } = await serveInThread(started, this.#socket.path);
    const ended = new Promise<void>((resolve) => void worker.once('exit', () => resolve()));
    this.#users = JSON.stringify(users);

    const session = new Session(tree, this.#sources);
    session.serveBy(worker, DASHBOARD);
    return { session, calls, ended };
  }

  async #readUsers(): Promise<readonly User[] | null> {
    try {
      const users = await readUsers(this.#parts.paths.home);
      this.#isListUnreadable = false;
      return users;
    } catch (error) {
      if (!this.#isListUnreadable) this.#parts.ports.warn(`the dashboard at ${this.#host}`, error);
      this.#isListUnreadable = true;
      return null;
    }
  }

  async #syncUsers(): Promise<void> {
    const users = await this.#readUsers();
    const text = JSON.stringify(users);
    if (text === this.#users) return;
    try {
      await (await this.#calls()).setPeople(users);
      this.#users = text;
    } catch {
      // The thread has exited. Its supervisor logs that, and the next thread receives the list.
    }
  }
}
