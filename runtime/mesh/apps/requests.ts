/**
 * Carries out the requests that this server has accepted. A command runs as an actor of the
 * `rollout` machine, and its request in the fabric orders it among the commands of all servers.
 */
import type { WorkloadPorts } from '../../../actors/workload/ports/instance.ts';
import { ROLLOUTS } from '../../../actors/workload/paths.ts';
import type { Condition, NotAdmitted } from '../../../actors/workload/ports/fabric.ts';
import {
  requestChild,
  type RequestPort,
  type RequestSteps,
} from '../../../actors/workload/rollout.actor.ts';
import { pause } from '../../../machines/kernel/clock.ts';
import { CodedError, codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { fabricError, requestError } from '../../../machines/workload/fabric-errors.ts';
import type { Origin, Outcome, Reason } from '../../../machines/workload/plan.ts';
import {
  blockerOf,
  formatLost,
  isInTheWay,
  requestView,
  type OpenRequest,
  type RequestKind,
  type RequestView,
  type WantedClaim,
} from '../../../machines/workload/requests.ts';
import type { NextStep } from '../../../machines/workload/rollout.machine.ts';
import type { Tree } from '../../../supervisor/index.ts';
import type { Servers } from '../servers/servers.ts';
import type { DeferrableFiles } from './deferrable-files.ts';
import {
  QUEUE_TIMEOUT_MS,
  RELEASE_TIMEOUT_MS,
  SHORT_QUEUE_TIMEOUT_MS,
} from '../control/operations.ts';

/** How often a queued request asks whether its turn has come. */
export const QUEUE_POLL_MS = 200;
/** Each new draft means that another command has succeeded, and an app has fewer open requests than this. */
const DRAFTS_MAX = 300;
/** A release command has been stopped by then, even on a server that is cut off. */
const CLAIM_MS = RELEASE_TIMEOUT_MS + 60_000;

interface Parts extends Pick<WorkloadPorts, 'fabric' | 'clock'> {
  readonly ports: Pick<WorkloadPorts, 'random'>;
  readonly tree: Tree;
  readonly server: string;
  readonly servers: Servers | undefined;
  readonly files: DeferrableFiles;
}

/** A change to one app. It is drafted from the current state, and again if that has changed. */
export interface Command<Result> {
  readonly app: string;
  readonly kind: 'deployment' | 'rollback' | 'adjustment';
  readonly origin: Origin | undefined;
  /** Whether its caller waits as long as a release command can take. Default: false. */
  readonly isPatient?: boolean;
  /** Aborts when the caller has gone. That ends the request only while it is queued. */
  readonly signal?: AbortSignal | undefined;
  /** Drafts and checks the change. `id` is its request. */
  check(id: string): Promise<Checked<Result>>;
}

export interface Checked<Result> {
  /** True if the change is right in any state of the app. Default: false. */
  readonly isUnconditional?: boolean;
  rescue(): Promise<Ready<Result>>;
}

export interface Ready<Result> {
  readonly release?: { readonly claim: WantedClaim; run(): Promise<void> };
  publish(condition: Condition): Promise<Result | NotAdmitted>;
}

interface Turn {
  readonly basis?: string | undefined;
  readonly claim?: WantedClaim | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Default: as long as a release command can take. */
  readonly timeoutMs?: number;
}

/** A request that is open until it is disposed. */
export interface Opened extends AsyncDisposable {
  readonly id: string;
  /** Resolves when the request may go on, or its draft is stale. */
  awaitTurn(app: string, turn?: Turn): Promise<'admitted' | 'stale'>;
}

export const overtakenError = (app: string): CodedError =>
  requestError(
    'MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN',
    `A newer command for ${app} has replaced this one.`,
    {
      hint: `See \`mesh history ${app}\` for the newer command.`,
      details: { app },
    },
  );

const BUSY_WITH: Readonly<Record<RequestKind, string>> = {
  deployment: 'is being deployed',
  rollback: 'is being rolled back',
  project: 'is being deployed',
  adjustment: 'is being changed',
  data: 'is getting new data',
  removal: 'is being removed',
};

const CANCELLED: Reason = {
  code: 'MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN',
  message: 'The release command succeeded, but a newer command had cancelled the deployment.',
};

const INTERRUPTED: Reason = {
  code: 'MESH_ERR_FABRIC_RELEASE',
  message: 'The release command was interrupted, because its server stopped or was lost.',
};

export class Requests implements RequestPort {
  readonly #mesh: () => Parts;
  /** The requests that this process carries out. */
  readonly #open = new Set<string>();
  readonly #steps = new Map<string, RequestSteps>();

  constructor(mesh: () => Parts) {
    this.#mesh = mesh;
  }

  stepsOf(id: string): RequestSteps | undefined {
    return this.#steps.get(id);
  }

  /** Rejects with MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN for a step of a request that was cancelled. */
  async open(apps: readonly string[], kind: RequestKind, given?: Origin): Promise<Opened> {
    const { fabric, ports, server, clock } = this.#mesh();
    const { request: stepOf, ...origin } = given ?? {};
    const id = ports.random.hex(8);
    const request = { id, kind, server, sinceMs: clock.now(), ...(given && { origin }) };
    this.#open.add(id);
    try {
      if (!(await fabric.openRequest(apps, { ...request, ...(stepOf && { stepOf }) })))
        throw overtakenError(apps.join(', '));
      // An adjustment does not wait for a volume swap, so the next sweep would be too late for it.
      await this.sweep(apps);
    } catch (error) {
      this.#open.delete(id);
      throw error;
    }
    // `sweep` records what has become of a deployment's release command.
    const isOver = (one: OpenRequest): boolean =>
      one.id === id && !one.failure && (kind === 'adjustment' || !one.claim);
    return {
      id,
      awaitTurn: (app, turn) => this.#awaitTurn(app, id, turn),
      [Symbol.asyncDispose]: async () => {
        try {
          for (const app of apps)
            if ((await fabric.requests(app)).some(isOver)) await fabric.closeRequest(app, id);
        } catch {
          // `sweep` closes it once the fabric works again, and reports if it does not.
        } finally {
          this.#open.delete(id);
        }
      },
    };
  }

  async #awaitTurn(app: string, id: string, turn: Turn = {}): Promise<'admitted' | 'stale'> {
    const { fabric, clock } = this.#mesh();
    const { basis, claim, signal, timeoutMs = QUEUE_TIMEOUT_MS } = turn;
    const deadlineMs = clock.monotonicNow() + timeoutMs;
    for (;;) {
      const wanted = claim && { ...claim, sinceMs: clock.now() };
      const admission = await fabric.admit(app, { id, ...(basis && { basis }) }, wanted);
      if (admission === 'cancelled') throw overtakenError(app);
      if (admission !== 'queued') return admission;
      if (clock.monotonicNow() > deadlineMs) throw await this.#busy(app, id, claim !== undefined);
      await pause(clock, QUEUE_POLL_MS, signal);
      if (signal?.aborted) throw interrupted(app);
    }
  }

  async #busy(app: string, id: string, releases: boolean): Promise<Error> {
    const all = await this.#mesh().fabric.requests(app);
    const own = all.find((one) => one.id === id);
    const blocker = own && blockerOf(all, own, releases);
    const view = blocker && this.viewOf(blocker);
    if (view?.expires) return busyError(app, 'waits for a release command', formatLost(view));
    const { claim, kind = 'adjustment' } = blocker ?? {};
    return busyError(app, claim ? 'is running its release command' : BUSY_WITH[kind]);
  }

  /** Resolves when the command has published its change. */
  async carryOut<Result>(command: Command<Result>): Promise<Result> {
    const { app, kind, origin } = command;
    const mesh = this.#mesh();
    const request = await this.open([app], kind, origin);
    const run = new CommandRun(mesh, command, request, (one) => this.isLost(one));
    this.#steps.set(request.id, run);
    try {
      const started = await mesh.tree.startChild(ROLLOUTS, requestChild(app, request.id));
      if (!started.ok) throw interrupted(app);
      await new Promise((ended) => mesh.tree.monitor(started.path, ended));
      return await run.result();
    } finally {
      this.#steps.delete(request.id);
      // A release command outlives its actor, and keeps its claim until it has exited.
      if (run.releasing) void run.releasing.then(() => this.#open.delete(request.id));
      else await request[Symbol.asyncDispose]();
    }
  }

  async sweep(apps?: readonly string[]): Promise<void> {
    const { fabric, files } = this.#mesh();
    for (const app of apps ?? (await fabric.appsWithRequests())) {
      const all = await fabric.requests(app);
      for (const request of all)
        // The release command of the previous runtime may still be exiting.
        if (this.#isAbandoned(request, all) && !(request.claim && files.isDeferring()))
          await fabric.closeRequest(app, request.id, INTERRUPTED);
    }
  }

  /** The requests for an app, without those that only keep a place for a lost server. */
  async inProgress(app: string): Promise<readonly OpenRequest[]> {
    const all = await this.#mesh().fabric.requests(app);
    return all.filter((one) => one.claim !== undefined || !this.isLost(one));
  }

  /** Whether no process is known to carry out the request. */
  isLost({ id, server }: OpenRequest): boolean {
    const { server: own, servers } = this.#mesh();
    return server === own ? !this.#open.has(id) : servers?.others().includes(server) !== true;
  }

  viewOf(request: OpenRequest): RequestView {
    const { server, claim, failure } = request;
    const isHeld = claim && !failure && server !== this.#mesh().server && this.isLost(request);
    const expires = isHeld && new Date(claim.sinceMs + CLAIM_MS).toISOString();
    return { ...requestView(request), ...(expires && { expires }) };
  }

  /**
   * A lost server may only be cut off, and then continues its commands. So its requests keep their
   * places until a newer command replaces them, or has to wait for them.
   */
  #isAbandoned(request: OpenRequest, all: readonly OpenRequest[]): boolean {
    const { server: own, servers, clock } = this.#mesh();
    const { server, claim, failure, fate, isQueued } = request;
    if (!this.isLost(request)) return false;
    if (server === own || failure || !servers?.members.has(server)) return true;
    // It may still be running the release command.
    if (claim) return clock.now() > claim.sinceMs + CLAIM_MS;
    const others = all.filter((one) => !this.isLost(one));
    // A queued request needs the quorum all the time, so it has failed by now.
    return isQueued === true || fate === 'cancelled' || isInTheWay(all, request, others);
  }
}

