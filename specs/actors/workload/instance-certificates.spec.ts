import { describe, expect, it } from 'vitest';
import {
  OPTIONAL_WAIT_MS,
  REQUIRED_WAIT_MS,
  certifiedAppOf,
  createInstanceCertificates,
} from '../../../actors/workload/instance-certificates.ts';
import { certificatePath } from '../../../actors/workload/paths.ts';
import type { Certificates } from '../../../actors/workload/ports/certificates.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { CertificateInfo } from '../../../machines/workload/certificate-rules.ts';
import {
  DEFAULT_SETTINGS,
  type LaunchSettings,
} from '../../../machines/workload/instance-rules.ts';
import { createTreeReference } from '../../../runtime/system/tree-reference.ts';
import { createTree } from '../../../supervisor/index.ts';
import {
  INSTALLED,
  REFUSED,
  UNAVAILABLE,
} from '../../../runtime/built-in-machines/models/certificate-model.ts';
import { seededRandom } from '../../support/supervised.ts';
import { VirtualClock, settle } from '../../support/virtual-clock.ts';
import { instanceRecord } from '../../../runtime/built-in-machines/models/workload-samples.ts';

const RECORD = instanceRecord();
const PATH = certificatePath(RECORD.node, RECORD.instance);
const FILES = { MESH_CERT_FILE: '/i/cert.pem', MESH_KEY_FILE: '/i/key.pem' };
const REQUIRED: LaunchSettings = { ...DEFAULT_SETTINGS, identity: 'required' };
const OPTIONAL: LaunchSettings = { ...DEFAULT_SETTINGS, identity: 'optional' };
const going = new AbortController().signal;

/** Of an hour, from whatever the time is. */
const certificateAt = (nowMs: number): CertificateInfo => ({
  ...INSTALLED,
  issuedAtMs: nowMs,
  notAfterMs: nowMs + INSTALLED.notAfterMs,
});

/** A node of a tree, and a Coordinator that answers as it is told. */
async function world(
  obtain: (nowMs: number) => ReturnType<Certificates['obtain']>,
  isWriting = false,
) {
  const clock = new VirtualClock();
  const random = seededRandom(1);
  const warnings: string[] = [];
  const writing = Promise.withResolvers<void>();
  if (!isWriting) writing.resolve();
  const { supervision, fill } = createTreeReference();
  const over = (id: string, ...children) => ({ id, type: 'supervisor', children });
  const spec = over('mesh', over('agents', over(RECORD.node, over('@certificates'))));
  const tree = createTree(spec, { clock, random });
  fill(tree);
  await tree.start();
  const manager = createInstanceCertificates({
    tree: supervision,
    clock,
    random,
    warn: (about, error) => warnings.push(`${about}: ${String(error)}`),
    certificates: {
      read: () => Promise.resolve(null),
      obtain: () => obtain(clock.now()),
      settled: () => writing.promise,
      environment: () => Promise.resolve(FILES),
    },
  });
  /** Lets time pass until it has an outcome. */
  const outcome = async (promise: Promise<unknown>, forMs = 0): Promise<unknown> => {
    const settled = promise.catch(codeOf);
    for (let ms = 0; ms <= forMs; ms += 100) {
      await settle();
      await clock.advance(100);
    }
    return settled;
  };
  return {
    clock,
    tree,
    keeper: manager,
    warnings,
    outcome,
    finishWriting: writing.resolve,
    [Symbol.asyncDispose]: async () => {
      await tree.stop();
    },
  };
}

