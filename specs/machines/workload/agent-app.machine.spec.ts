import { describe, expect, it } from 'vitest';
import {
  agentAppMachine,
  CRASH_LOOP_FAILURES,
  forgetActive,
  goalOf,
  restoredStateOf,
  retire,
  stableAfterMs,
  isCrashLooping,
} from '../../../machines/workload/agent-app.machine.ts';
import {
  SLOT,
  assignment,
  instanceRecord,
} from '../../../runtime/built-in-machines/models/workload-samples.ts';
import { machineSuite } from '../../support/machine.suite.ts';
import { has, iff, when } from '../../support/model/invariants.ts';
import {
  SERVED,
  agentAppModel,
} from '../../../runtime/built-in-machines/models/workload-models.ts';
import { contextAfter, timersAfter } from '../../support/model/steps.ts';

const instancesOf = ({ active, candidate, standby }) =>
  [active, candidate, standby].flatMap((one) => one?.instance ?? []);
const stopped = (s, how?: string) =>
  s.calls.flatMap(({ type, params }) =>
    type === 'stopInstances' && params.how === (how ?? params.how) ? params.instances : [],
  );
const ended = (s, role: string) =>
  s.on === 'instance.ended' && s.event.instance === s.before[role]?.instance;
const failed = (s) =>
  ended(s, 'active') ||
  ended(s, 'candidate') ||
  ['error unpackFiles', 'error recordInstance', 'after CANDIDATE_TIMEOUT_MS'].includes(s.on);
/** The revision to run: the assigned one, or while the slot is on hold the one that served last. */
const wanted = ({ desired, lastServed }) => (desired?.permission === 'hold' ? lastServed : desired);
const isWanted = (context, one) =>
  one && has(wanted(context), { digest: one.digest, restart: one.restart });
const isRejected = ({ desired, failedGeneration }) =>
  has(desired, { permission: 'launch', generation: failedGeneration });
const isExclusive = ({ desired, holdsPort }) => holdsPort || desired?.strategy === 'stop_first';
const recovery = (...found) => ({ found, lastGood: null });
const reported = (s) => s.last('report').report;

/** What a slot reports in each state of the machine. */
const REPORTS = {
  idle: 'pending',
  unpacking: 'launching',
  starting: 'launching',
  probing: 'launching',
  proven: 'candidate_ready',
  onTrial: 'serving',
  ready: 'serving',
  backingOff: 'backing_off',
  draining: 'draining',
  stopped: 'stopped',
};

/** A restart of the same digest, with few events. */
const restartWith = (strategy: string, holdsPort: boolean) => ({
  input: { slot: SLOT, desired: assignment({ restart: 1, generation: 2, strategy }) },
  samples: agentAppModel.samples.filter(({ instance }) => instance && instance !== 'hello-b'),
  outputs: {
    ...agentAppModel.outputs,
    recoverSlot: [recovery(SERVED), recovery(SERVED, instanceRecord({ instance: 'unproven' }))],
    switchTraffic: [{ trialMs: 0, holdsPort }],
  },
  serialize: ({ active, candidate, retiring, failures }) => [
    active,
    candidate,
    retiring,
    failures > 0,
  ],
});

