/**
 * Makes processes pick up renewed certificates. It notifies each process as its manifest's
 * `onRenewal` specifies, checks which certificate a TLS server then presents, and restarts an app
 * that keeps serving the old one.
 */
import { runOneOff } from '../../../actors/workload/app-process.ts';
import { EDGE_CERTIFICATE, certificatePath, instancePath } from '../../../actors/workload/paths.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import {
  BY_RENEWAL,
  renewAtMs,
  type CertificateInfo,
} from '../../../machines/workload/certificate-rules.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import type { MeshIdentities } from '../../coordinator/client/compose-certificates.ts';
import { confirm } from '../../workload/process/process-group.ts';
import { currentCertificateOf } from './certificate-view.ts';
import { withStopFirst } from '../../../machines/workload/requests.ts';
import { assertFree } from '../apps/held-apps.ts';
import type { MeshParts } from '../compose.ts';
import { rescueDatabases } from '../data/rescue.ts';

const ROUND_MS = 2_000;
/** The poll interval while a certificate is being renewed. */
const RENEWING_MS = 100;
/**
 * How long a program has to start serving the new certificate, whether it watches its files or was
 * notified.
 */
const UPTAKE_MS = 20_000;
const COMMAND_TIMEOUT_MS = 30_000;
/** The delay before another restart, if the previous one did not replace the instance. */
const RESTART_RETRY_MS = 10 * 60_000;

/** A renewal that an instance has been notified of. */
interface Renewal {
  readonly serialNumber: string;
  readonly speaksTls: boolean;
  /** When to restart the app. Infinity if it must not be restarted. */
  restartAtMs: number;
  isTaken: boolean;
}

export class CertificateReloader {
  readonly #parts: MeshParts;
  readonly #renewals = new Map<string, Renewal>();
  /** Work in progress by instance, so that one slow command does not delay other instances. */
  readonly #busy = new Map<string, Promise<void>>();
  readonly #closing = new AbortController();
  #pauseMs = ROUND_MS;
  /** Serialized because an app's instances renew together and need only one restart. */
  readonly #restartInTurn = serialize();

