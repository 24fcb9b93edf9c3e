/**
 * The page at a host of its own: a thread that serves it on a Unix socket, and a route of the edge that leads there.
 * Where the thread ends by itself, another one takes its place.
 */
import { join } from 'node:path';
import { MessageChannel, Worker } from 'node:worker_threads';
import { pause } from '../../../machines/kernel/clock.ts';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { inspectError } from '../../inspector/errors.ts';
import { serveInThread } from '../../inspector/inspector.ts';
import { pageDir } from '../../inspector/page-dir.ts';
import { type InspectorSources, Session } from '../../inspector/session.ts';
import { openSocketPath } from '../../system/socket/socket-path.ts';
import type { Remote } from '../../system/process-calls.ts';
import type { MeshInfo } from '../../workload/mesh-status.ts';
import { readPeople } from '../access/people.ts';
import type { Person } from '../access/rights.ts';
import type { MeshParts } from '../compose.ts';
import type { Owner } from './logins.ts';
import type { PageControl, PageLinkRequest } from './page-control.ts';
import { publishPage } from './page-host.ts';
import type { PageThread, PageThreadOptions } from './page.worker.ts';
import { callsOverPort } from './port-calls.ts';

/** Megabytes of heap of its thread; beyond that it ends, and nothing else does. */
const HEAP_MB_MAX = 1_024;
/** Between two looks at who has access. */
const PEOPLE_MS = 1_000;
/** Before another thread starts; twice as long after each that did not serve. */
const RESTART_MS_MIN = 1_000;
const RESTART_MS_MAX = 60_000;

interface Served {
  readonly session: Session;
  readonly calls: Remote<PageThread>;
  readonly ended: Promise<void>;
}

export interface TeamPage extends PageControl {
  close(): Promise<void>;
}

/** `info`: of the running mesh, for the addresses of links. */
export function openTeamPage(
  parts: MeshParts,
  sources: InspectorSources,
  info: () => Promise<MeshInfo>,
): TeamPage {
  return parts.pageHost === undefined
    ? { pageLink: noHost, pageLogOut: noHost, close: async () => undefined }
    : new ServedPage(parts, parts.pageHost, sources, info);
}

const noHost = (): Promise<never> =>
  Promise.reject(
    inspectError('MESH_ERR_INSPECT_NO_HOST', 'The page of this mesh has no host of its own.'),
  );

/** The thread says in one sentence what went wrong, mostly with the file of the logins. MESH_ERR_INSPECT_FAILED. */
async function answered<Answer>(call: Promise<Answer>): Promise<Answer> {
  try {
    return await call;
  } catch (cause) {
    const found = errorMessage(cause);
    throw inspectError('MESH_ERR_INSPECT_FAILED', `The page did not do that: ${found}`);
  }
}