describe('createInstanceCertificates', () => {
  it('gives a process the paths of its certificate files once they exist', async () => {
    await using at = await world((nowMs) => Promise.resolve(certificateAt(nowMs)));
    expect(await at.outcome(at.keeper.certify(RECORD, REQUIRED, going))).toEqual(FILES);
    expect(at.tree.snapshotOf(PATH)).toMatchObject({ value: { held: 'fresh' } });
    await at.keeper.release(RECORD);
    expect(at.tree.snapshotOf(PATH)).toBeUndefined();
    await at.keeper.release(RECORD);
  });

  it('releases an instance only after its pending file writes have finished', async () => {
    await using at = await world((nowMs) => Promise.resolve(certificateAt(nowMs)), true);
    await at.outcome(at.keeper.certify(RECORD, REQUIRED, going));
    let isReleased = false;
    const released = at.keeper.release(RECORD).then(() => (isReleased = true));
    await settle();
    expect(isReleased).toBe(false);
    at.finishWriting();
    await released;
  });

  it('does not start an instance whose required certificate is refused', async () => {
    await using at = await world(() => Promise.reject(REFUSED));
    expect(await at.outcome(at.keeper.certify(RECORD, REQUIRED, going))).toBe(
      'MESH_ERR_CERTIFICATE_REFUSED',
    );
    expect(at.tree.snapshotOf(PATH)).toBeUndefined();
  });

  it('does not let a version without a certificate replace a version that has one', async () => {
    let respond = (nowMs) => Promise.resolve(certificateAt(nowMs));
    await using at = await world((nowMs) => respond(nowMs));
    await at.outcome(at.keeper.certify(RECORD, OPTIONAL, going));
    respond = () => Promise.reject(REFUSED);
    const again = { ...RECORD, instance: 'hello-2', generation: RECORD.generation + 1 };
    const next = { ...again, digest: 'ee'.repeat(32) };
    const certify = (record) => at.outcome(at.keeper.certify(record, OPTIONAL, going));
    expect(await certify(next)).toBe('MESH_ERR_CERTIFICATE_DOWNGRADE');
    expect(await certify(again)).toEqual({});
    await at.keeper.release(RECORD);
    expect(await certify(next)).toEqual({});
  });

  it('retries while the Coordinator is unreachable, and finally reports the cause', async () => {
    let tries = 0;
    await using at = await world(() => {
      tries += 1;
      return Promise.reject(UNAVAILABLE);
    });
    const certified = at.keeper.certify(RECORD, REQUIRED, going);
    expect(await at.outcome(certified, REQUIRED_WAIT_MS)).toBe('MESH_ERR_CERTIFICATE_UNAVAILABLE');
    expect(tries).toBeGreaterThan(3);
  });

  it('reports a timeout if the Coordinator never responds', async () => {
    await using at = await world(() => new Promise(() => undefined));
    const certified = at.keeper.certify(RECORD, REQUIRED, going);
    expect(await at.outcome(certified, REQUIRED_WAIT_MS)).toBe('MESH_ERR_CERTIFICATE_TIMEOUT');
  });

  it('starts without a certificate if the manifest allows it, and warns', async () => {
    await using at = await world(() => Promise.reject(REFUSED));
    expect(await at.outcome(at.keeper.certify(RECORD, OPTIONAL, going))).toEqual({});
    expect(at.warnings).toHaveLength(1);
    await using down = await world(() => Promise.reject(UNAVAILABLE));
    // At the first failure: an outage must not slow down every start.
    expect(await down.outcome(down.keeper.certify(RECORD, OPTIONAL, going))).toEqual({});
    await using unresponsive = await world(() => new Promise(() => undefined));
    const certified = unresponsive.keeper.certify(RECORD, OPTIONAL, going);
    expect(await unresponsive.outcome(certified, OPTIONAL_WAIT_MS)).toEqual({});
  });

  it('refuses a certificate whose name the edge would not trust', async () => {
    const spiffeId = 'spiffe://mesh.local/workload/other';
    await using at = await world((nowMs) => Promise.resolve({ ...certificateAt(nowMs), spiffeId }));
    const settings: LaunchSettings = { ...REQUIRED, tls: 'mesh' };
    expect(await at.outcome(at.keeper.certify(RECORD, settings, going))).toBe(
      'MESH_ERR_CERTIFICATE_NAME',
    );
  });

  it('stops when the launch that requested the certificate is aborted', async () => {
    await using at = await world(() => new Promise(() => undefined));
    const ending = new AbortController();
    const certified = at.keeper.certify(RECORD, OPTIONAL, ending.signal);
    ending.abort(Object.assign(new Error('Drained.'), { code: 'drained' }));
    expect(await at.outcome(certified)).toBe('drained');
    expect(at.tree.snapshotOf(PATH)).toBeUndefined();
  });

  it('resumes certificate management once for an adopted instance', async () => {
    await using at = await world((nowMs) => Promise.resolve(certificateAt(nowMs)));
    await at.outcome(at.keeper.keep(RECORD));
    await at.outcome(at.keeper.keep(RECORD));
    expect(at.tree.snapshotOf(PATH)).toMatchObject({ value: { held: 'fresh' } });
  });

  it('requests no certificate for an app that does not use one', async () => {
    await using at = await world(() => Promise.reject(REFUSED));
    const settings: LaunchSettings = { ...DEFAULT_SETTINGS, identity: 'none' };
    expect(await at.outcome(at.keeper.certify(RECORD, settings, going))).toEqual({});
    expect(at.warnings).toEqual([]);
  });

  it('refuses only apps that require a certificate if the mesh has no Coordinator', async () => {
    await using at = await world(() => Promise.reject(REFUSED));
    const { clock } = at;
    const none = createInstanceCertificates({
      clock,
      tree: at.tree,
      random: seededRandom(1),
      warn: () => undefined,
    });
    expect(await at.outcome(none.certify(RECORD, REQUIRED, going))).toBe(
      'MESH_ERR_CERTIFICATE_NO_COORDINATOR',
    );
    expect(await none.certify(RECORD, OPTIONAL, going)).toEqual({});
    await none.keep(RECORD);
    await none.release(RECORD);
  });
});

describe('certifiedAppOf', () => {
  it.each([
    ['spiffe://mesh.local/workload/hello', 'hello'],
    ['spiffe://mesh.local/edge/hello', ''],
    ['spiffe://mesh.local/workload/hello/more', ''],
    ['https://mesh.local/workload/hello', ''],
  ])('maps %s to the app "%s"', (spiffeId, app) => {
    expect(certifiedAppOf(spiffeId)).toBe(app);
  });
});
