import { beforeEach, describe, expect, it } from 'vitest';
import type { ProbeResult, Processes } from '../../actors/workload/ports/process.ts';
import type { ProcessExit, ProcessIdentity } from '../../machines/workload/instance-record.ts';
import {
  createFakeWorld,
  createRealWorld,
  type ProcessesWorld,
} from '../support/processes-worlds.ts';

const NEVER = new AbortController().signal;
const PROBE = { path: '/health', timeoutMs: 2_000 };

const watched = (processes: Processes, identity: ProcessIdentity): ProcessExit[] => {
  const seen: ProcessExit[] = [];
  processes.watchExit(identity, (exit) => seen.push(exit));
  return seen;
};

async function ended(world: ProcessesWorld, identity: ProcessIdentity): Promise<void> {
  await world.until(async () => !(await world.processes.isAlive(identity)), 'its end');
}

async function started(world: ProcessesWorld, mode: string, port: number) {
  const identity = await world.processes.spawn(world.spec(mode, { port }));
  const isUp = async (): Promise<boolean> =>
    (await world.processes.listenerOf(identity, port)) !== 'none';
  await world.until(isUp, 'a listener');
  return identity;
}

/** What every adapter of `Processes`, `HealthProbe` and `PortPicker` keeps, also the fake one. */
describe.each([
  ['execa', createRealWorld],
  ['fake', createFakeWorld],
])('Processes (%s)', (_name, create) => {
  let world, processes, ports, spec, until, homeId;
  beforeEach(async () => {
    world = await create();
    ({ processes, ports, spec, until, homeId } = world);
    return () => world[Symbol.asyncDispose]();
  });

  it('returns an identity that refers to a running process', async () => {
    const wanted = spec('no_listen');
    const identity = await processes.spawn(wanted);
    expect(identity.token).toBe(wanted.token);
    expect(identity.pid).toBeGreaterThan(0);
    expect(await processes.isAlive(identity)).toBe(true);
  });

  it.each([
    ['a missing program', () => '/missing/program', 'MESH_ERR_PROCESS_PROGRAM_MISSING'],
    ['a name that is not on PATH', () => 'no-such-program', 'MESH_ERR_PROCESS_PROGRAM_MISSING'],
    ['a plain file', () => world.unexecutable, 'MESH_ERR_PROCESS_NOT_EXECUTABLE'],
  ])('refuses %s', async (_, command, code) => {
    await expect(processes.spawn(spec('', { command: command() }))).rejects.toMatchObject({ code });
  });

  it('starts nothing if the signal is already aborted', async () => {
    const reason = new Error('not any more');
    const spawned = processes.spawn(spec('no_listen'), AbortSignal.abort(reason));
    await expect(spawned).rejects.toBe(reason);
    expect(await processes.strays(homeId, new Set())).toEqual([]);
  });

  it('reports the exit code of its own child to every watcher, once', async () => {
    const identity = await processes.spawn(spec('exit:3'));
    const first = watched(processes, identity);
    const second = watched(processes, identity);
    await until(() => first.length > 0 && second.length > 0, 'both exits');
    expect([first, second]).toEqual([
      [{ exitCode: 3, signal: null }],
      [{ exitCode: 3, signal: null }],
    ]);
  });

  it('reports the signal that killed its own child', async () => {
    const identity = await processes.spawn(spec('no_listen'));
    const seen = watched(processes, identity);
    await processes.signal(identity, 'SIGKILL');
    await until(() => seen.length > 0, 'the exit');
    expect(seen).toEqual([{ exitCode: null, signal: 'SIGKILL' }]);
  });

  it('reports an exit to watchers that subscribe afterwards', async () => {
    const identity = await processes.spawn(spec('exit:4'));
    const early = watched(processes, identity);
    await until(() => early.length > 0, 'the exit');
    const late = watched(processes, identity);
    expect(late).toEqual([]);
    await until(() => late.length > 0, 'the exit again');
    expect(late).toEqual([{ exitCode: 4, signal: null }]);
  });

  it('does not notify a watcher that has unsubscribed', async () => {
    const identity = await processes.spawn(spec('no_listen'));
    const seen: ProcessExit[] = [];
    const unsubscribe = processes.watchExit(identity, (exit) => seen.push(exit));
    const control = watched(processes, identity);
    unsubscribe();
    unsubscribe();
    await processes.signal(identity, 'SIGKILL');
    await until(() => control.length > 0, 'the exit');
    expect(seen).toEqual([]);
  });

  it('stops a process with SIGTERM, and then reports it as gone', async () => {
    const identity = await started(world, '', await ports.pick());
    const seen = watched(processes, identity);
    expect(await processes.signal(identity, 'SIGTERM')).toBe(true);
    await until(() => seen.length > 0, 'the exit');
    expect(seen).toEqual([{ exitCode: 0, signal: null }]);
    expect(await processes.signal(identity, 'SIGKILL')).toBe(false);
    expect(await processes.isAlive(identity)).toBe(false);
  });

  it('kills a process that ignores SIGTERM with SIGKILL', async () => {
    const identity = await started(world, 'ignore_sigterm', await ports.pick());
    const port = await ports.pick();
    await processes.signal(identity, 'SIGTERM');
    // Another one that started and ended meanwhile shows that time has passed.
    await ended(world, await processes.spawn(spec('exit_after:50', { port })));
    expect(await processes.isAlive(identity)).toBe(true);
    expect(await processes.signal(identity, 'SIGKILL')).toBe(true);
    await ended(world, identity);
  });

  it.each([
    ['start time', (identity: ProcessIdentity) => ({ startTicks: identity.startTicks - 1 })],
    ['boot', () => ({ bootId: '11111111-2222-4333-8444-555555555555' })],
  ])('never signals a process with the same pid but a different %s', async (_, change) => {
    const identity = await processes.spawn(spec('no_listen'));
    const other = { ...identity, ...change(identity) };
    expect(await processes.isAlive(other)).toBe(false);
    expect(await processes.signal(other, 'SIGKILL')).toBe(false);
    await processes.reap({ ...other, token: 'another' });
    const seen = watched(processes, other);
    await until(() => seen.length > 0, 'the end of the other');
    expect(seen).toEqual([{ exitCode: null, signal: null }]);
    expect(await processes.isAlive(identity)).toBe(true);
  });

  it.each(['grandchild', 'escape', 'grandchild,escape'])(
    'reaps processes that outlive their group leader (%s)',
    async (mode) => {
      const identity = await started(world, mode, await ports.pick());
      await processes.signal(identity, 'SIGTERM');
      await ended(world, identity);
      expect(await processes.strays(homeId, new Set())).not.toEqual([]);
      await processes.reap(identity);
      expect(await processes.strays(homeId, new Set())).toEqual([]);
      await processes.reap(identity);
    },
  );

  it('reaps nothing while the group leader is running', async () => {
    const identity = await started(world, 'grandchild', await ports.pick());
    await processes.reap(identity);
    expect(await processes.strays(homeId, new Set())).toHaveLength(2);
  });

  it('kills the whole group at once', async () => {
    const identity = await started(world, 'grandchild', await ports.pick());
    await processes.signal(identity, 'SIGKILL');
    await until(
      async () => (await processes.strays(homeId, new Set())).length === 0,
      'nothing left',
    );
  });

  it('reports no listener on a port at first, and then the process itself', async () => {
    const port = await ports.pick();
    const identity = await started(world, '', port);
    expect(await processes.listenerOf(identity, port)).toBe('own');
    expect(await processes.listenerOf(identity, await ports.pick())).toBe('none');
  });

  it('reports when another process is listening on the port', async () => {
    const taken = await ports.pick();
    await world.occupy(taken);
    const identity = await processes.spawn(spec('no_listen', { port: taken }));
    expect(await processes.listenerOf(identity, taken)).toBe('foreign');
    const port = await ports.pick();
    await started(world, '', port);
    expect(await processes.listenerOf(identity, port)).toBe('foreign');
  });

  it('detects a process that listens on a different port than the assigned one', async () => {
    const [wanted, actual] = [await ports.pick(), await ports.pick()];
    const mode = `other_port:${actual}`;
    const identity = await processes.spawn(spec(mode, { port: wanted }));
    await until(async () => (await processes.listenerOf(identity, actual)) === 'own', 'a listener');
    expect(await processes.listenerOf(identity, wanted)).toBe('none');
  });

  it('finds running processes of this mesh home that have an unknown token', async () => {
    const [known, stray] = [spec('no_listen'), spec('no_listen')];
    const env = { ...stray.env, MESH_HOME_ID: 'another home' };
    await processes.spawn(known);
    const identity = await processes.spawn(stray);
    const elsewhere = await processes.spawn({ ...spec('no_listen'), env });
    const found = await processes.strays(homeId, new Set([known.token]));
    // The world only ends what is of its home.
    await processes.signal(elsewhere, 'SIGKILL');
    expect(found).toEqual([identity]);
  });

  it('lets a restarted runtime watch and stop processes that the previous runtime started', async () => {
    const identity = await started(world, '', await ports.pick());
    const next = world.nextRuntime();
    expect(await next.isAlive(identity)).toBe(true);
    const seen = watched(next, identity);
    expect(await next.signal(identity, 'SIGTERM')).toBe(true);
    await until(() => seen.length > 0, 'the exit');
    expect(seen).toEqual([{ exitCode: null, signal: null }]);
  });

  it('immediately notifies a restarted runtime of a process that has already exited', async () => {
    const identity = await processes.spawn(spec('exit:1'));
    await ended(world, identity);
    const seen = watched(world.nextRuntime(), identity);
    await until(() => seen.length > 0, 'the exit');
    expect(seen).toEqual([{ exitCode: null, signal: null }]);
  });

  it('lets a restarted runtime reap the processes of a leader that has exited', async () => {
    const identity = await started(world, 'grandchild,escape', await ports.pick());
    await processes.signal(identity, 'SIGTERM');
    await ended(world, identity);
    const next = world.nextRuntime();
    await next.reap(identity);
    expect(await next.strays(homeId, new Set())).toEqual([]);
  });

  it('probes a healthy service', async () => {
    const port = await ports.pick();
    await started(world, '', port);
    expect(await world.health.probe({ ...PROBE, port }, NEVER)).toEqual({ ok: true, status: 200 });
  });

  it('reports why a service is unhealthy', async () => {
    const port = await ports.pick();
    const nobody = await world.health.probe({ ...PROBE, port }, NEVER);
    const refused = { ok: false, status: null, message: 'connection refused' };
    expect(nobody).toEqual({ ...refused, isRefused: true });
    await started(world, 'never_healthy', port);
    const unready = await world.health.probe({ ...PROBE, port }, NEVER);
    expect(unready).toEqual({ ok: false, status: 503, message: 'HTTP 503' });
  });

  it('waits for a listener until the given timeout', async () => {
    const port = await ports.pick();
    await processes.spawn(spec('', { port }));
    const results: ProbeResult[] = [];
    const request = { path: '/health', timeoutMs: 9_000, connectWithinMs: 9_000, port };
    void world.health.probe(request, NEVER).then((result) => results.push(result));
    await until(() => results.length > 0, 'an answer');
    expect(results).toEqual([{ ok: true, status: 200 }]);
  });

  it('stops waiting for a listener when it is aborted', async () => {
    const abort = new AbortController();
    const port = await ports.pick();
    const request = { path: '/health', timeoutMs: 60_000, connectWithinMs: 60_000, port };
    const probed = world.health.probe(request, abort.signal);
    const reason = new Error('not any more');
    abort.abort(reason);
    await expect(probed).rejects.toBe(reason);
  });

  it('rejects an aborted probe with the reason', async () => {
    const reason = new Error('not any more');
    const port = await ports.pick();
    const probed = world.health.probe({ ...PROBE, port }, AbortSignal.abort(reason));
    await expect(probed).rejects.toBe(reason);
  });

  it('hands out a port only once', async () => {
    const picked = await Promise.all(Array.from({ length: 20 }, () => ports.pick()));
    expect(new Set(picked).size).toBe(20);
  });
});
