/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { createActor, fromPromise, toPromise } from 'xstate';
import { createInstanceLogic } from '../../../actors/workload/instance.actor.ts';
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { WorkloadPorts } from '../../../actors/workload/ports/instance.ts';
import type { Ownership, ProbeResult } from '../../../actors/workload/ports/process.ts';
import type { ProcessExit } from '../../../machines/workload/instance-record.ts';
import { DEFAULT_SETTINGS } from '../../../machines/workload/instance-rules.ts';
import { instanceMachine } from '../../../machines/workload/instance.machine.ts';
import { MeshResources, composeMesh } from '../../../runtime/mesh/compose.ts';
import { GuardedFiles } from '../../../runtime/mesh/data/guarded-files.ts';
import { planRequest } from '../../support/fabric-world.ts';
import { INSTALLED } from '../../../runtime/built-in-machines/models/certificate-model.ts';
import type { Gates } from '../../support/model/gates.ts';
import { modelWalk } from '../../support/model/model-walk.suite.ts';
import {
  PROCESS,
  instanceModel,
} from '../../../runtime/built-in-machines/models/workload-models.ts';
import { scratch } from '../../support/scratch.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';
import { instanceRecord } from '../../../runtime/built-in-machines/models/workload-samples.ts';
import { playedWorkload, playedFiles } from '../../support/workload-tree.ts';

/** What a walk says of the world when an effect asks. */
class World {
  readonly clock = new VirtualClock();
  readonly #gates: Gates;
  owner: Ownership = 'own';
  exited: ((exit: ProcessExit) => void) | undefined;
  #probes = 0;

  constructor(gates: Gates) {
    this.#gates = gates;
  }