  constructor(parts: MeshParts) {
    this.#parts = parts;
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.all(this.#busy.values());
  }

  /** Handles renewed certificates. Resolves to the delay until the next call. */
  async poll(identities: MeshIdentities): Promise<number> {
    const { fabric, ports } = this.#parts;
    this.#pauseMs = ROUND_MS;
    this.#certificateAt(EDGE_CERTIFICATE);
    const records = await fabric.instances();
    const names = new Set(records.map(({ instance }) => instance));
    for (const known of [this.#renewals, identities.served])
      for (const instance of known.keys()) if (!names.has(instance)) known.delete(instance);
    for (const record of records) {
      const { instance, role } = record;
      const cert = this.#certificateAt(certificatePath(record.node, instance));
      if (cert?.isRenewed !== true || role !== 'active' || this.#busy.has(instance)) continue;
      // A signal would kill an instance that is still starting.
      if (!this.#isUp(record)) continue;
      const known = this.#renewals.get(instance);
      if (known?.serialNumber === cert.serialNumber && known.isTaken) continue;
      const work = this.#runIfDue(identities, record, cert)
        .catch((error: unknown) => ports.warn(`reloading the certificate of ${instance}`, error))
        .finally(() => this.#busy.delete(instance));
      this.#busy.set(instance, work);
    }
    return this.#pauseMs;
  }

  /**
   * Returns the held certificate and triggers a renewal if one is due. The actor's own timer can
   * lag by up to a minute after a clock change or a suspend.
   */
  #certificateAt(path: string): CertificateInfo | undefined {
    const { clock, tree } = this.#parts;
    const { cert, step } = currentCertificateOf(this.#parts, path) ?? {};
    const isDue = step === 'fresh' && cert !== undefined && clock.now() >= renewAtMs(cert);
    if (isDue) tree.send(path, { type: 'renew' });
    if (isDue || step === 'renewing') this.#pauseMs = RENEWING_MS;
    return cert;
  }

  #isUp({ node: agent, instance }: InstanceRecord): boolean {
    const seen = this.#parts.tree.snapshotOf(instancePath(agent, instance)) as
      | { value?: { running?: { up?: unknown } } }
      | undefined;
    return seen?.value?.running?.up !== undefined;
  }

  async #runIfDue({ tls, served }: MeshIdentities, record: InstanceRecord, cert: CertificateInfo) {
    const { instance, port } = record;
    const { clock } = this.#parts;
    const known = this.#renewals.get(instance);
    const renewal =
      known?.serialNumber === cert.serialNumber ? known : await this.#notify(record, cert);
    if (renewal.isTaken) return;
    const presented = renewal.speaksTls && port !== null ? await tls.inspect(port) : undefined;
    if (presented?.serialNumber === cert.serialNumber) {
      served.delete(instance);
      renewal.isTaken = true;
      return;
    }
    // An unresponsive server is left to the health check.
    if (renewal.speaksTls && presented === undefined) return;
    if (presented !== undefined) served.set(instance, presented);
    const nowMs = clock.now();
    if (nowMs < renewal.restartAtMs || this.#closing.signal.aborted) return;
    if (await this.#restart(record)) renewal.restartAtMs = nowMs + RESTART_RETRY_MS;
  }

  async #notify(record: InstanceRecord, { serialNumber }: CertificateInfo): Promise<Renewal> {
    const { repo, clock, ports } = this.#parts;
    const renewal = { serialNumber, speaksTls: false, restartAtMs: Infinity, isTaken: true };
    // Record the renewal first, so that an unreadable spore is reported only once.
    this.#renewals.set(record.instance, renewal);
    const { onRenewal, serve } = await repo.manifest(record.digest);
    const wasNotified = await this.#act(record, onRenewal).then(
      () => true,
      (error: unknown) => {
        ports.warn(
          `notifying ${record.instance} of its new certificate; restarting it instead`,
          error,
        );
        return false;
      },
    );
    const needsRestart = onRenewal === 'restart' || !wasNotified;
    renewal.speaksTls = serve?.tls === 'mesh';
    renewal.isTaken = !renewal.speaksTls && !needsRestart;
    if (onRenewal !== 'none') renewal.restartAtMs = clock.now() + (needsRestart ? 0 : UPTAKE_MS);
    return renewal;
  }

  async #act(record: InstanceRecord, onRenewal: SporeManifest['onRenewal']): Promise<void> {
    if (typeof onRenewal !== 'object') return;
    if ('signal' in onRenewal) {
      // Signal only the main process, as `systemctl reload` does. The signal would terminate its
      // workers.
      if (record.process && confirm(record.process))
        process.kill(record.process.pid, onRenewal.signal);
      return;
    }
    const { ports } = this.#parts;
    const { command } = onRenewal;
    const name = `${record.instance}-renewal`;
    const signal = AbortSignal.any([this.#closing.signal, AbortSignal.timeout(COMMAND_TIMEOUT_MS)]);
    const { exitCode } = await runOneOff(ports, { ...record, kind: 'exec', command }, name, signal);
    if (exitCode === 0 || this.#closing.signal.aborted) return;
    const [lastLine = 'no output'] = await ports.logs.tail(record.app, name, 1);
    const how = exitCode === null ? 'was terminated' : `exited with code ${exitCode}`;
    throw new Error(`${command[0]} ${how}: ${lastLine}`);
  }

  /**
   * Like `mesh restart`, but without the release command. Resolves to false if another deployment
   * is in progress or was just requested.
   */
  #restart({ app, digest, restart }: InstanceRecord): Promise<boolean> {
    const { fabric, ports } = this.#parts;
    return this.#restartInTurn(async () => {
      const basis = await fabric.basis(app);
      const [newest] = await fabric.history(app);
      const plan = await fabric.plan(app);
      const isWanted = plan?.intent === 'run' && plan.digest === digest && plan.restart === restart;
      if (!isWanted || newest?.outcome === 'pending') return false;
      const { version, min, max, strategy, nutrients } = plan;
      const origin = { by: BY_RENEWAL };
      await assertFree(this.#parts, plan);
      const { stopFirst } = await rescueDatabases(this.#parts, app);
      const same = withStopFirst(
        { app, digest, version, min, max, strategy, nutrients },
        stopFirst,
      );
      return (await fabric.publishIf({ ...same, restart: true, origin }, { basis })) !== 'stale';
    }).catch((error: unknown) => {
      ports.warn(`restarting ${app} for its new certificate`, error);
      return true;
    });
  }
}
