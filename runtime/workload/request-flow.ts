/**
 * Records a sample of the requests that the proxy routes. It reads the access log's batches while a
 * sample is being taken, so the proxy does no extra work, and all of its processes are covered.
 */
import type { Clock, TimerId } from '../../machines/kernel/clock.ts';
import { jsonIn } from '../../machines/kernel/json.ts';
import { counted } from '../../machines/kernel/quantities.ts';
import { EDGE } from '../../actors/workload/paths.ts';
import { FlowRecord, type FlowSource, type StepReport } from '../library/flows/flow-log.ts';
import type { FlowParticipant } from '../library/flows/flow.types.ts';
import type { AccessFiles } from './logs/access-files.fs.ts';

/** Long enough to switch to a terminal and send a request. */
const SAMPLE_MS = 30_000;
/** Enough to see round robin go around. */
const REQUESTS_PER_APP_MAX = 10;
const APPS_MAX = 20;

/** The fields of an access log line that a flow shows. */
interface AccessLine {
  readonly ts: number;
  readonly duration: number;
  readonly status: number;
  readonly app?: string;
  readonly instance?: string;
  readonly request?: { readonly method?: string; readonly uri?: string };
  readonly error?: { readonly code?: string };
}

export interface RequestFlowsOptions {
  readonly tree: FlowSource;
  readonly clock: Clock;
  readonly accessLog: Pick<AccessFiles, 'onLines'>;
  /** Returns the number of an app's instances in the routing table. */
  readonly endpointsOf: (app: string) => number;
  /** Returns the agent that runs an instance, unless it is on another server. */
  readonly agentOf: (instance: string) => string | undefined;
}

export class RequestFlows {
  readonly #options: RequestFlowsOptions;
  /** One flow per app of the current sample. */
  readonly #samples = new Map<string, { readonly flow: FlowRecord; count: number }>();
  #timer: TimerId;
  #detach: (() => void) | undefined;

  constructor(options: RequestFlowsOptions) {
    this.#options = options;
  }

  /** Starts a new sample, and returns its duration in milliseconds. */
  start(): number {
    this.stop();
    const { accessLog, clock } = this.#options;
    const { onLines } = accessLog;
    accessLog.onLines = (name, lines) => {
      onLines?.(name, lines);
      this.#read(name, lines);
    };
    this.#detach = () => (accessLog.onLines = onLines);
    this.#timer = clock.setTimeout(() => this.stop(), SAMPLE_MS);
    return SAMPLE_MS;
  }

  stop(): void {
    this.#options.clock.clearTimeout(this.#timer);
    this.#detach?.();
    this.#detach = undefined;
    for (const { flow } of this.#samples.values()) if (flow.isRunning) flow.setOutcome('succeeded');
    this.#samples.clear();
  }

  #read(name: string, lines: string): void {
    const known = this.#samples.get(name);
    if (known === undefined && this.#samples.size >= APPS_MAX) return;
    for (const text of lines.split('\n', REQUESTS_PER_APP_MAX - (known?.count ?? 0))) {
      const line = jsonIn(text) as AccessLine | undefined;
      if (line?.request === undefined) continue;
      const title = line.app ? `Requests to ${line.app}` : 'Requests that matched no app';
      const sample = this.#samples.get(name) ?? {
        flow: new FlowRecord()
          .open('request', title)
          .declare({ id: 'client', name: 'Client' }, { id: 'edge', name: 'Edge' }),
        count: 0,
      };
      this.#samples.set(name, sample);
      this.#record(sample.flow, line);
      if (++sample.count === REQUESTS_PER_APP_MAX) sample.flow.setOutcome('succeeded');
    }
  }

  #record(
    flow: FlowRecord,
    { ts, duration, status, app, instance, request, error }: AccessLine,
  ): void {
    const { tree, endpointsOf, agentOf } = this.#options;
    const { method = 'Invalid request', uri = '' } = request ?? {};
    const [actors, endMs] = [[`${EDGE}/listener`], ts * 1_000];
    const step = (from: string, to: string, name: string, more?: Partial<StepReport>): void =>
      flow.step(tree, { from, to, name, atMs: endMs - duration * 1_000, ...more });
    const reply = {
      atMs: endMs,
      isReply: true,
      ...((error ?? status >= 500) && { isFailure: true as const }),
    } as const;
    // The query string may hold a token.
    step('client', 'edge', method, { detail: uri.split('?', 1)[0] ?? '', actors });
    if (app !== undefined)
      step('edge', 'edge', 'Endpoints', { detail: counted(endpointsOf(app), 'instance'), actors });
    if (instance !== undefined) {
      const group = agentOf(instance);
      const lane: FlowParticipant = { id: instance, name: instance, ...(group && { group }) };
      flow.declare(lane);
      step('edge', instance, 'Proxy', { detail: method });
      if (error === undefined) step(instance, 'edge', String(status), reply);
    }
    const detail = `${error?.code ?? 'X-Mycelium-Edge'}, ${(duration * 1_000).toFixed(1)} ms`;
    step('edge', 'client', String(status), { ...reply, detail });
  }
}
