/** One instance over a real process, led along a path of the instance machine's graph. */
import { createServer } from 'node:http';
import { createActor, fromPromise, type AnyMachineSnapshot, type EventObject } from 'xstate';
import { createInstanceLogic } from '../../../actors/workload/instance.actor.ts';
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { WorkloadPorts } from '../../../actors/workload/ports/instance.ts';
import type { InstanceContext, PreparedFiles } from '../../../machines/workload/instance-rules.ts';
import type { instanceMachine } from '../../../machines/workload/instance.machine.ts';
import { stateText } from '../../../supervisor/describe.ts';
import { instanceRecord } from '../../../runtime/built-in-machines/models/workload-samples.ts';
import { leavesAt, type Chosen } from './covering-paths.ts';
import { Gates } from './gates.ts';
import { recordingTransitions } from './recording-transitions.ts';
import { RealWorld } from './real-world.ts';
import { until } from '../until.ts';

const DELAYS = [
  'PREPARE_TIMEOUT_MS',
  'CERTIFY_TIMEOUT_MS',
  'SPAWN_TIMEOUT_MS',
  'KILL_TIMEOUT_MS',
  'REAP_TIMEOUT_MS',
  'startTimeout',
  'warmup',
  'drainTimeout',
  'stopTimeout',
  'replaceTimeout',
  'TURN_TIMEOUT_MS',
] as const;
const [SOON_MS, NEVER_MS] = [60, 600_000];
const INSTANCE = 'hello-1';
const PROBE_TIMEOUT_MS = 60_000;

/** Where both must stand; probes that fail in between are the real world's. */
function standing({ value, context }: AnyMachineSnapshot): string {
  const { isAsked, failure, process } = context as InstanceContext;
  const found = failure?.code ?? null;
  return JSON.stringify({ value: stateText(value), isAsked, found, isStarted: process !== null });
}

/** The ports, whose calls wait where an effect of the machine does. */
function heldPorts(world: RealWorld, gates: Gates): WorkloadPorts {
  const ports = world.ports();
  const held = async <Result>(name: string, call: () => Promise<Result>): Promise<Result> => {
    await gates.wait(name);
    return call();
  };
  const { fabric, processes, files, health } = ports;
  const fabricChanges: Partial<Fabric> = {
    forgetInstance: (instance) => held('reapProcess', () => fabric.forgetInstance(instance)),
  };
  return {
    ...ports,
    tree: { send: () => true } as unknown as WorkloadPorts['tree'],
    fabric: Object.assign(Object.create(fabric) as Fabric, fabricChanges),
    files: {
      ...files,
      prepare: async (record, signal) => {
        const wanted = await gates.wait<PreparedFiles>('prepareFiles');
        const found = await files.prepare(record, signal);
        const { identity } = wanted.settings;
        return { ...found, settings: { ...found.settings, ...(identity && { identity }) } };
      },
    },
    health: {
      // One probe for each event of the path, after what it is to see. The first ones of a start are its own matter.
      probe: async (request, signal) => {
        if (request.connectWithinMs !== undefined) return health.probe(request, signal);
        await gates.wait('probeHealth', signal);
        // It is the only one: a busy machine must not make it fail.
        return health.probe({ ...request, timeoutMs: PROBE_TIMEOUT_MS }, signal);
      },
    },
    processes: {
      ...processes,
      spawn: (spec, signal) =>
        held('startProcess', async () => {
          // Networks have a scenario of their own.
          const identity = await processes.spawn({ ...spec, network: undefined }, signal);
          // From here on it ignores SIGTERM, too.
          if (world.modes.get(INSTANCE) !== 'no_listen')
            await until(
              async () =>
                (await processes.listenerOf(identity, Number(spec.env['PORT']))) === 'own',
              () => `${INSTANCE} listens`,
            );
          return identity;
        }),
      isAlive: (identity) => held('adoptProcess', () => processes.isAlive(identity)),
    },
    requests: {
      drain: () => held('drainRequests', () => Promise.resolve({ cancelled: 0 })),
      setAvailable: () => undefined,
    },
  };
}

/** A mesh without a Coordinator gives nothing to find, when it is let. */
async function certified(gates: Gates): Promise<{ env: Record<string, string> }> {
  await gates.wait('certifyInstance');
  return { env: {} };
}

/** Another program on the port of the instance, which answers 200 to everybody. */
async function hijack(world: RealWorld): Promise<() => void> {
  let port: number | null | undefined;
  await until(
    async () => Boolean((port = (await world.recordOf(INSTANCE))?.port)),
    () => 'the instance has a port',
  );
  const server = createServer((_, response) => response.end('mine'));
  await new Promise<void>((resolve) => void server.listen(port ?? 0, '127.0.0.1', resolve));
  return () => {
    server.close();
    server.closeAllConnections();
  };
}

type Step = EventObject & Record<string, unknown>;

