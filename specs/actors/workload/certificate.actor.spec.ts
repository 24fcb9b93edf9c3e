import { describe, expect, it } from 'vitest';
import { createActor } from 'xstate';
import {
  POLL_MS_MAX,
  createCertificateLogic,
  type CertificateChange,
} from '../../../actors/workload/certificate.actor.ts';
import type { Certificates } from '../../../actors/workload/ports/certificates.ts';
import { certificateMachine } from '../../../machines/workload/certificate.machine.ts';
import type { CertificateInfo } from '../../../machines/workload/certificate-rules.ts';
import {
  INSTALLED,
  SUBJECT,
  UNAVAILABLE,
  certificateModel,
} from '../../../runtime/built-in-machines/models/certificate-model.ts';
import { modelWalk } from '../../support/model/model-walk.suite.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';

modelWalk(certificateMachine, {
  models: [certificateModel],
  bind: (gates) => ({
    logic: createCertificateLogic({
      clock: new VirtualClock(),
      warn: () => undefined,
      certificates: {
        read: () => gates.wait('readCertificate'),
        obtain: (_, signal) => gates.wait('obtainCertificate', signal),
        settled: async () => undefined,
        environment: () => Promise.resolve({}),
      },
    }),
  }),
});

/** A Coordinator that gives a certificate of an hour whenever it is up. */
function world() {
  const clock = new VirtualClock();
  const change: CertificateChange[] = [];
  const warnings: string[] = [];
  const domain = /^spiffe:\/\/([^/]+)/.exec(INSTALLED.spiffeId)?.[1];
  const state = { isUp: true, found: null as CertificateInfo | null, issued: 0, domain };
  const certificates: Certificates = {
    read: () => Promise.resolve(state.found),
    obtain: () => {
      if (!state.isUp) return Promise.reject(UNAVAILABLE);
      const issuedAtMs = clock.now();
      const serialNumber = String(++state.issued);
      const notAfterMs = issuedAtMs + INSTALLED.notAfterMs;
      const spiffeId = INSTALLED.spiffeId.replace(domain ?? '', state.domain ?? '');
      return Promise.resolve({ ...INSTALLED, spiffeId, serialNumber, issuedAtMs, notAfterMs });
    },
    isOutdated: async ({ spiffeId }) =>
      state.domain !== undefined && !spiffeId.startsWith(`spiffe://${state.domain}/`),
    settled: async () => undefined,
    environment: () => Promise.resolve({}),
  };
  const logic = createCertificateLogic({
    clock,
    certificates,
    warn: (about, error) => warnings.push(`${about}: ${String(error)}`),
    onChange: (_, one) => change.push(one),
  });
  const start = () =>
    createActor(logic, { input: { subject: SUBJECT, jitter: 0.5 }, clock }).start();
  return { clock, change, warnings, state, start };
}

describe('createCertificateLogic', () => {
  it('renews every certificate at half of its lifetime', async () => {
    const { clock, start, state } = world();
    const actor = start();
    await clock.advance(1);
    expect(state.issued).toBe(1);
    await clock.advance(1_799_000);
    expect(state.issued).toBe(1);
    await clock.advance(2_000);
    expect(state.issued).toBe(2);
    await clock.advance(10 * 1_800_100);
    expect(state.issued).toBe(12);
    expect(actor.getSnapshot().context.renewals).toBe(11);
    actor.stop();
  });

  it('warns less and less often while the Coordinator is down, and renews when it is back', async () => {
    const { clock, warnings, start, state } = world();
    const actor = start();
    await clock.advance(1_700_000);
    state.isUp = false;
    await clock.advance(1_000_000);
    expect(actor.getSnapshot().value).toEqual({ held: 'waiting' });
    expect(warnings.length).toBeGreaterThan(2);
    expect(warnings.length).toBeLessThan(8);
    expect(warnings[0]).toContain('MESH_ERR_CERTIFICATE_UNAVAILABLE');
    state.isUp = true;
    await clock.advance(80_000);
    expect(actor.getSnapshot().value).toEqual({ held: 'fresh' });
    actor.stop();
  });

  it('reports an expired certificate, and keeps requesting a new one', async () => {
    const { clock, warnings, start, state } = world();
    const actor = start();
    await clock.advance(1);
    state.isUp = false;
    await clock.advance(3_600_001);
    expect(actor.getSnapshot().matches('missing')).toBe(true);
    expect(warnings.some((line) => line.includes('has expired'))).toBe(true);
    state.isUp = true;
    await clock.advance(80_000);
    expect(actor.getSnapshot().value).toEqual({ held: 'fresh' });
    actor.stop();
  });

  it('renews once, within a minute, if the trust domain of the mesh has changed', async () => {
    const { clock, change, start, state } = world();
    const actor = start();
    await clock.advance(60_000);
    expect(state.issued).toBe(1);
    state.domain = 'next.local';
    await clock.advance(60_000);
    expect(state.issued).toBe(2);
    expect(change.at(-1)).toMatchObject({
      certificate: { spiffeId: expect.stringContaining('spiffe://next.local/') },
    });
    await clock.advance(600_000);
    expect(state.issued).toBe(2);
    actor.stop();
  });

  it('reuses an existing certificate, and renews it when due', async () => {
    const { clock, change, start, state } = world();
    state.found = {
      ...INSTALLED,
      issuedAtMs: clock.now() - 1_700_000,
      notAfterMs: clock.now() + 1_900_000,
    };
    const actor = start();
    await clock.advance(1);
    expect(state.issued).toBe(0);
    expect(change).toEqual([{ type: 'held', certificate: state.found }]);
    await clock.advance(100_001 + POLL_MS_MAX);
    expect(state.issued).toBe(1);
    actor.stop();
  });
});