machineSuite(agentAppMachine, {
  ...agentAppModel,
  staysOn: ['after STABLE_AFTER_MS'],
  variants: [restartWith('stop_first', false), restartWith('blue_green', true)],
  invariants: {
    'stops the serving instance only after a switch, unless the app is removed or cannot run twice':
      when(
        (s) => stopped(s).includes(s.before.active?.instance),
        (s) =>
          s.after.desired === null ||
          (s.on === 'done switchTraffic' && s.before.candidate) ||
          (isExclusive(s.after) && !isWanted(s.after, s.before.active)),
      ),
    'keeps serving while the next package is unpacked, and if that fails': when(
      (s) => s.is('unpacking') || s.on === 'error unpackFiles',
      (s) => s.after.active !== null && !stopped(s).includes(s.after.active.instance),
    ),
    'never aborts an instance that has served': when(
      (s) => stopped(s, 'abort').length > 0,
      (s) =>
        stopped(s, 'abort').every((id) => id === (s.before.candidate ?? s.event.output).instance),
    ),
    'forgets an instance only when it has ended, or was stopped and is awaited': when(
      (s) => instancesOf(s.before).length > 0,
      (s) =>
        instancesOf(s.before).every(
          (id) =>
            instancesOf(s.after).includes(id) ||
            (s.on === 'instance.ended' && s.event.instance === id) ||
            (stopped(s).includes(id) && s.after.retiring.includes(id)),
        ),
    ),
    'forgets exactly the instance that has ended': when('instance.ended', (s) =>
      instancesOf(s.before).includes(s.event.instance)
        ? !instancesOf(s.after).includes(s.event.instance)
        : !s.after.retiring.includes(s.event.instance) &&
          s.before.retiring.every((id) => id === s.event.instance || s.after.retiring.includes(id)),
    ),
    'switches only to a ready instance of the wanted revision, and only with permission': when(
      (s) => s.is('promoting') && s.did('switchTraffic'),
      (s) =>
        has(s.last('switchTraffic'), { to: s.after.candidate, from: s.after.active }) &&
        isWanted(s.after, s.after.candidate) &&
        s.after.desired.permission !== 'launch' &&
        (s.was('proven', 'onTrial') ||
          has(s.event, { type: 'instance.ready', instance: s.after.candidate.instance }) ||
          s.on === 'done switchTraffic'),
    ),
    'routes traffic to the instance that it calls active': when(
      (s) => s.is('ready', 'onTrial'),
      (s) =>
        s.last('switchTraffic').to.instance === s.after.active.instance &&
        has(s.after, { lastServed: s.after.active, candidate: null }),
    ),
    'routes traffic to an adopted instance only once that is ready': when(
      (s) => s.was('adopting') && s.did('switchTraffic'),
      (s) => has(s.event, { type: 'instance.ready', instance: SERVED.instance }),
    ),
    'launches only the wanted revision, and never retries a rejected candidate': when(
      (s) => s.did('recordInstance'),
      (s) => isWanted(s.after, s.last('recordInstance').goal) && !isRejected(s.after),
    ),
    'starts the instance that it has recorded': iff(
      'done recordInstance',
      (s) => s.did('startInstance') && s.last('startInstance').record === s.event.output,
    ),
    // The samples change the strategy during a backoff, which a real generation never does.
    'never runs two instances of an app that cannot run twice': when(
      (s) => s.did('recordInstance') && isExclusive(s.after) && !s.was('backingOff'),
      (s) => s.after.active === null,
    ),
    'launches a stop_first app only when all earlier instances are gone': when(
      (s) =>
        s.did('recordInstance') &&
        s.after.desired.strategy === 'stop_first' &&
        !s.was('backingOff'),
      (s) => s.after.retiring.length === 0,
    ),
    'leaves draining only when all instances are gone, or after the timeout': when(
      (s) => s.was('draining') && !s.is('draining', 'detached', 'crashing'),
      (s) => s.after.retiring.length === 0 || s.on === 'after LEAVE_TIMEOUT_MS',
    ),
    'keeps a candidate only while it is wanted, and a ready one only without permission': when(
      (s) => s.is('probing', 'proven'),
      (s) =>
        isWanted(s.after, s.after.candidate) &&
        (s.is('probing') || s.after.desired.permission === 'launch'),
    ),
    'rests only when there is nothing to launch or remove': when(
      (s) => s.is('idle', 'ready', 'onTrial'),
      ({ after }) =>
        after.desired && (!wanted(after) || isWanted(after, after.active) || isRejected(after)),
    ),
    'keeps a standby exactly during a trial': iff(
      (s) => s.is('onTrial'),
      (s) => s.after.standby && !s.is('detached', 'crashing', 'crash'),
    ),
    'gives a replacement the trial period that the switch asks for': when(
      (s) =>
        s.event.output?.trialMs &&
        s.before.candidate &&
        s.before.active &&
        isWanted(s.after, s.before.candidate),
      (s) => s.timers.trial === 600_000 && s.after.standby === s.before.active,
    ),
    'falls back to the standby when the new instance fails its trial': when(
      (s) => s.was('onTrial') && ended(s, 'active'),
      (s) =>
        s.last('switchTraffic').to === s.before.standby && reported(s).reason === s.event.reason,
    ),
    'counts failures until a new generation or a stable period resets them': when(
      () => true,
      (s) =>
        s.after.failures ===
        (s.after.generation !== s.before.generation || s.on === 'after STABLE_AFTER_MS'
          ? 0
          : s.before.failures + Number(failed(s))),
    ),
    'rolls back to the standby without launching another instance': when(
      (s) => s.was('onTrial') && s.on === 'assign' && isWanted(s.after, s.before.standby),
      (s) => s.last('switchTraffic').to === s.before.standby,
    ),
    'stops an unproven instance that it finds after a restart': when(
      (s) => s.on === 'done recoverSlot' && s.event.output.found.length === 2,
      (s) => stopped(s, 'drain').includes('unproven'),
    ),
    'counts a restart exactly when the serving instance ends': iff(
      (s) => s.after.restarts !== s.before.restarts,
      (s) => ended(s, 'active'),
    ),
    'backs off only after a failure, doubling from 50 ms up to 30 s, or 1 s if it had served': when(
      (s) => s.is('backingOff'),
      (s) =>
        s.after.failures > 0 &&
        (s.was('backingOff') ||
          s.timers.backoff ===
            Math.min(
              50 * 2 ** (s.after.failures - 1),
              ended(s.path().findLast(failed), 'active') ? 1_000 : 30_000,
            )),
    ),
    'never relaunches at once after a failure': when(failed, (s) => !s.did('recordInstance')),
    'reports its current generation, restarts and reason': when(
      () => true,
      (s) =>
        has(reported(s), { ...SLOT, restarts: s.after.restarts, reason: s.after.reason }) &&
        reported(s).generation === (s.after.desired ?? s.after).generation,
    ),
    'reports `failed` exactly for a rejected candidate': iff(
      (s) => reported(s).state === 'failed',
      (s) => isRejected(s.after) && s.after.phase !== 'draining',
    ),
    'reports a crash loop from the third failure on': when(
      (s) => s.is('ready', 'backingOff') && !isRejected(s.after),
      (s) =>
        (reported(s).state === 'crash_looping') === s.after.failures >= 3 &&
        (s.is('relieving') || s.is('crashLooping') === s.after.failures >= 3),
    ),
    'otherwise reports what it is doing': when(
      (s) => s.after.failures < 3 && !isRejected(s.after) && s.is(...Object.keys(REPORTS)),
      (s) =>
        reported(s).state ===
        (s.is('ready', 'onTrial') && s.after.active.digest !== s.after.desired.digest
          ? 'pending'
          : REPORTS[Object.keys(REPORTS).find((state) => s.is(state))]),
    ),
    'is steady exactly when no replaced instance is left': when(
      (s) => s.is('ready'),
      (s) => s.is('relieving') === s.after.retiring.length > 0,
    ),
    'stops only when the app is removed': when(
      (s) => s.is('stopped'),
      (s) => has(s.after, { desired: null, active: null, candidate: null, standby: null }),
    ),
    'leaves everything running when the mesh stops': when(
      'mesh.stop',
      (s) => s.is('detached') && stopped(s).length === 0,
    ),
  },
});