class RealInstance implements AsyncDisposable {
  readonly world = new RealWorld();
  readonly gates = new Gates();
  readonly #ends = new AsyncDisposableStack();
  /** The steps whose deadlines are to be short. */
  due: readonly Step[] = [];
  /** Where it stood, one state after the other. */
  readonly stood: string[] = [];
  readonly took = new Set<string>();
  #send: (event: EventObject) => void = () => undefined;

  async begin(adopt: boolean, mode: string | undefined, note: (name: string) => void) {
    const { world, gates } = this;
    this.#ends.use(world);
    if (mode !== undefined) world.modes.set(INSTANCE, mode);
    let record = instanceRecord({ instance: INSTANCE, token: world.homeId });
    if (adopt) record = await world.serve({ ...record, role: 'active' });
    else await world.fabric.recordInstance(record);
    const isDue = (name: string) => (): number =>
      this.due.some(({ type }) => type.startsWith(`xstate.after.${name}.`)) ? SOON_MS : NEVER_MS;
    const bound = createInstanceLogic(heldPorts(world, gates)).provide({
      // Real Coordinators are asked in the scenario of certificates.
      actors: {
        certifyInstance: fromPromise(() => certified(gates)),
        prepareRetry: fromPromise(() => gates.wait('prepareRetry')),
        awaitTurn: fromPromise(() => gates.wait('awaitTurn')),
      },
      delays: Object.fromEntries(DELAYS.map((name) => [name, isDue(name)])),
    });
    const logic = recordingTransitions(
      bound,
      (name) => {
        this.took.add(name);
        note(name);
      },
      (snapshot) => this.stood.push(standing(snapshot)),
    );
    const actor = createActor(logic, { input: { record, adopt } });
    actor.start();
    this.#send = (event) => actor.send(event as never);
    this.#ends.defer(() => void actor.stop());
  }

  /** Brings the next event of the path about by what causes it in reality. */
  async cause(event: Step, isUp: boolean): Promise<void> {
    const { type } = event;
    const { world, gates } = this;
    const effect = /^xstate\.(done|error)\.actor\.\d+\.instance\.(.*)$/.exec(type);
    if (type === 'health.passed' || type === 'health.failed') {
      world.setHealthy(INSTANCE, type === 'health.passed');
      if (!isUp) return;
      await until(
        () => gates.waiting.includes('probeHealth'),
        () => 'it is probed',
      );
      gates.open('probeHealth', undefined);
    } else if (type === 'process.exited') await world.kill(INSTANCE);
    else if (type === 'port.hijacked') this.#ends.defer(await hijack(world));
    else if (effect) {
      const gate = GATES[effect[2] ?? ''] ?? '';
      await until(
        () => gates.waiting.includes(gate),
        () => `${gate} is asked for, not ${gates.waiting.join()}`,
      );
      if (effect[1] === 'done') gates.open(gate, event['output']);
      else gates.fail(gate, event['error']);
    } else if (!type.startsWith('xstate.after.')) this.#send(event);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#ends.disposeAsync();
  }
}

const GATES: Readonly<Record<string, string>> = {
  preparing: 'prepareFiles',
  certifying: 'certifyInstance',
  starting: 'startProcess',
  adopting: 'adoptProcess',
  'running.draining': 'drainRequests',
  'running.up.stuck': 'awaitTurn',
  retrying: 'prepareRetry',
  reaping: 'reapProcess',
};

/** Leads an instance along the path; throws where it does not come to stand where the model does. */
export async function walkInstance(
  { path, names }: Chosen<typeof instanceMachine>,
  taken: Set<string>,
): Promise<void> {
  await using one = new RealInstance();
  const events = [...path.prefix, path.event] as readonly Step[];
  const states = [...path.via, path.to] as unknown as readonly AnyMachineSnapshot[];
  const texts = states.map(({ value }) => stateText(value));
  const isHijacked = events.some(({ type }) => type === 'port.hijacked');
  one.due = events.slice(0, 1);
  await one.begin(path.initial.context.adopt, isHijacked ? 'no_listen' : undefined, (name) =>
    taken.add(name),
  );
  let stoodAt = 0;
  for (const [at, event] of events.entries()) {
    one.due = events.slice(at, leavesAt(texts, at) + 1);
    await one.cause(event, texts[at - 1]?.startsWith('running.up') ?? false);
    const expected = states[at] ? standing(states[at]) : '';
    await until(
      () => one.stood.includes(expected, stoodAt),
      () => `${path.name}, step ${at + 1} (${event.type}): ${one.stood.at(-1)} is not ${expected}`,
    );
    stoodAt = one.stood.indexOf(expected, stoodAt);
  }
  const missing = (): string[] => names.filter((name) => !one.took.has(name));
  await until(
    () => missing().length === 0,
    () => `${path.name} does not take ${missing().join(', ')}`,
  );
}