export const busyError = (app: string, state: string, hint?: string): Error =>
  fabricError('MESH_ERR_FABRIC_APP_RUNNING', `Cannot change ${app} now: it ${state}.`, {
    hint: hint ?? `Try again when that has finished. To check: mesh status ${app}`,
    details: { app },
  });

const interrupted = (app: string): Error =>
  fabricError('MESH_ERR_FABRIC_UNAVAILABLE', `The command for ${app} was interrupted.`, {
    hint: `Check \`mesh status ${app}\`, then run the command again.`,
    details: { app },
  });

/** One command on its way through `preparing`. */
class CommandRun<Result> implements RequestSteps {
  /** Set while the release command runs. It never rejects. */
  releasing: Promise<unknown> | undefined;
  readonly #mesh: Parts;
  readonly #command: Command<Result>;
  readonly #request: Opened;
  readonly #isLost: Requests['isLost'];
  #drafts = 0;
  #basis: string | undefined;
  #checked: Checked<Result> | undefined;
  #ready: Ready<Result> | undefined;
  /** The package whose release command has succeeded. */
  #released: string | undefined;
  #mustWait = false;
  #publishing: Promise<Result | NotAdmitted> | undefined;
  #error: unknown;
  /** The error as the history gets it. */
  #failure: Reason | undefined;