describe('isCrashLooping', () => {
  const reason = (code: string) => ({ code, message: 'It did not start.' });

  it.each([
    [
      'a service that reached the crash limit',
      CRASH_LOOP_FAILURES,
      'MESH_ERR_INSTANCE_EXITED',
      true,
    ],
    ['a service below the crash limit', CRASH_LOOP_FAILURES - 1, 'MESH_ERR_INSTANCE_EXITED', false],
    ['a service that cannot start on a full disk', 99, 'MESH_ERR_SPORE_NO_SPACE', false],
  ])('classifies %s', (_, failures, code, expected) => {
    expect(isCrashLooping({ failures, reason: reason(code) })).toBe(expected);
  });
});

describe('forgetActive', () => {
  it.each([
    ['that crashed', 'MESH_ERR_INSTANCE_EXITED', 3],
    ['that was lost when the machine lost its power', 'MESH_ERR_INSTANCE_GONE', 2],
  ])('counts the failures of a service %s', (_, code, failures) => {
    const ending = { reason: { code, message: 'It ended.' }, jitter: 0 };
    expect(forgetActive({ failures: 2, restarts: 5 }, ending)).toMatchObject({
      failures,
      restarts: 6,
    });
  });
});

describe('retire', () => {
  it('remembers the latest 64 instances', () => {
    const ids = Array.from({ length: 64 }, (_, at) => `hello-${at}`);
    expect(retire(ids, null, SERVED)).toEqual([...ids.slice(1), SERVED.instance]);
  });
});