class ServedPage implements TeamPage {
  readonly #parts: MeshParts;
  readonly #host: string;
  readonly #sources: InspectorSources;
  readonly #info: () => Promise<MeshInfo>;
  readonly #closing = new AbortController();
  readonly #socket: { readonly path: string; close(): void };
  #served: Promise<Served>;
  /** As the thread was told them last. */
  #people = '';
  /** Whether the list of people could not be read the last time. */
  #isListBad = false;
  #timer: NodeJS.Timeout | undefined;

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
    // Other processes of the edge reach it, too.
    this.#socket = { path: path.replace('/proc/self/', `/proc/${process.pid}/`), close };
    this.#served = this.#serve();
    void this.#keepServing();
    this.#timer = setInterval(() => void this.#tellPeople(), PEOPLE_MS).unref();
  }

  async pageLink(request: PageLinkRequest) {
    const { calls } = await this.#served;
    const owner = await this.#ownerOf(request);
    await this.#tellPeople();
    const { secret, untilMs } = await answered(calls.invite(owner));
    const { address, problem } = await this.#address();
    return {
      url: `${address}/#login=${secret}`,
      validUntil: new Date(untilMs).toISOString(),
      problem,
    };
  }

  async pageLogOut(request: PageLinkRequest) {
    const { calls } = await this.#served;
    return { ended: await answered(calls.logOut(await this.#ownerOf(request))) };
  }

  async close(): Promise<void> {
    this.#closing.abort();
    clearInterval(this.#timer);
    publishPage(this.#parts.routes, this.#host);
    try {
      await (await this.#served).session.close();
    } catch {
      // It did not start, as the log says, and has nothing to close.
    }
    this.#socket.close();
  }

  /** MESH_ERR_INSPECT_LOGIN for somebody who has no access. */
  async #ownerOf({ person, operator = 'operator' }: PageLinkRequest): Promise<Owner> {
    if (person === undefined) return { name: operator, isOperator: true };
    const found = (await readPeople(this.#parts.paths.home)).find(({ name }) => name === person);
    if (found === undefined)
      throw inspectError('MESH_ERR_INSPECT_LOGIN', `This mesh knows nobody called ${person}.`, {
        hint: 'See all people with `mesh access ls`, or leave the name out for a link with all rights.',
      });
    const { name, since } = found;
    return { name, isOperator: false, ...(since !== undefined && { since }) };
  }

  /** Where browsers find the page, and why they do not yet. */
  async #address(): Promise<{ readonly address: string; readonly problem: string | null }> {
    const { edgeUrl, httpsPort } = await this.#info();
    const host = this.#host;
    if (host.endsWith('.localhost'))
      return { address: `http://${host}:${new URL(edgeUrl).port}`, problem: null };
    if (httpsPort === undefined)
      return {
        address: `https://${host}`,
        problem:
          'The mesh serves no HTTPS itself. Set `listen` and `acme_email`, unless a proxy in front does it.',
      };
    const address = `https://${host}${httpsPort === 443 ? '' : `:${httpsPort}`}`;
    const { validUntil = null, problem = null } = this.#parts.https?.certificateOf(host) ?? {};
    if (validUntil !== null) return { address, problem: null };
    const why =
      problem === null
        ? 'Its certificate is being ordered.'
        : `There is no certificate for ${host}: ${problem.replace(/\.$/, '')}.`;
    return { address, problem: why };
  }

  /** For as long as the mesh runs. */
  async #keepServing(): Promise<void> {
    const { clock, ports, routes } = this.#parts;
    for (let pauseMs = RESTART_MS_MIN; ; pauseMs = Math.min(RESTART_MS_MAX, pauseMs * 2)) {
      try {
        const { ended } = await this.#served;
        pauseMs = RESTART_MS_MIN;
        if (this.#closing.signal.aborted) return;
        publishPage(routes, this.#host, this.#socket.path);
        await ended;
        if (!this.#closing.signal.aborted)
          ports.warn(`the page at ${this.#host}`, 'Its thread has ended. Another one starts.');
      } catch (error) {
        ports.warn(`the page at ${this.#host}`, error);
      }
      if (this.#closing.signal.aborted) return;
      publishPage(routes, this.#host);
      await pause(clock, pauseMs, this.#closing.signal);
      if (this.#closing.signal.aborted) return;
      this.#served = this.#serve();
    }
  }

  async #serve(): Promise<Served> {
    const { tree, paths } = this.#parts;
    const { port1, port2 } = new MessageChannel();
    const people = await this.#readPeople();
    const options: PageThreadOptions = {
      title: this.#host,
      hasMesh: true,
      pageDir: await pageDir(),
      host: this.#host,
      socket: this.#socket.path,
      logins: join(paths.home, 'logins.json'),
      people,
      port: port2,
    };
    const started = new Worker(new URL('./page.worker.ts', import.meta.url), {
      workerData: options,
      transferList: [port2],
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MB_MAX },
    });
    const calls = callsOverPort<PageThread, Record<string, never>>(port1, {});
    port1.unref();
    const { worker } = await serveInThread(started, this.#socket.path);
    const ended = new Promise<void>((resolve) => void worker.once('exit', () => resolve()));
    this.#people = JSON.stringify(people);
    return { session: new Session(tree, worker, this.#sources), calls, ended };
  }

  async #readPeople(): Promise<readonly Person[] | null> {
    try {
      const people = await readPeople(this.#parts.paths.home);
      this.#isListBad = false;
      return people;
    } catch (error) {
      if (!this.#isListBad) this.#parts.ports.warn(`the page at ${this.#host}`, error);
      this.#isListBad = true;
      return null;
    }
  }

  async #tellPeople(): Promise<void> {
    const people = await this.#readPeople();
    const text = JSON.stringify(people);
    if (text === this.#people) return;
    try {
      await (await this.#served).calls.setPeople(people);
      this.#people = text;
    } catch {
      // The thread has ended, which is logged where another one is started; that one is told.
    }
  }
}
