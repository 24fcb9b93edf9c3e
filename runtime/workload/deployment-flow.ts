/** Records each deployment as a flow, by observing the ports through which commands, agents and the edge act. */
import {
  EDGE,
  ROLLOUTS,
  agentPath,
  instancePath,
  pairId,
  pairPath,
  rolloutId,
} from '../../actors/workload/paths.ts';
import type { EdgeTarget } from '../../actors/workload/ports/edge.ts';
import type { Fabric } from '../../actors/workload/ports/fabric.ts';
import type { WorkloadPorts } from '../../actors/workload/ports/instance.ts';
import type { Clock } from '../../machines/kernel/clock.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { counted } from '../../machines/kernel/quantities.ts';
import type { InstanceRecord } from '../../machines/workload/instance-record.ts';
import type { InstanceChange } from '../../machines/workload/instance-rules.ts';
import {
  isSameRevision,
  type Assignment,
  type Outcome,
  type Plan,
  type PlanRequest,
  type Slot,
  type SlotReport,
  type SlotState,
} from '../../machines/workload/plan.ts';
import {
  FlowRecord,
  addFlowSource,
  addFlowsOnDemand,
  type FlowSource,
  type StepReport,
} from '../library/flows/flow-log.ts';
import type { FlowOutcome, FlowParticipant } from '../library/flows/flow.types.ts';
import type { AccessFiles } from './logs/access-files.fs.ts';
import { PublishFlows } from './publish-flow.ts';
import { RequestFlows } from './request-flow.ts';

const LANES = ['CLI', 'Repo', 'Fabric', 'Edge'].map((name) => ({ id: name.toLowerCase(), name }));
const LISTENER = `${EDGE}/listener`;

const OUTCOMES: Readonly<Record<Exclude<Outcome, 'pending'>, FlowOutcome>> = {
  succeeded: 'succeeded',
  reverted: 'failed',
  failed: 'failed',
  superseded: 'superseded',
  stopped: 'superseded',
};

/** Other slot states repeat what an arrow has already shown. */
const SLOT_FAILURES: ReadonlySet<SlotState> = new Set(['backing_off', 'crash_looping', 'failed']);

type Arrow = Omit<StepReport, 'from' | 'to' | 'actors'>;
/** `agent` and `service` are the lanes of the slot's own agent. */
type Lane = 'agent' | 'service' | 'repo' | 'fabric' | 'edge';

/** A command whose plan the fabric is about to commit. */
type Command = PlanRequest | { readonly app: string; readonly name: 'Configure' | 'StopApp' };

interface App {
  plan: Plan;
  /** The newest flow. It also receives later events, such as a crash and the respawn. */
  flow?: FlowRecord;
  /** The plan that started `flow`, if it replaces running instances. */
  green?: Plan | undefined;
  /** Stops waiting for the deployment's outcome. Undefined if the flow did not start with a plan. */
  unwatch?: (() => void) | undefined;
  /** The number of the app's instances in the edge's routing table. */
  endpoints?: number;
  /** The last assignment and report of each slot, and the edge's targets. They are sent again without a change. */
  readonly seen: Map<string, string>;
}

/** The deployment flows of one mesh. */
export class DeploymentFlows {
  readonly #tree: FlowSource;
  readonly #fabric: Fabric;
  readonly #published: PublishFlows;
  readonly #apps = new Map<string, App>();
  readonly #commands = new Map<string, Command>();
  readonly #agentNames = new Set<string>();
  /** An entry is removed when its instance ends. */
  readonly #instances = new Map<string, InstanceRecord>();
  /** Starting instances by port, until their first health check passes. */
  readonly #probed = new Map<number, { readonly record: InstanceRecord; isProbed: boolean }>();

