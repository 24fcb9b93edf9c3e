import { describe, expect, it } from 'vitest';
import { DEFAULT_SETTINGS, reasonOf } from '../../../machines/workload/instance-rules.ts';
import { instanceMachine } from '../../../machines/workload/instance.machine.ts';
import { instanceRecord } from '../../../runtime/built-in-machines/models/workload-samples.ts';
import { machineSuite } from '../../support/machine.suite.ts';
import { given, has, iff, when, type Invariants } from '../../support/model/invariants.ts';
import {
  PROCESS,
  instanceModel,
} from '../../../runtime/built-in-machines/models/workload-models.ts';
import { contextAfter, type Step } from '../../support/model/steps.ts';

const wasAsked = (s) =>
  s.path().some((one) => ['drain', 'abort'].includes(one.on) && one.after !== one.before);
const hasServed = (s) => s.after.adopt || s.path().some((one) => one.did('tellReady'));
const signals = (s, signal: string) =>
  s.did('signalProcess') && has(s.last('signalProcess'), { process: PROCESS, signal });
/** Failed health checks since the last one that passed. */
const failedChecks = (s) =>
  s
    .path()
    .filter((one) => one.was('running'))
    .reduce(
      (count, { on }) => (on === 'health.passed' ? 0 : count + Number(on === 'health.failed')),
      0,
    );

const COMMON: Invariants = {
  'is announced as ready only after a passed check and the warm-up': when(
    (s) => s.did('tellReady'),
    (s) =>
      s.last('tellReady').port === 9 &&
      s.on === (s.after.adopt || hasServed(s.previous) ? 'health.passed' : 'after warmup'),
  ),
  'tolerates exactly two failed checks in a row': when(
    (s) => s.on === 'health.failed' && s.was('warming', 'healthy'),
    (s) => (s.to === s.from) === failedChecks(s) < 3,
  ),
  'counts failed checks until one passes': when(
    (s) => s.on.startsWith('health.') && s.was('probing', 'up'),
    (s) => s.after.failedProbes === (s.on === 'health.passed' ? 0 : s.before.failedProbes + 1),
  ),
  'follows the port that it finds': when(
    (s) => s.on === 'port.found' && s.was('running'),
    (s) => s.after.port === s.event.port,
  ),
  'watches its own process': given('watchProcess', () => ({
    process: PROCESS,
    instance: 'hello-1',
  })),
  'is avoided by the proxy exactly while it is unresponsive': when(
    (s) => s.is('up'),
    (s) =>
      s.is('unresponsive', 'stuck') ===
      has(s.last('setAvailable'), { instance: 'hello-1', isAvailable: false }),
  ),
  'is healthy again after one passed check': when(
    (s) => s.on === 'health.passed' && s.was('unresponsive', 'stuck'),
    (s) => s.is('healthy') && s.after.failedProbes === 0,
  ),
  'is replaced for bad health only when it is its turn': when(
    (s) => s.was('unresponsive', 'stuck') && s.is('draining', 'terminating') && !wasAsked(s),
    (s) => s.on === 'done awaitTurn' && s.after.failure.code === 'MESH_ERR_INSTANCE_UNHEALTHY',
  ),
  'drains before SIGTERM if it may have requests': when(
    (s) => s.on === 'drain' && s.was('probing', 'up') && hasServed(s),
    (s) =>
      !s.did('signalProcess') &&
      has(s.last('drainRequests'), { instance: 'hello-1', deadlineMs: 10_000 }) &&
      s.timers.drainTimeout > 10_000,
  ),
  'sends SIGTERM once, when it starts to terminate': iff(
    (s) => signals(s, 'SIGTERM'),
    (s) => s.is('terminating') && !s.was('terminating') && s.timers.stopTimeout === 10_000,
  ),
  'sends SIGKILL exactly when the stop timeout expires': iff(
    (s) => signals(s, 'SIGKILL'),
    'after stopTimeout',
  ),
  'remembers every request to stop': when(
    (s) =>
      s.on === 'abort'
        ? !s.was('reaping')
        : s.on === 'drain' && !s.was('reaping', 'draining', 'terminating', 'killing'),
    (s) => s.after.isAsked,
  ),
  'never starts or serves after a request to stop': when(
    (s) => s.after.isAsked,
    (s) => !s.did('startProcess') && !s.is('probing', 'up', 'retrying', 'preparing', 'certifying'),
  ),
  'awaits a launch in progress, so that no process is orphaned': when(
    (s) => ['drain', 'abort'].includes(s.on) && s.was('starting', 'adopting'),
    (s) => s.to === s.from,
  ),
  'cleans up after a running process only when it has exited or survived SIGKILL': when(
    (s) => s.was('running') && s.is('reaping', 'retrying'),
    ['process.exited', 'after KILL_TIMEOUT_MS'],
  ),
  'records an exit as a failure unless it was requested': when(
    (s) => s.on === 'process.exited' && s.was('running') && !s.before.failure,
    (s) =>
      wasAsked(s)
        ? s.after.failure === null
        : has(s.after.failure, {
            code: 'MESH_ERR_INSTANCE_EXITED',
            instance: 'hello-1',
            ...s.event.exit,
          }),
  ),
  'has a reason for every end that was not requested': when(
    (s) => s.is('ended') && !wasAsked(s),
    (s) => s.after.failure?.code && s.output.failure === s.after.failure,
  ),
  'reports its end after cleaning up, with the reason': iff(
    (s) => s.did('tellEnded'),
    (s) => s.was('reaping') && s.is('ended') && s.last('tellEnded').reason === s.after.failure,
  ),
  'leaves the process running when the mesh stops': when(
    'mesh.stop',
    (s) => s.is('detached') && !s.did('signalProcess'),
  ),
  'checks the health of its own process': given('watchHealth', () => ({
    process: PROCESS,
    port: 9,
  })),
  'never serves on a port that another process holds': when(
    (s) => s.on === 'port.hijacked' && s.was('probing'),
    (s) => s.is('terminating') && s.after.failure.code === 'MESH_ERR_INSTANCE_PORT_HIJACKED',
  ),
  'never serves on a port that bypasses its gate': when(
    (s) => s.on === 'port.exposed' && s.was('probing'),
    (s) => s.is('terminating') && s.after.failure.code === 'MESH_ERR_INSTANCE_PORT_EXPOSED',
  ),
};

