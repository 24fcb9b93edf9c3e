import { describe, expect, it } from 'vitest';
import { createActor, fromCallback, fromPromise, type EventObject } from 'xstate';
import {
  CALM_MS,
  DEATHS_DEGRADED,
  DEATHS_MAX,
  DRAIN_TIMEOUT_MS,
  START_TIMEOUT_MS,
  causeOf,
  workerPoolMachine,
  type WorkerPoolFact,
} from '../../../machines/pool/worker-pool.machine.ts';
import { poolError } from '../../../machines/pool/errors.ts';
import { machineSuite } from '../../support/machine.suite.ts';
import { has, iff, when } from '../../support/model/invariants.ts';
import { workerPoolModel } from '../../../runtime/built-in-machines/models/pool-model.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';

const died: WorkerPoolFact = { type: 'worker.died', reason: 'exit code 1' };

machineSuite(workerPoolMachine, {
  ...workerPoolModel,
  staysOn: ['after calm'],
  invariants: {
    'serves only after its threads have started': iff(
      (s) => s.is('serving') && !s.was('serving'),
      'done startThreads',
    ),
    'counts deaths until a calm period resets them': when(
      (s) => s.was('serving'),
      (s) =>
        s.after.deaths ===
        (s.on === 'after calm' ? 0 : s.before.deaths + Number(s.on === 'worker.died')),
    ),
    'survives exactly ten deaths in a row': when(
      (s) => s.on === 'worker.died' && s.was('serving'),
      (s) => s.is('failed') === (s.before.deaths === 10),
    ),
    'is degraded exactly from the third death on, or while its queue is full': iff(
      (s) => s.is('degraded'),
      (s) =>
        s.is('serving') &&
        (s.after.deaths >= 3 ||
          s.path().findLast((one) => one.on.startsWith('queue.'))?.on === 'queue.filled'),
    ),
    'emits each death and each full queue': iff(
      (s) => s.was('serving') && ['worker.died', 'queue.filled'].includes(s.on),
      (s) => s.did('xstate.emit') && has(s.last('xstate.emit'), { event: s.event }),
    ),
    'fails with a coded cause': iff(
      (s) => s.is('failed'),
      (s) => s.did('exitWithCause') && s.after.cause.code === 'MESH_ERR_POOL_BROKEN',
    ),
    'always has a calm period running while it has deaths': when(
      (s) => s.on === 'worker.died' && s.is('serving'),
      (s) => s.timers.calm === 10_000,
    ),
    'drains on a stop': when('mesh.stop', (s) => s.is('draining')),
    'closes only after it has tried to drain': iff(
      (s) => s.is('closed'),
      ['done drainThreads', 'error drainThreads', 'after drainTimeout'],
    ),
  },
});

/** The machine with effects that never report, and what the world needs to play them. */
function createWorld() {
  const clock = new VirtualClock();
  const emitted: EventObject[] = [];
  const actor = createActor(
    workerPoolMachine.provide({
      actors: {
        startThreads: fromPromise(() => new Promise<void>(() => {})),
        drainThreads: fromPromise(() => new Promise<void>(() => {})),
        watchThreads: fromCallback(() => {}),
      },
    }),
    { input: {}, clock },
  );
  actor.on('*', (fact) => emitted.push(fact));
  actor.subscribe({ error: () => {} });
  actor.start();
  const started = { type: 'xstate.done.actor.0.worker-pool.starting', output: undefined };
  return { actor, clock, told: emitted, serve: () => actor.send(started as never) };
}

describe('worker-pool', () => {
  it('serves once its threads have started, and closes when they are drained', () => {
    const { actor, serve } = createWorld();
    expect(actor.getSnapshot().value).toBe('starting');
    serve();
    expect(actor.getSnapshot().value).toEqual({ serving: 'running' });
    actor.send({ type: 'mesh.stop' });
    expect(actor.getSnapshot().value).toBe('draining');
    actor.send({ type: 'xstate.done.actor.0.worker-pool.draining', output: undefined } as never);
    expect(actor.getSnapshot()).toMatchObject({ value: 'closed', status: 'done' });
  });

  it('is degraded from the third thread death until a quiet period has passed', async () => {
    const { actor, clock, serve, told: emitted } = createWorld();
    serve();
    for (let death = 1; death < DEATHS_DEGRADED; death++) actor.send(died);
    expect(actor.getSnapshot().value).toEqual({ serving: 'running' });
    actor.send(died);
    expect(actor.getSnapshot().value).toEqual({ serving: 'degraded' });
    await clock.advance(CALM_MS - 1);
    expect(actor.getSnapshot().value).toEqual({ serving: 'degraded' });
    await clock.advance(1);
    expect(actor.getSnapshot().value).toEqual({ serving: 'running' });
    expect(emitted).toEqual([died, died, died]);
  });

  it('ignores thread deaths that are separated by a quiet period', async () => {
    const { actor, clock, serve } = createWorld();
    serve();
    for (let death = 0; death < 2 * DEATHS_MAX; death++) {
      actor.send(died);
      await clock.advance(CALM_MS);
    }
    expect(actor.getSnapshot()).toMatchObject({ value: { serving: 'running' } });
  });

  it('fails after too many consecutive thread deaths', () => {
    const { actor, serve } = createWorld();
    serve();
    for (let death = 0; death < DEATHS_MAX; death++) actor.send(died);
    expect(actor.getSnapshot().status).toBe('active');
    actor.send(died);
    expect(actor.getSnapshot()).toMatchObject({
      status: 'error',
      error: { code: 'MESH_ERR_POOL_BROKEN', retryable: true },
    });
  });

  it('is degraded for as long as its queue is full', async () => {
    const { actor, clock, serve } = createWorld();
    serve();
    actor.send({ type: 'queue.filled', waiting: 9 });
    await clock.advance(3 * CALM_MS);
    expect(actor.getSnapshot().value).toEqual({ serving: 'degraded' });
    actor.send({ type: 'queue.drained' });
    expect(actor.getSnapshot().value).toEqual({ serving: 'running' });
  });

  it('fails when its threads do not start in time', async () => {
    const { actor, clock } = createWorld();
    await clock.advance(START_TIMEOUT_MS);
    expect(actor.getSnapshot()).toMatchObject({
      status: 'error',
      error: { code: 'MESH_ERR_POOL_BROKEN' },
    });
  });

  it('closes when draining takes too long', async () => {
    const { actor, clock, serve } = createWorld();
    serve();
    actor.send({ type: 'mesh.stop' });
    await clock.advance(DRAIN_TIMEOUT_MS);
    expect(actor.getSnapshot()).toMatchObject({ value: 'closed', status: 'done' });
  });
});

describe('causeOf', () => {
  it('keeps a coded error and wraps any other', () => {
    const closed = poolError('MESH_ERR_POOL_CLOSED', 'Closed.');
    expect(causeOf(closed, 'Starting.')).toEqual(closed.toJSON());
    expect(causeOf(new Error('why'), 'Starting.')).toMatchObject({
      code: 'MESH_ERR_POOL_BROKEN',
      message: 'Starting.',
      cause: { message: 'why' },
    });
  });
});
