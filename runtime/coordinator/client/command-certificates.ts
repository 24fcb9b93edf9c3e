/**
 * Certificates for one-off processes of an app: cron jobs, release commands and `mesh exec`. All
 * commands of one version share a certificate, each with its own copy of the files. A job that runs
 * every minute therefore contacts the Coordinator only twice a day.
 */
import type { KeyObject } from 'node:crypto';
import type { Command, Certificates } from '../../../actors/workload/ports/certificates.ts';
import { OUTDATED_MS } from '../../../actors/workload/certificate.actor.ts';
import type { Warn } from '../../../actors/workload/ports/instance.ts';
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import {
  OBTAIN_TIMEOUT_MS,
  failureOf,
  renewAtMs,
  retryMs,
} from '../../../machines/workload/certificate-rules.ts';
import type { Borrowed, MeshCertificates } from './coordinator-certificates.ts';
import { environmentOf, writeIdentity } from './identity-files.ts';

export interface CommandCertificatesOptions {
  readonly certificates: Pick<MeshCertificates, 'borrow' | 'isOutdated' | 'folderOf'>;
  readonly clock: Clock;
  readonly warn: Warn;
}

/** A new manifest closes the connections to a Coordinator, so a single failure is retried. */
const TRIES = 3;
/**
 * The number of versions whose certificates are cached. The least recently used is evicted first.
 */
const VERSIONS_MAX = 256;

interface Running {
  readonly command: Command;
  readonly ended: AbortController;
  /** Resolves once no more files will be written for the command. */
  renewing: Promise<void>;
}

export class CommandCertificates implements NonNullable<Certificates['commands']> {
  readonly #options: CommandCertificatesOptions;
  readonly #versions = new Map<string, Promise<Borrowed>>();
  readonly #running = new Map<string, Running>();

  constructor(options: CommandCertificatesOptions) {
    this.#options = options;
  }

  /** The running commands, whose connections are attributed to their app. */
  get running(): readonly Command[] {
    return [...this.#running.values()].map(({ command }) => command);
  }

  async provide(command: Command, signal: AbortSignal): Promise<Readonly<Record<string, string>>> {
    const running: Running = { command, ended: new AbortController(), renewing: Promise.resolve() };
    this.#running.set(command.instance, running);
    const first = await this.#write(command, undefined, signal);
    running.renewing = this.#renew(command, first, running.ended.signal);
    return environmentOf(this.#options.certificates.folderOf({ kind: 'instance', ...command }));
  }

  async release(instance: string): Promise<void> {
    const running = this.#running.get(instance);
    this.#running.delete(instance);
    running?.ended.abort();
    await running?.renewing;
  }

  /** Renews the files, because a job may outlive its certificate. */
  async #renew(command: Command, first: Borrowed, ended: AbortSignal): Promise<void> {
    const { clock, warn } = this.#options;
    for (let last = first, isFailing = false; ;) {
      await pause(clock, OUTDATED_MS, ended);
      if (ended.aborted) return;
      try {
        last = await this.#write(command, last, ended);
        isFailing = false;
      } catch (error) {
        if (!isFailing && !ended.aborted)
          warn(`renewing the certificate of ${command.instance}`, error);
        isFailing = true;
      }
    }
  }

  async #write(command: Command, last: Borrowed | undefined, signal: AbortSignal) {
    const now = await unlessAborted(this.#current(command), signal);
    if (now === last) return now;
    const folder = this.#options.certificates.folderOf({ kind: 'instance', ...command });
    await writeIdentity(folder, now.issued, { key: now.key, isNew: now.key !== last?.key }, signal);
    return now;
  }

  /**
   * Never returns an expired certificate. One that is due for renewal is used until it is replaced.
   */
  #current(command: Command): Promise<Borrowed> {
    const { certificates, clock, warn } = this.#options;
    const name = `${command.app} ${command.digest}`;
    const known = this.#versions.get(name);
    const check = async (): Promise<Borrowed> => {
      // Callers that waited for a failed attempt share its error instead of retrying, because each
      // attempt is slow.
      const last = await known;
      if (last === undefined) return this.#obtain(command);
      const isOutdated = await certificates.isOutdated(last.info);
      const nowMs = clock.now();
      const isDue = nowMs >= renewAtMs(last.info) || nowMs < last.info.issuedAtMs;
      if (!isDue && !isOutdated) return last;
      // Changed roots may mean a revocation, so replace the key too.
      const next = this.#obtain(command, isOutdated ? undefined : last.key);
      if (nowMs + OUTDATED_MS >= last.info.notAfterMs) return next;
      return next.catch((error: unknown) => {
        warn(`renewing the certificate for commands of ${command.app}`, error);
        return last;
      });
    };
    const current = check();
    this.#versions.delete(name);
    this.#versions.set(name, current);
    const [oldest = ''] = this.#versions.keys();
    if (this.#versions.size > VERSIONS_MAX) this.#versions.delete(oldest);
    // The caller receives the error through `current`.
    current.catch(() => this.#versions.get(name) === current && this.#versions.delete(name));
    return current;
  }

  async #obtain({ app, digest }: Command, key?: KeyObject): Promise<Borrowed> {
    const { certificates, clock } = this.#options;
    const signal = AbortSignal.timeout(OBTAIN_TIMEOUT_MS);
    for (let tries = 1; ; tries++)
      try {
        return await certificates.borrow({ app, digest, use: 'commands', key }, signal);
      } catch (error) {
        if (tries === TRIES || failureOf(error).isFinal || signal.aborted) throw error;
        await pause(clock, retryMs(tries, 0.5), signal);
      }
  }
}

/** Stops waiting on abort. The work continues for other callers. */
async function unlessAborted<Value>(work: Promise<Value>, signal: AbortSignal): Promise<Value> {
  signal.throwIfAborted();
  const { promise, reject } = Promise.withResolvers<never>();
  const abort = (): void => reject(signal.reason as Error);
  signal.addEventListener('abort', abort, { once: true });
  try {
    return await Promise.race([work, promise]);
  } finally {
    signal.removeEventListener('abort', abort);
  }
}