  constructor(mesh: Parts, command: Command<Result>, request: Opened, isLost: Requests['isLost']) {
    this.#mesh = mesh;
    this.#command = command;
    this.#request = request;
    this.#isLost = isLost;
  }

  /** To be called once the actor has ended. A write that was under way then still counts. */
  async result(): Promise<Result> {
    const published = await this.#publishing;
    if (published !== undefined && typeof published !== 'string') return published;
    throw this.#error ?? interrupted(this.#command.app);
  }

  check = (): Promise<void> =>
    this.#step(async () => {
      const [{ fabric }, { app }] = [this.#mesh, this.#command];
      while (++this.#drafts <= DRAFTS_MAX) {
        // Read first, so that any later change makes the draft stale.
        const basis = await fabric.basis(app);
        try {
          this.#checked = await this.#command.check(this.#request.id);
          this.#basis = this.#checked.isUnconditional ? undefined : basis;
          return;
        } catch (error) {
          // A refusal can be as stale as a draft.
          if (basis === (await fabric.basis(app))) throw error;
        }
      }
      throw busyError(app, 'keeps changing');
    });

  rescue = (): Promise<void> =>
    this.#step(async () => void (this.#ready = await this.#checked?.rescue()));

  awaitTurn = (stopped: AbortSignal): Promise<NextStep> =>
    this.#step(async () => {
      const { app, isPatient, signal: left } = this.#command;
      const wanted = this.#ready?.release?.claim;
      const claim = wanted?.digest === this.#released ? undefined : wanted;
      if (claim === undefined && !this.#mustWait) return 'publish';
      const admission = await this.#request.awaitTurn(app, {
        basis: this.#basis,
        claim,
        signal: left && !this.#released ? AbortSignal.any([stopped, left]) : stopped,
        ...(!isPatient && { timeoutMs: SHORT_QUEUE_TIMEOUT_MS }),
      });
      return admission === 'stale' ? 'draft' : claim ? 'release' : 'publish';
    });

  release = async (): Promise<void> => {
    const release = this.#ready?.release;
    const running = this.#step(async () => release?.run(), 'MESH_ERR_FABRIC_RELEASE');
    this.releasing = Promise.allSettled([running]);
    await running.finally(() => (this.releasing = undefined));
    this.#released = release?.claim.digest;
  };

  publish = (): Promise<NextStep> =>
    this.#step(async () => {
      const condition = { id: this.#request.id, ...(this.#basis && { basis: this.#basis }) };
      this.#publishing = this.#ready?.publish(condition);
      const published = await this.#publishing;
      if (published === 'cancelled') throw overtakenError(this.#command.app);
      this.#mustWait ||= published === 'queued';
      return typeof published === 'string' ? 'draft' : 'end';
    });

  record = async (): Promise<Outcome> => {
    const { app } = this.#command;
    const isOvertaken = codeOf(this.#error) === 'MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN';
    const { fabric } = this.#mesh;
    // A user who has lost their access must not create an app.
    const isRefused =
      codeOf(this.#error) === 'MESH_ERR_ACCESS_REFUSED' && !(await fabric.plan(app));
    const failure = isOvertaken ? CANCELLED : (this.#failure ?? INTERRUPTED);
    const lost = (await fabric.requests(app)).filter(this.#isLost).map(({ id }) => id);
    await fabric.closeRequest(app, this.#request.id, isRefused ? undefined : failure, lost);
    return isOvertaken ? 'superseded' : 'failed';
  };

  async #step<Output>(work: () => Promise<Output>, code?: string): Promise<Output> {
    try {
      return await work();
    } catch (error) {
      // A check can fail only because a newer command has removed or changed the app.
      const isCancelled = code === undefined && (await this.#isCancelled());
      this.#error = isCancelled ? overtakenError(this.#command.app) : error;
      this.#failure = reasonOf(error, code);
      this.#publishing = undefined;
      throw error;
    }
  }

  async #isCancelled(): Promise<boolean> {
    const all = await this.#mesh.fabric.requests(this.#command.app).catch(() => []);
    return all.some(({ id, fate }) => id === this.#request.id && fate === 'cancelled');
  }
}

function reasonOf(error: unknown, code = codeOf(error) ?? 'MESH_ERR_CONTROL_INTERNAL'): Reason {
  const isOfRelease = error instanceof CodedError && error.code === 'MESH_ERR_FABRIC_RELEASE';
  return { ...(isOfRelease && error.details), code, message: errorMessage(error) };
}
