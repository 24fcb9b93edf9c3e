import { describe, expect, it } from 'vitest';
import { initialTransition, transition, type EventObject } from 'xstate';
import { CERTIFICATE_ERRORS } from '../../../machines/workload/certificate-errors.ts';
import { certificateMachine } from '../../../machines/workload/certificate.machine.ts';
import {
  RENEWAL_MS_MIN,
  RETRY_MS_MAX,
  failureOf,
  renewAtMs,
  retryMs,
} from '../../../machines/workload/certificate-rules.ts';
import { machineSuite } from '../../support/machine.suite.ts';
import { given, has, iff, when } from '../../support/model/invariants.ts';
import {
  INSTALLED,
  REFUSED,
  SUBJECT,
  UNAVAILABLE,
  certificateModel,
} from '../../../runtime/built-in-machines/models/certificate-model.ts';

const FAILURES = ['error obtainCertificate', 'after OBTAIN_TIMEOUT_MS'];

machineSuite(certificateMachine, {
  ...certificateModel,
  invariants: {
    'requests certificates only for its own subject': given('obtainCertificate', () => ({
      subject: SUBJECT,
    })),
    'announces exactly the certificates that it has read or obtained': iff(
      (s) => s.event.output,
      (s) =>
        s.did('tellHeld') && has(s.last('tellHeld'), { subject: SUBJECT, certificate: INSTALLED }),
    ),
    'watches the lifetime of each certificate': iff(
      (s) => s.event.output,
      (s) => s.did('watchLife') && s.last('watchLife').certificate === INSTALLED,
    ),
    'gives up a certificate only when it expires, and says so': iff(
      (s) => s.was('held') && s.is('missing'),
      (s) => s.on === 'certificate.expired' && s.did('tellExpired'),
    ),
    'has one request in flight after `renew`': when(
      (s) => s.on === 'renew' && !s.was('reading'),
      (s) => s.running.filter((name) => name === 'obtainCertificate').length === 1,
    ),
    'counts and reports each failed request': iff(
      FAILURES,
      (s) => s.did('tellFailed') && s.last('tellFailed').failures === s.before.failures + 1,
    ),
    'has no failures while its certificate is fresh': when(
      (s) => s.is('fresh'),
      (s) => has(s.after, { failures: 0, failure: null }),
    ),
    'backs off from 250 ms, or for 30 s if it is refused and has no certificate': when(
      FAILURES,
      (s) =>
        has(
          s.timers,
          s.event.error === REFUSED && s.was('missing')
            ? { REFUSED_MS: 30_000 }
            : { retry: 250 * 2 ** s.before.failures },
        ),
    ),
    'counts only renewals as renewals': iff(
      (s) => s.after.renewals !== s.before.renewals,
      (s) => s.on === 'done obtainCertificate' && s.was('held'),
    ),
  },
});

const done = (effect: string, output: unknown): EventObject =>
  ({ type: `xstate.done.actor.0.certificate.${effect}`, output }) as EventObject;
const failed = (effect: string, error: unknown): EventObject =>
  ({ type: `xstate.error.actor.0.certificate.${effect}`, error }) as EventObject;
const after = (delay: string, state: string): EventObject => ({
  type: `xstate.after.${delay}.certificate.${state}`,
});

const READ = done('reading', null);
const OBTAINED = done('missing.obtaining', INSTALLED);

function walk(...events: EventObject[]) {
  let [snapshot] = initialTransition(certificateMachine, { subject: SUBJECT, jitter: 0.5 });
  for (const event of events)
    [snapshot] = transition(certificateMachine, snapshot, event as { type: 'renew' });
  return snapshot;
}

describe('certificate', () => {
  it('uses an existing certificate without requesting a new one', () => {
    expect(walk(done('reading', INSTALLED)).value).toEqual({ held: 'fresh' });
  });

  it('renews at half of the lifetime, and stays valid while renewal fails', () => {
    const due = walk(READ, OBTAINED, { type: 'renewal.due' });
    expect(due.value).toEqual({ held: 'renewing' });
    const waiting = walk(
      READ,
      OBTAINED,
      { type: 'renewal.due' },
      failed('held.renewing', UNAVAILABLE),
    );
    expect(waiting.value).toEqual({ held: 'waiting' });
    expect(waiting.context).toMatchObject({
      certificate: INSTALLED,
      failures: 1,
      failure: { code: 'MESH_ERR_CERTIFICATE_UNAVAILABLE', isFinal: false },
    });
  });

  it('counts a renewal, and resets the failure count', () => {
    const { value, context } = walk(
      READ,
      OBTAINED,
      { type: 'renewal.due' },
      failed('held.renewing', UNAVAILABLE),
      after('retry', 'held.waiting'),
      done('held.renewing', { ...INSTALLED, serialNumber: '4b' }),
    );
    expect(value).toEqual({ held: 'fresh' });
    expect(context).toMatchObject({
      certificate: { serialNumber: '4b' },
      failures: 0,
      failure: null,
      renewals: 1,
    });
  });

  it('keeps requesting after expiry, and remembers the expired certificate', () => {
    const { value, context } = walk(READ, OBTAINED, { type: 'certificate.expired' });
    expect(value).toEqual({ missing: 'obtaining' });
    expect(context.certificate).toEqual(INSTALLED);
  });

  it('waits longer after a refusal', () => {
    const refused = walk(READ, failed('missing.obtaining', REFUSED));
    expect(refused.value).toEqual({ missing: 'refused' });
    expect(refused.context.failure).toEqual({
      code: 'MESH_ERR_CERTIFICATE_REFUSED',
      message: 'The app has no policy.',
      isFinal: true,
    });
  });

  it('reports a timeout if the Coordinator does not respond', () => {
    const { context } = walk(READ, after('OBTAIN_TIMEOUT_MS', 'missing.obtaining'));
    expect(context.failure?.code).toBe('MESH_ERR_CERTIFICATE_TIMEOUT');
    expect(CERTIFICATE_ERRORS).toHaveProperty('MESH_ERR_CERTIFICATE_TIMEOUT');
  });
});

describe('renewAtMs', () => {
  it('is at half of the lifetime, and at least a second in the future', () => {
    expect(renewAtMs(INSTALLED)).toBe(1_800_000);
    expect(renewAtMs({ ...INSTALLED, notAfterMs: 100 })).toBe(RENEWAL_MS_MIN);
  });
});

describe('retryMs', () => {
  it('doubles up to a minute, with 20 percent jitter either way', () => {
    expect([1, 2, 3, 4, 9, 99].map((failures) => retryMs(failures, 0.5))).toEqual([
      250,
      500,
      1_000,
      2_000,
      RETRY_MS_MAX,
      RETRY_MS_MAX,
    ]);
    expect([0, 0.999].map((jitter) => retryMs(3, jitter))).toEqual([800, 1_200]);
  });
});

describe('failureOf', () => {
  it('gives an uncoded error a default code, and treats it as retryable', () => {
    expect(failureOf(new Error('odd'))).toEqual({
      code: 'MESH_ERR_CERTIFICATE_FAILED',
      message: 'odd',
      isFinal: false,
    });
  });
});