  /** Create it before anything else watches the fabric, so that a flow exists when the agents receive its plan. */
  constructor({ tree, fabric }: Pick<WorkloadPorts, 'tree' | 'fabric'>, repo: string) {
    [this.#tree, this.#fabric, this.#published] = [tree, fabric, new PublishFlows(tree, repo)];
    addFlowSource(tree);
    let isFirst = true;
    fabric.watchPlans((plans) => {
      const names = new Set(plans.map(({ app }) => app));
      for (const name of this.#apps.keys()) if (!names.has(name)) this.#apps.delete(name);
      for (const plan of plans) this.#onPlan(plan, isFirst);
      isFirst = false;
    });
  }

  /** Offers publish flows and samples of requests, until the result is disposed. */
  onDemand(clock: Clock, accessLog: AccessFiles | undefined): Disposable {
    const requests =
      accessLog &&
      new RequestFlows({
        tree: this.#tree,
        clock,
        accessLog,
        endpointsOf: (app) => this.#apps.get(app)?.endpoints ?? 0,
        agentOf: (instance) => this.#instances.get(instance)?.node,
      });
    const stack = new DisposableStack();
    stack.defer(() => requests?.stop());
    const findPublished = (): void => this.#published.find();
    stack.use(
      addFlowsOnDemand(this.#tree, { findPublished, sampleRequests: () => requests?.start() }),
    );
    return stack;
  }

  /** The fabric for commands. */
  commandFabric(): Fabric {
    const fabric = this.#fabric;
    return {
      ...fabric,
      publishPlan: (request) => this.#run(request, () => fabric.publishPlan(request)),
      publishIf: (request, condition) =>
        this.#run(request, () => fabric.publishIf(request, condition)),
      configure: (app, change) =>
        this.#run({ app, name: 'Configure' }, () => fabric.configure(app, change)),
      configureIf: (app, ...change) =>
        this.#run({ app, name: 'Configure' }, () => fabric.configureIf(app, ...change)),
      stopApp: (app, ...more) =>
        this.#run({ app, name: 'StopApp' }, () => fabric.stopApp(app, ...more)),
    };
  }

  /** The ports for agents and instances. */
  agentPorts(ports: WorkloadPorts): WorkloadPorts {
    const { files, health, processes, requests } = ports;
    return {
      ...ports,
      fabric: this.#agentFabric(ports.fabric),
      files: {
        ...files,
        prepare: async (record, signal) => {
          this.#ofInstance(record, 'agent', 'repo', {
            name: 'Path',
            detail: record.digest.slice(0, 12),
          });
          const prepared = await files.prepare(record, signal);
          this.#ofInstance(record, 'repo', 'agent', { name: 'Verify, Extract', isReply: true });
          return prepared;
        },
      },

      health: {
        probe: async (request, signal) => {
          const probed = this.#probed.get(request.port);
          if (probed === undefined) return health.probe(request, signal);
          // The query string may hold a token.
          const name = request.path === null ? 'TCP connect' : `GET ${request.path.split('?')[0]}`;
          if (!probed.isProbed) this.#ofInstance(probed.record, 'agent', 'service', { name });
          probed.isProbed = true;
          const result = await health.probe(request, signal);
          if (result.ok && this.#probed.delete(request.port))
            this.#ofInstance(probed.record, 'service', 'agent', {
              name: 'HealthOK',
              isReply: true,
            });
          return result;
        },
      },

      processes: {
        ...processes,
        signal: (process, name) => {
          const record = this.#instances
            .values()
            .find((instance) => instance.process?.pid === process.pid);
          if (record && !this.#isReaping(record))
            this.#ofInstance(record, 'agent', 'service', {
              name,
              detail: record.instance,
              isInAction: true,
            });
          return processes.signal(process, name);
        },
      },

      requests: {
        ...requests,
        drain: (instance, options) => {
          const record = this.#instances.get(instance);
          if (record)
            this.#ofInstance(record, 'agent', 'edge', { name: 'Drain', detail: instance });
          return requests.drain(instance, options);
        },
      },

      onInstance: (record, change) => {
        this.#onInstance(record, change);
        ports.onInstance?.(record, change);
      },
    };
  }

  /** Call it when the edge publishes the routes of an app. */
  readonly onRoutes = (name: string, targets: readonly EdgeTarget[]): void => {
    const app = this.#apps.get(name);
    const instances = targets.map(({ instance }) => instance).join();
    if (app === undefined || !isNew(app, 'routes', instances)) return;
    app.endpoints = targets.length;
    const detail = counted(targets.length, 'instance');
    app.flow?.step(this.#tree, {
      from: 'fabric',
      to: 'edge',
      name: 'Endpoints',
      detail,
      actors: [LISTENER],
    });
  };

  #agentFabric(fabric: Fabric): Fabric {
    return {
      ...fabric,
      watchAssignments: (agent, listener) => {
        this.#agentNames.add(agent);
        return fabric.watchAssignments(agent, (assignments) => {
          for (const one of assignments) this.#onAssignment(one);
          listener(assignments);
        });
      },
      recordInstance: async (record) => {
        await fabric.recordInstance(record);
        const { instance, process, port } = record;
        if (process === null) return;
        this.#instances.set(instance, record);
        if (port !== null) this.#probed.set(port, { record, isProbed: false });
        this.#ofInstance(record, 'agent', 'service', { name: 'Start process', detail: instance });
      },
      reportSlot: (report) => {
        this.#onReport(report);
        return fabric.reportSlot(report);
      },
      promote: (endpoint, previous) => {
        const record = this.#instances.get(endpoint.instance);
        if (record)
          this.#ofSlot(record, 'agent', 'fabric', {
            name: 'RegisterEndpoint',
            detail: endpoint.url,
          });
        return fabric.promote(endpoint, previous);
      },
    };
  }

  async #run<Result>(command: Command, commit: () => Promise<Result>): Promise<Result> {
    const { app } = command;
    this.#commands.set(app, command);
    try {
      return await commit();
    } catch (error) {
      if ('digest' in command) this.#refuse(command, codeOf(error));
      throw error;
    } finally {
      if (this.#commands.get(app) === command) this.#commands.delete(app);
    }
  }

  #refuse(request: PlanRequest, code: string | undefined): void {
    const before = this.#apps.get(request.app)?.plan;
    const flow = this.#open(`Deploy ${request.app} ${request.version}`, request, before);
    const detail = code ?? 'internal error';
    flow.step(this.#tree, {
      from: 'fabric',
      to: 'cli',
      name: 'Refused',
      detail,
      isReply: true,
      isFailure: true,
    });
    flow.setOutcome('refused', code);
  }

  #onPlan(plan: Plan, isFirst: boolean): void {
    const known = this.#apps.get(plan.app);
    if (known?.plan.generation === plan.generation) return;
    const app = known ?? { plan, seen: new Map([['routes', '']]) };
    this.#apps.set(plan.app, app);
    // A plan that reverts a failed deployment continues that deployment's flow.
    if (!isFirst && plan.revertOf === null) this.#begin(app, plan, known?.plan);
    app.plan = plan;
  }

  #begin(app: App, plan: Plan, before: Plan | undefined): void {
    const command = this.#commands.get(plan.app);
    // The fabric stops an app itself if its first deployment fails.
    if (plan.intent === 'stop' && command === undefined && app.flow?.isRunning) return;
    app.unwatch?.();
    app.unwatch = undefined;
    if (app.flow?.isRunning) app.flow.setOutcome('superseded');
    const flow = (app.flow = this.#open(titleOf(plan, before, command), command, before));
    const isUpdate =
      plan.intent === 'run' && before?.intent === 'run' && !isSameRevision(before, plan);
    app.green = isUpdate ? plan : undefined;
    const detail = `generation ${plan.generation}`;
    flow.step(this.#tree, {
      from: 'fabric',
      to: 'fabric',
      name: 'Commit plan',
      detail,
      actors: this.#agents(),
    });
    if (plan.intent === 'stop') flow.setOutcome('succeeded');
    else this.#awaitOutcome(app, plan, flow);
  }

  #open(title: string, command?: Command, before?: Plan): FlowRecord {
    // The package's own flow comes first.
    const storedAtMs = command && 'digest' in command && this.#published.deployed(command.digest);
    const flow = new FlowRecord().open('deployment', title).declare(...LANES);
    if (command === undefined) return flow;
    const send = (name: string, detail: string): void =>
      flow.step(this.#tree, { from: 'cli', to: 'fabric', name, detail, actors: this.#agents() });
    if ('name' in command) {
      send(command.name, command.app);
      return flow;
    }
    const { digest, budget, min, max, rollbackTo } = command;
    const isNewPackage = rollbackTo === undefined && digest !== before?.digest;
    // The CLI writes to the repo from its own process.
    const put = { from: 'cli', to: 'repo', name: 'Put', detail: digest.slice(0, 12) };
    if (isNewPackage && storedAtMs)
      flow.step(this.#tree, { ...put, atMs: storedAtMs, isInferred: true });
    if (budget)
      send(
        'SetBudget',
        budget.maxInstances > 0
          ? `at most ${counted(budget.maxInstances, 'instance')}`
          : 'no instance limit',
      );
    send('PublishPlan', `min ${min}, max ${max}`);
    return flow;
  }

  #agents = (): string[] => [...this.#agentNames].slice(0, 3).map(agentPath);

  #awaitOutcome(app: App, { app: name, generation }: Plan, flow: FlowRecord): void {
    const actors = [`${ROLLOUTS}/${rolloutId(name, generation)}`];
    const unwatch = this.#fabric.watchApp(name, (view) => {
      const deployment = view?.deployments.find((one) => one.generation === generation);
      const { outcome = 'stopped', reason } = deployment ?? {};
      if (outcome === 'pending' || !flow.isRunning) return;
      const step = {
        from: 'fabric',
        to: 'cli',
        name: `Deployment ${outcome}`,
        isReply: true,
        actors,
      } as const;
      flow.step(this.#tree, reason ? { ...step, detail: reason.code, isFailure: true } : step);
      flow.setOutcome(OUTCOMES[outcome], reason?.code);
      // `watchApp` may not have returned yet.
      queueMicrotask(() => unwatch());
    });
    app.unwatch = unwatch;
  }

  #onAssignment(assignment: Assignment): void {
    const { node: agent, generation, version, permission } = assignment;
    const app = this.#apps.get(assignment.app);
    if (app === undefined) return;
    const key = `${agent}/${pairId(assignment)}`;
    const isNewPlan = isNew(app, `plan ${key}`, String(generation));
    if (!isNew(app, `permission ${key}`, `${generation} ${permission}`) || !app.flow) return;
    const arrow = isNewPlan
      ? { name: 'Plan', detail: `${version}, ${permission}` }
      : { name: `Permit ${permission}` };
    const actors = [agentPath(agent), `${ROLLOUTS}/${rolloutId(assignment.app, generation)}`];
    this.#ofSlot(assignment, 'fabric', 'agent', arrow, [pairPath(assignment), ...actors]);
  }

  #onReport(report: SlotReport): void {
    const { node: agent, state, reason } = report;
    const app = this.#apps.get(report.app);
    if (!app?.flow || !isNew(app, `report ${agent}/${pairId(report)}`, state)) return;
    const arrow = { name: 'ReportSlot', detail: state, isInAction: true };
    if (state === 'candidate_ready') this.#ofSlot(report, 'agent', 'fabric', arrow);
    else if (SLOT_FAILURES.has(state))
      this.#ofSlot(report, 'agent', 'fabric', { ...arrow, isFailure: true });
    if (app.unwatch !== undefined || app.plan.intent === 'stop') return;
    // A respawn has no deployment whose outcome it could wait for.
    if (state === 'serving') app.flow.setOutcome('succeeded');
    else if (state === 'crash_looping') app.flow.setOutcome('failed', reason?.code);
  }

  #onInstance(record: InstanceRecord, change: InstanceChange): void {
    const { instance } = record;
    const started = this.#instances.get(instance);
    if (started?.port) this.#probed.delete(started.port);
    if (change.type === 'instance.ready') {
      // An instance that was adopted after a restart of the mesh belongs to no flow.
      if (started) this.#ofInstance(record, 'agent', 'agent', { name: 'Ready', isInAction: true });
      else this.#instances.set(instance, record);
    } else if (change.type === 'instance.ended') {
      this.#instances.delete(instance);
      const { reason } = change;
      const cause =
        reason?.signal ??
        (typeof reason?.exitCode === 'number' ? `exit code ${reason.exitCode}` : reason?.code);
      const arrow = {
        detail: cause ?? instance,
        isInAction: true,
        ...(reason && { isFailure: true as const }),
      };
      if (started) this.#ofInstance(record, 'service', 'agent', { ...arrow, name: 'ProcessExit' });
      else this.#ofInstance(record, 'agent', 'agent', { ...arrow, name: 'Launch ended' });
    }
  }

  /** After a process has exited, its group is sent SIGKILL as a precaution. An arrow would suggest a forced stop. */
  #isReaping({ node: agent, instance }: InstanceRecord): boolean {
    const snapshot = this.#tree.snapshotOf(instancePath(agent, instance));
    return snapshot !== undefined && 'value' in snapshot && snapshot.value === 'reaping';
  }

  #ofInstance(record: InstanceRecord, from: Lane, to: Lane, arrow: Arrow): void {
    this.#ofSlot(record, from, to, arrow, [
      instancePath(record.node, record.instance),
      pairPath(record),
    ]);
  }

  #ofSlot(
    slot: Slot | InstanceRecord,
    from: Lane,
    to: Lane,
    arrow: Arrow,
    actors = [pairPath(slot)],
  ): void {
    const app = this.#apps.get(slot.app);
    if (app === undefined) return;
    const { node: group } = slot;
    const { green } = app;
    const isBlue = green !== undefined && 'token' in slot && !isSameRevision(slot, green);
    const idOf = (lane: Lane): string => {
      if (lane === 'service' && isBlue) return `blue:${group}`;
      return lane === 'agent' || lane === 'service' ? `${lane}:${group}` : lane;
    };
    const colour = green && 'token' in slot && ({ colour: isBlue ? 'blue' : 'green' } as const);
    // The app was deployed before this process started.
    app.flow ??= this.#open(`Respawn ${slot.app} ${app.plan.version}`);
    app.flow
      .declare(
        { id: idOf('agent'), name: 'Agent', group },
        ...this.#serviceLanes(slot, green, isBlue ? slot : undefined),
      )
      .step(this.#tree, { ...arrow, ...colour, from: idOf(from), to: idOf(to), actors });
  }

  /** In an update, an agent's old and new instances each have a lane. */
  #serviceLanes(
    { app, node: group }: Slot,
    green?: Plan,
    blue?: InstanceRecord,
  ): FlowParticipant[] {
    const id = `service:${group}`;
    if (green === undefined) return [{ id, name: 'service', group }];
    const old =
      blue ??
      this.#instances
        .values()
        .find((one) => one.app === app && one.node === group && !isSameRevision(one, green));
    return [
      ...(old
        ? [{ id: `blue:${group}`, name: `blue ${old.version}`, group, colour: 'blue' } as const]
        : []),
      { id, name: `green ${green.version}`, group, colour: 'green' },
    ];
  }
}

/** Remembers the value, and returns whether it differs from the previous one. */
function isNew({ seen }: App, key: string, value: string): boolean {
  if (seen.get(key) === value) return false;
  seen.set(key, value);
  return true;
}

function titleOf(plan: Plan, before: Plan | undefined, command: Command | undefined): string {
  const { app, version } = plan;
  if (plan.intent === 'stop') return `Stop ${app}`;
  if (command && 'name' in command) return `Configure ${app} ${version}`;
  if (command?.rollbackTo !== undefined) return `Roll back ${app} to ${version}`;
  if (before?.intent !== 'run' || before.digest !== plan.digest) return `Deploy ${app} ${version}`;
  if (before.restart !== plan.restart) return `Restart ${app} ${version}`;
  const isScaled = before.min !== plan.min || before.max !== plan.max;
  return `${isScaled ? 'Scale' : 'Deploy'} ${app} ${version}`;
}