machineSuite(instanceMachine, {
  ...instanceModel(false),
  variants: [{ samples: [{ type: 'port.found', port: 10 }] }],
  invariants: {
    ...COMMON,
    'starts with a certificate exactly if its manifest asks for an identity': when(
      (s) => s.did('startProcess'),
      (s) =>
        (s.after.settings.identity === 'required') ===
        (s.last('startProcess').files.env.MESH_CERT_FILE === '/c'),
    ),
    'considers a retry exactly when its first process exits before any check passed': iff(
      (s) => s.did('prepareRetry'),
      (s) =>
        s.on === 'process.exited' &&
        s.was('running') &&
        !wasAsked(s) &&
        !s.path().some((one) => one.is('up') || one.was('retrying')),
    ),
    'retries only if a port was taken, and with a clean record': iff(
      (s) => s.was('retrying') && s.did('startProcess'),
      (s) =>
        s.on === 'done prepareRetry' &&
        s.event.output &&
        has(s.after, { process: null, exit: null, failure: null, failedProbes: 0 }),
    ),
    'does not drain an instance that has never had requests': when(
      (s) => s.on === 'drain' && s.was('probing'),
      (s) => s.is('terminating'),
    ),
    'starts a second process at most': when(
      (s) => s.was('retrying') && s.did('startProcess'),
      (s) => !s.after.mayRetry,
    ),
    'is terminated if no check passes in time': when(
      'after startTimeout',
      (s) => s.is('terminating') && s.after.failure.code === 'MESH_ERR_INSTANCE_NOT_HEALTHY',
    ),
  },
  unreachable: { adopting: 'Only a found process is adopted.' },
  unused: { 'actors: adoptProcess': 'Only a found process is adopted.' },
});

machineSuite(instanceMachine, {
  ...instanceModel(true),
  invariants: {
    ...COMMON,
    'never starts a second process': when(
      () => true,
      (s) => !s.did('startProcess') && !s.did('prepareRetry'),
    ),
    'drains a process whose end was requested during its adoption': when(
      (s) => s.on === 'done adoptProcess' && s.after.isAsked,
      (s) => s.is('draining'),
    ),
    'keeps a process that may only be busy': when('after startTimeout', (s) =>
      s.is('unresponsive'),
    ),
  },
  unreachable: {
    preparing: 'The process runs.',
    certifying: 'The process runs.',
    starting: 'The process runs.',
    retrying: 'It has served.',
    'running.up.warming': 'It has proved itself.',
  },
  unused: {
    'actors: prepareFiles': 'The process runs.',
    'actors: certifyInstance': 'The process runs.',
    'actors: startProcess': 'The process runs.',
    'actors: prepareRetry': 'It has served.',
  },
});

const files = { settings: DEFAULT_SETTINGS, command: '/x', args: [], env: {}, folder: '/' };
const identity = { pid: 7, startTicks: 7, bootId: 'b', token: '00'.repeat(16) };
const started: Step[] = [{ done: files }, { done: { process: identity, port: 9 } }];
const failed: Step = { type: 'health.failed', message: 'It answered 500.' };

describe('instance', () => {
  it.each<[string, boolean, string, Step[]]>([
    [
      'a spore that is not unpacked in time',
      false,
      'MESH_ERR_INSTANCE_PREPARE_TIMEOUT',
      [{ after: 'PREPARE_TIMEOUT_MS' }],
    ],
    [
      'a process that is not started in time',
      false,
      'MESH_ERR_INSTANCE_SPAWN_TIMEOUT',
      [{ done: files }, { after: 'SPAWN_TIMEOUT_MS' }],
    ],
    [
      'a process that is not found in time',
      true,
      'MESH_ERR_INSTANCE_SPAWN_TIMEOUT',
      [{ after: 'SPAWN_TIMEOUT_MS' }],
    ],
    [
      'an adopted candidate that never becomes healthy',
      true,
      'MESH_ERR_INSTANCE_NOT_HEALTHY',
      [
        { done: { process: identity, port: 9, settings: files.settings } },
        { after: 'startTimeout' },
      ],
    ],
    [
      'a health path that fails after it had answered',
      false,
      'MESH_ERR_INSTANCE_UNHEALTHY',
      [...started, { type: 'health.passed' }, failed, failed, failed],
    ],
  ])('records the failure code for %s', (_, adopt, code, steps) => {
    expect(
      contextAfter(instanceMachine, { record: instanceRecord(), adopt }, ...steps),
    ).toMatchObject({
      failure: { code, instance: 'hello-1' },
    });
  });
});

describe('reasonOf', () => {
  it('keeps the code of an error, and gives an uncoded error a default code', () => {
    expect(reasonOf({ code: 'MESH_ERR_REPO_UNKNOWN', message: 'Gone.' })).toEqual({
      code: 'MESH_ERR_REPO_UNKNOWN',
      message: 'Gone.',
    });
    expect(reasonOf(new Error('odd'), 'hello-1')).toEqual({
      code: 'MESH_ERR_INSTANCE_FAILED',
      message: 'odd',
      instance: 'hello-1',
    });
  });
});