describe('agent-app, after a restart,', () => {
  const input = { slot: SLOT, desired: assignment() };
  const crashed = (fields = {}, waitMs = null) => {
    const past = { ...contextAfter(agentAppMachine, input), failures: 3, restarts: 2, ...fields };
    return restoredStateOf({ ...past, retiring: ['stale'] }, waitMs);
  };

  it('keeps the newest serving instance, and stops all others', () => {
    const found = [
      { instance: 'older', generation: 1, createdAtMs: 9 },
      { instance: 'earlier', generation: 2, createdAtMs: 1 },
      { instance: 'newest', generation: 2, createdAtMs: 2 },
      { instance: 'unproven', generation: 3, role: 'candidate' },
      { instance: 'unstarted', generation: 3, process: null },
    ].map((fields) => ({ ...SERVED, ...fields }));
    expect(contextAfter(agentAppMachine, input, { done: recovery(...found) })).toMatchObject({
      active: { instance: 'newest' },
      retiring: ['older', 'earlier', 'unproven', 'unstarted'],
    });
  });

  it.each([
    [1, 3],
    [2, 0],
  ])('in generation %i remembers %i failures', (generation, failures) => {
    const next = { slot: SLOT, desired: assignment({ generation }), remembered: crashed() };
    expect(contextAfter(agentAppMachine, next)).toMatchObject({
      failures,
      restarts: 2,
      retiring: [],
    });
  });

  it.each([
    ['the rest of its backoff', {}, 7, 7],
    ['up to half as long again with jitter', { jitter: 1 }, null, 300],
    ['at most 30 s', { failures: 99 }, null, 30_000],
  ])('waits %s', (_, fields, waitMs, backoff) => {
    const next = { ...input, remembered: crashed(fields, waitMs) };
    expect(timersAfter(agentAppMachine, next, { done: recovery() })).toContain(backoff);
  });
});

describe('agent-app', () => {
  it.each([
    ['stop_first', 0],
    ['blue_green', 1],
  ])('finds a %s instance that is still starting, and retires %i', (strategy, retired) => {
    const desired = assignment({ strategy, permission: 'serve' });
    const process = { pid: 1, startTicks: 1, bootId: 'boot', token: 'token' };
    const found = instanceRecord({ role: 'candidate', generation: desired.generation, process });
    const context = contextAfter(
      agentAppMachine,
      { slot: SLOT, desired },
      { done: recovery(found) },
    );
    expect(context.retiring).toHaveLength(retired);
    expect(context.active?.instance).toBe(retired ? undefined : found.instance);
  });

  it('does not start the last good revision of an app that was stopped in the meantime', () => {
    const lastGood = { ...assignment(), mayServe: true };
    const context = contextAfter(
      agentAppMachine,
      { slot: SLOT, desired: assignment({ generation: 2, restart: 1 }) },
      { done: { found: [], lastGood } },
      { done: instanceRecord() },
      { type: 'assign', desired: null },
      { type: 'assign', desired: assignment({ generation: 4, restart: 2 }) },
    );
    expect(goalOf(context)).toMatchObject({ generation: 4 });
  });

  it('records MESH_ERR_INSTANCE_SILENT for a candidate that times out without reporting', () => {
    const context = contextAfter(
      agentAppMachine,
      { slot: SLOT, desired: assignment() },
      { done: recovery() },
      { done: instanceRecord() },
      { after: 'CANDIDATE_TIMEOUT_MS' },
    );
    expect(context).toMatchObject({
      candidate: null,
      failures: 1,
      reason: { code: 'MESH_ERR_INSTANCE_SILENT' },
    });
  });
});

describe('stableAfterMs', () => {
  it.each([
    ['could not start while its database was down', 7, false, 540_000, 10_000],
    ['exited a second after each start', 7, true, 1_000, 10_000],
    ['exits every two minutes', 3, true, 120_000, 360_000],
    ['exits every nine minutes', 3, true, 540_000, 600_000],
    ['has exited once', 1, true, 1_000, 600_000],
  ])('forgets the failures of a service that %s', (_, failures, hadServed, livedMs, afterMs) => {
    expect(stableAfterMs({ failures, hadServed, livedMs, reason: null })).toBe(afterMs);
  });
});