  /** Answers the next probe, for which an eager or a steady watch may have to wait. */
  async probe(result: object): Promise<void> {
    for (let turn = 0; turn < 10 && !this.#gates.waiting.includes('probe'); turn++)
      await this.clock.fireNext();
    this.#gates.open('probe', result);
  }

  /** A message of its own each time: what was told once is not told again. */
  failed = (): Promise<void> =>
    this.probe({ ok: false, status: null, message: `failed ${++this.#probes} times` });

  passed = (owner: Ownership): Promise<void> => {
    this.owner = owner;
    return this.probe({ ok: true, status: 200 });
  };
}

function portsOf(gates: Gates, world: World): WorkloadPorts {
  const done = () => Promise.resolve();
  const fabric: Partial<Fabric> = {
    instances: () => Promise.resolve([]),
    recordInstance: done,
    switchEndpoints: done,
    forgetInstance: () => gates.wait('reapProcess'),
  };
  return {
    fabric,
    clock: world.clock,
    homeId: 'home',
    tree: { send: () => true },
    random: { fraction: () => 0 },
    warn: () => undefined,
    ports: { pick: () => Promise.resolve(9) },
    variables: { of: () => Promise.resolve({}) },
    logs: {
      prepare: () => Promise.resolve('/log'),
      tail: () => Promise.resolve([]),
      note: done,
      prune: done,
      limit: () => () => {},
    },
    files: {
      prepare: () => gates.wait('prepareFiles'),
      settings: () => Promise.resolve(DEFAULT_SETTINGS),
      discard: done,
    },
    requests: { drain: () => gates.wait('drainRequests'), setAvailable: () => undefined },
    health: { probe: (_: unknown, signal: AbortSignal) => gates.wait('probe', signal) },
    processes: {
      spawn: () => gates.wait('startProcess'),
      isAlive: () => gates.wait('adoptProcess'),
      watchExit: (_: unknown, listener: (exit: ProcessExit) => void) => {
        world.exited = listener;
        return () => undefined;
      },
      listenerOf: () => Promise.resolve(world.owner),
      strays: () => Promise.resolve([]),
      portsOf: () => Promise.resolve([]),
      // What is reaped is gone by then.
      signal: () => Promise.resolve(false),
      reap: done,
    },
  } as unknown as WorkloadPorts;
}

modelWalk(instanceMachine, {
  models: [instanceModel(false), instanceModel(true)],
  bind: (gates) => {
    const world = new World(gates);
    return {
      // Its binding starts another actor; it has a spec of its own.
      logic: createInstanceLogic(portsOf(gates, world)).provide({
        actors: {
          certifyInstance: fromPromise(({ signal }) => gates.wait('certifyInstance', signal)),
          prepareRetry: fromPromise(({ signal }) => gates.wait('prepareRetry', signal)),
          awaitTurn: fromPromise(({ signal }) => gates.wait('awaitTurn', signal)),
        },
      }),
      effects: {
        startProcess: { done: () => gates.open('startProcess', PROCESS) },
        adoptProcess: { done: () => gates.open('adoptProcess', true) },
      },
      facts: {
        'process.exited': ({ exit }: { exit: ProcessExit }) => world.exited?.(exit),
        'health.passed': () => world.passed('own'),
        'port.hijacked': () => world.passed('foreign'),
        'health.failed': () => world.failed(),
      },
    };
  },
  // What a probe says is the world's; the model has one sentence for all.
  essence: ({ lastProbe, failure, ...context }) => ({
    ...context,
    hasProbed: lastProbe !== null,
    failure: failure && { ...failure, lastProbe: failure.lastProbe !== null },
  }),
});

/** A process of another boot: no process of this machine is it. */
const GONE = { pid: 1, startTicks: 1, bootId: 'another', token: '00'.repeat(16) };

describe('instance', () => {
  it('reports a recorded process as gone if it is no longer running', async () => {
    using dir = scratch();
    await using stack = new MeshResources();
    const { parts, buildTree } = await composeMesh(
      { home: dir.path, port: 0, nodes: 1 },
      stack,
      GuardedFiles,
    );
    buildTree({ id: 'background', type: 'supervisor' });
    const record = instanceRecord({ role: 'active', process: GONE, port: 9 });
    await parts.fabric.recordInstance(record);
    const logic = createInstanceLogic(parts.ports);
    const actor = createActor(logic, { input: { record, adopt: true } });
    const ended = toPromise(actor);
    actor.start();
    expect(await ended).toMatchObject({ failure: { code: 'MESH_ERR_INSTANCE_GONE' } });
    expect(await parts.fabric.instances()).toEqual([]);
  });
});

const { intervalMs, failuresMax, replaceAfterMs, stableMs } = DEFAULT_SETTINGS;

const OK = { ok: true, status: 200 } as const;
const SLOW = { ok: false, status: null, message: 'no answer within 1000 ms' } as const;
const REFUSED = { ...SLOW, message: 'connection refused', isRefused: true } as const;
const FAILED_MS = (failuresMax + 1) * intervalMs;

/** Instances whose probes answer as `answers` says, by port; others are healthy. */
async function served(count: number) {
  const results = new Map<number, ProbeResult>();
  const preferred = new Map<string, boolean>();
  const world = await playedWorkload(['node-1'], {
    health: { probe: async ({ port }) => results.get(port) ?? OK },
    requests: {
      drain: async () => ({ cancelled: 0 }),
      setAvailable: (instance, isAvailable) => void preferred.set(instance, isAvailable),
    },
  });
  await world.ports.fabric.publishPlan(planRequest({ min: count, max: count }));
  await world.clock.advance(2_000 + stableMs);
  const first = world.machine.running.map(({ identity }) => identity.pid);
  expect(first).toHaveLength(count);
  return {
    world,
    answers: results,
    preferred,
    /** How many of the first instances still run. */
    left: () => world.machine.running.filter(({ identity }) => first.includes(identity.pid)).length,
    answerAll: (result: ProbeResult) => {
      for (const { spec } of world.machine.running) results.set(Number(spec.env['PORT']), result);
    },
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  };
}

describe('an instance that becomes unhealthy', () => {
  it('leaves the rotation while it is slow, keeps its in-flight requests, and then rejoins', async () => {
    await using at = await served(1);
    at.answerAll(SLOW);
    await at.world.clock.advance(FAILED_MS);
    expect([...at.preferred.values()]).toEqual([false]);
    await at.world.clock.advance(replaceAfterMs - 2 * FAILED_MS);
    expect(await at.world.ports.fabric.endpoints('hello')).toHaveLength(1);
    at.answerAll(OK);
    await at.world.clock.advance(2 * intervalMs);
    expect([...at.preferred.values()]).toEqual([true]);
    await at.world.clock.advance(2 * replaceAfterMs);
    expect(at.left()).toBe(1);
    expect(at.world.warnings).toEqual([]);
  });

  it('is replaced if it stays unresponsive', async () => {
    await using at = await served(1);
    at.answerAll(SLOW);
    await at.world.clock.advance(FAILED_MS + replaceAfterMs + 2_000);
    expect(at.left()).toBe(0);
    expect(await at.world.ports.fabric.endpoints('hello')).toHaveLength(1);
  });

  it('rejoins the rotation even if its actor crashed meanwhile', async () => {
    await using at = await served(1);
    at.answerAll(SLOW);
    await at.world.clock.advance(FAILED_MS);
    const [instance] = at.preferred.keys();
    await at.world.tree.kill(`mesh/agents/node-1/@instances/${instance}`);
    at.answerAll(OK);
    await at.world.clock.advance(2 * intervalMs);
    expect([...at.preferred.values()]).toEqual([true]);
  });

  it('is replaced even if its actor crashes after the replacement was approved', async () => {
    await using at = await served(1);
    const { requests } = at.world.ports;
    const { drain } = requests;
    requests.drain = async (instance) => {
      requests.drain = drain;
      await at.world.tree.kill(`mesh/agents/node-1/@instances/${instance}`);
    };
    at.answerAll(SLOW);
    await at.world.clock.advance(FAILED_MS + replaceAfterMs + 2_000);
    expect([requests.drain, at.left()]).toEqual([drain, 1]);
    await at.world.clock.advance(DEFAULT_SETTINGS.startTimeoutMs + replaceAfterMs + 2_000);
    expect(at.left()).toBe(0);
  });

  it('gets the same grace period to reopen a port that it closed', async () => {
    await using at = await served(1);
    at.answerAll(REFUSED);
    await at.world.clock.advance(replaceAfterMs - FAILED_MS);
    expect(at.left()).toBe(1);
    await at.world.clock.advance(2 * FAILED_MS + 2_000);
    expect(at.left()).toBe(0);
  });

  it('does not cause other replacements while its successor is unhealthy', async () => {
    const [count, isDown] = [3, { ...SLOW, message: 'HTTP 503', status: 503 }];
    await using at = await served(count);
    at.answerAll(isDown);
    // The database is away: nobody becomes healthy, whoever is started.
    for (let port = 20_000; port < 21_000; port++) at.answers.set(port, isDown);
    await at.world.clock.advance(5 * replaceAfterMs);
    expect(at.left()).toBe(count - 1);
    at.answers.clear();
    await at.world.clock.advance(60_000);
    expect(at.left()).toBe(count - 1);
    expect(await at.world.ports.fabric.endpoints('hello')).toHaveLength(count);
  });

  it.each<[string, 'own_identity' | 'identity', boolean, boolean]>([
    ['is not replaced while the health checker has no certificate', 'own_identity', true, true],
    ['is not replaced while its certificate cannot be renewed', 'identity', false, true],
    ['is replaced if it does not load its renewed certificate', 'identity', true, false],
  ])('%s', async (_, fault, isRenewed, stays) => {
    let isProved = true;
    const health = {
      probe: async () =>
        isProved
          ? ({ ok: true, status: 200 } as const)
          : ({ ok: false, status: null, message: 'expired', fault } as const),
    };
    const files = playedFiles({ tls: 'mesh' });
    const certificates = {
      read: async () => (isRenewed ? INSTALLED : null),
      obtain: async () => INSTALLED,
      settled: async () => undefined,
      environment: async () => ({}),
    };
    await using world = await playedWorkload(['node-1'], { health, files, certificates });
    const { fabric } = world.ports;
    await fabric.publishPlan(planRequest({ max: 1 }));
    await world.clock.advance(2_000);
    const [served] = await fabric.endpoints('hello');
    expect(served?.url).toMatch(/^https:/);
    isProved = false;
    await world.clock.advance(FAILED_MS + replaceAfterMs);
    expect(await fabric.endpoints('hello')).toHaveLength(stays ? 1 : 0);
  });
});

describe('an idle instance', () => {
  async function idle(settings = {}) {
    const seen = { probes: 0, requests: 0, answer: OK as ProbeResult, isAvailable: true };
    const world = await playedWorkload(['node-1'], {
      files: playedFiles(settings),
      health: { probe: async () => (seen.probes++, seen.answer) },
      requests: {
        drain: async () => ({ cancelled: 0 }),
        setAvailable: (_, isAvailable) => void (seen.isAvailable = isAvailable),
        requestCount: () => seen.requests,
      },
    });
    await world.ports.fabric.publishPlan(planRequest({ max: 1 }));
    await world.clock.advance(30_000);
    seen.probes = 0;
    return { world, seen };
  }

  it.each([
    ['four times a minute', {}, 4],
    ['at the interval set in its manifest', { intervalMs: 2_000 }, 30],
  ])('is probed %s', async (_, settings, probes) => {
    const { world, seen } = await idle(settings);
    await using _world = world;
    await world.clock.advance(60_000);
    expect(seen.probes).toBe(probes);
  });

  it('is detected as hung at the normal probe rate after its next request', async () => {
    const { world, seen } = await idle();
    await using _ = world;
    while (seen.probes === 0) await world.clock.advance(intervalMs);
    seen.answer = SLOW;
    seen.requests++;
    await world.clock.advance(FAILED_MS);
    expect(seen.isAvailable).toBe(false);
  });
});

describe('a TCP service', () => {
  it('is monitored without opening connections, which many databases log', async () => {
    let [probes, owner] = [0, 'own' as Ownership];
    const files = playedFiles({ type: 'tcp' });
    const health = { probe: async () => (probes++, OK) };
    await using world = await playedWorkload(['node-1'], { files, health });
    world.ports.processes.listenerOf = async () => owner;
    await world.ports.fabric.publishPlan(planRequest({ max: 1 }));
    await world.clock.advance(2_000 + stableMs);
    const [before, first] = [probes, world.machine.running[0]?.identity.pid];
    await world.clock.advance(10 * intervalMs);
    expect(first).toBeDefined();
    expect(probes).toBe(before);
    owner = 'none';
    await world.clock.advance(FAILED_MS + replaceAfterMs + 2_000);
    expect(world.machine.running.map(({ identity }) => identity.pid)).not.toContain(first);
  });
});

describe('a health command', () => {
  const commanded = async (type: 'tcp' | 'worker', codes: { health: number }) => {
    const healthCommand = ['pg_isready', '-p', '{port}'];
    const commands: string[] = [];
    const files = playedFiles({ type, healthCommand }, (instance) =>
      instance.endsWith('-health') ? { SAMPLE_MODE: `exit:${codes.health}` } : {},
    );
    const world = await playedWorkload(['node-1'], { files });
    const { spawn } = world.ports.processes;
    world.ports.processes.spawn = (spec, signal) => {
      if (spec.instance.endsWith('-health')) commands.push([spec.command, ...spec.args].join(' '));
      return spawn(spec, signal);
    };
    await world.ports.fabric.publishPlan(planRequest({ max: 1 }));
    return { world, commands };
  };

  it.each(['tcp', 'worker'] as const)('must succeed before a %s is healthy', async (type) => {
    const codes = { health: 2 };
    const { world, commands } = await commanded(type, codes);
    await using _ = world;
    await world.clock.advance(3_000);
    expect(await world.ports.fabric.endpoints('hello')).toEqual([]);
    const port = world.machine.running[0]?.spec.env['PORT'];
    expect(commands).toContain(`pg_isready -p ${port}`);
    codes.health = 0;
    await world.clock.advance(3_000 + stableMs);
    expect(await world.ports.fabric.endpoints('hello')).toHaveLength(1);
  });

  it('that keeps failing causes the instance to be replaced', async () => {
    const codes = { health: 0 };
    const { world } = await commanded('worker', codes);
    await using _ = world;
    await world.clock.advance(3_000 + stableMs);
    const first = (await world.ports.fabric.endpoints('hello'))[0]?.instance;
    expect(first).toBeDefined();
    codes.health = 1;
    await world.clock.advance(FAILED_MS + replaceAfterMs);
    codes.health = 0;
    await world.clock.advance(10_000);
    const [next] = await world.ports.fabric.endpoints('hello');
    expect(next?.instance).toBeDefined();
    expect(next?.instance).not.toBe(first);
  });

  it('has its output included in the error of a failed deployment', async () => {
    const { world } = await commanded('tcp', { health: 2 });
    await using _ = world;
    await world.clock.advance(DEFAULT_SETTINGS.startTimeoutMs + 20_000);
    const [deployment] = await world.ports.fabric.history('hello');
    expect(deployment?.reason?.lastProbe).toMatch(/^pg_isready exited with code 2/);
  });
});

describe('an instance that has exited', () => {
  it('is removed from the records even if its directory cannot be deleted', async () => {
    const files = playedFiles({}, () => ({ SAMPLE_MODE: 'exit:1' }));
    files.discard = () => Promise.reject(new Error('ENOTEMPTY'));
    await using world = await playedWorkload(['node-1'], { files });
    await world.ports.fabric.publishPlan(planRequest({ max: 1 }));
    await world.clock.advance(2_000);
    const [deployment] = await world.ports.fabric.history('hello');
    expect(deployment?.outcome).toBe('failed');
    expect(await world.ports.fabric.instances()).toEqual([]);
  });
});

describe('a program that daemonizes', () => {
  it('is reported as such, and its leftover processes are stopped', async () => {
    const files = playedFiles({}, () => ({ SAMPLE_MODE: 'exit:0,grandchild' }));
    await using world = await playedWorkload(['node-1'], { files });
    await world.ports.fabric.publishPlan(planRequest({ max: 1 }));
    await world.clock.advance(2_000);
    const [deployment] = await world.ports.fabric.history('hello');
    expect(deployment?.outcome).toBe('failed');
    expect(deployment?.reason?.message).toContain('background');
    expect(world.machine.running).toEqual([]);
  });
});
