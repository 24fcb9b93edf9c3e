/**
 * Obtains and renews certificates for the hosts of apps. One server places each order and shares
 * the result.
 */
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { AcmeClient, BusyError, type AcmeSettings, type RenewalWindow } from './acme-client.ts';
import type { Certificates, Challenge } from './certificates.ts';
import { certifiedKey, type CertifiedKey } from './certified-key.ts';

interface AcmeOptions extends AcmeSettings {
  /** The directory for keys and certificates. */
  readonly folder: string;
  readonly certificates: Certificates;
  /** Returns the hosts that apps have claimed. */
  readonly hosts: () => readonly string[];
  /** Whether the edge listens on port 80. If not, challenges use port 443. */
  readonly hasPort80: boolean;
  readonly clock: Clock;
  readonly random: Random;
  /** Called for each order that fails. */
  readonly onError: (host: string, error: unknown) => void;
}

/** The certificate status of a host. */
export interface HostCertificate {
  readonly host: string;
  /** The expiry time in RFC 3339, or null if there is no certificate. */
  readonly validUntil: string | null;
  /** Why the last order failed. */
  readonly problem: string | null;
  readonly nextTryAt: string | null;
}

/** One server's status for one host. */
interface HostReport {
  /** The start of validity of the server's certificate from this CA, or null if it has none. */
  readonly notBeforeMs: number | null;
  readonly isDue: boolean;
  readonly isUnderWay: boolean;
  /** The number of consecutive failed orders on this server. */
  readonly failures: number;
  readonly problem: string | null;
  /** The time until the next attempt. It is relative, because the servers' clocks differ. */
  readonly pauseMs: number;
}

/** The status that a server shares with the others. */
export interface OrdersReport {
  readonly directoryUrl: string;
  readonly hasAccount: boolean;
  readonly hosts: Readonly<Record<string, HostReport>>;
}

/** The other servers in the mesh. */
export interface OrderPeers {
  /** This server's name. */
  readonly name: string;
  /** Returns the reports of the reachable servers that use ACME, by server name. */
  reports(): Promise<ReadonlyMap<string, OrdersReport>>;
  /** Returns the result of `storedPem` on another server. */
  fetch(server: string, host: string | null): Promise<string>;
  /**
   * Shares a challenge response with the reachable servers. Resolves with the public servers that
   * cannot serve it.
   */
  publishChallenge(challenge: Challenge): Promise<readonly string[]>;
  /** Notifies the other servers that an order has finished. */
  announce(): void;
}

interface Order {
  failures: number;
  problem: string | null;
  nextMs: number;
  isUnderWay: boolean;
  /** A key and certificate that could not be saved yet, for example because the disk is full. */
  obtained: string | null;
}

interface LoadedCertificate extends CertifiedKey {
  /** The contents of the stored file. */
  readonly text: string;
  /** Whether the currently configured CA issued the certificate. */
  readonly isCurrent: boolean;
  /** When the certificate replaced another, or 0 if it is the first since startup. */
  readonly renewedAtMs: number;
  renewMs: number;
  suggestion: RenewalWindow | null;
  /** When to next ask the CA for a renewal window. */
  renewalInfoMs: number;
}

const HOUR_MS = 3_600_000;
/** How often other servers are polled while nothing is due, in case an announcement was missed. */
const COMPARE_MS = 60_000;
const ORDERS_MAX = 4;
/**
 * The first retry comes soon. A CA reuses unfinished authorizations, so a challenge that a killed
 * runtime left unanswered fails the next runtime's first order.
 */
const FIRST_RETRY_MS = 10_000;
/**
 * The backoff triples after each further failure, because Let's Encrypt allows five failures per
 * host per hour.
 */
const RETRY_MS_MIN = 60_000;
const RETRY_MS_MAX = 12 * HOUR_MS;
/**
 * A certificate is renewed at a random point between these fractions of its lifetime, unless the CA
 * suggests a window.
 */
const RENEW_FROM = 0.6;
const RENEW_UNTIL = 2 / 3;
/** The latest renewal point, whatever the CA suggests. It leaves time to retry failed orders. */
const RENEW_LATEST = 0.9;
/** The interval between requests for renewal information (RFC 9773 §4.3). */
const RENEWAL_INFO_MS = { min: 60_000, usual: 6 * HOUR_MS, max: 24 * HOUR_MS };

/** The last line of a stored certificate is the directory URL of the CA that issued it. */
const ISSUER = /^# (.*)$/m;

/** Whether an HTTP-01 or TLS-ALPN-01 challenge can validate this name. */
const canProve = (host: string): boolean =>
  host.includes('.') && !host.startsWith('*') && !/(?:^|\.)localhost$/.test(host);

const partOfLife = ({ notBeforeMs, notAfterMs }: CertifiedKey, share: number): number =>
  notBeforeMs + share * (notAfterMs - notBeforeMs);

/**
 * Manages orders without needing a quorum. Before ordering, a server polls the others and copies
 * any newer certificate. The server with the fewest failures places the order, with ties broken by
 * name. Two servers that cannot reach each other both order.
 */
export class AcmeOrders {
  /** Null if this is the only server. */
  peers: OrderPeers | null = null;
  readonly #options: AcmeOptions;
  readonly #authority: AcmeClient;
  readonly #orders = new Map<string, Order>();
  readonly #loaded = new Map<string, LoadedCertificate>();
  /** The latest reports of the other servers that use the same CA, and when they were received. */
  #peerReports = { reports: new Map<string, OrdersReport>(), atMs: 0 };
  /** Why another server's certificate could not be copied, by host. */
  readonly #copyErrors = new Map<string, string>();
  #compareMs = 0;
  #isComparing = false;
  /** The hosts that were due at the last comparison. */
  #wereDue: readonly string[] = [];
  #state: 'new' | 'started' | 'stopped' = 'new';

  constructor(options: AcmeOptions) {
    this.#options = options;
    this.#authority = new AcmeClient(options, options.folder);
  }

  /** Starts serving the stored certificates of the claimed hosts. Does not contact the CA. */
  loadSaved(): void {
    const nowMs = this.#options.clock.now();
    for (const host of this.#wanted()) if (!this.#loaded.has(host)) this.#loadSaved(host, nowMs);
  }

  /** Call this once the edge is listening. Idempotent. */
  start(): void {
    if (this.#state !== 'new') return;
    mkdirSync(this.#options.folder, { recursive: true, mode: 0o700 });
    this.#state = 'started';
    this.poll();
  }

  /** A pending order keeps running, and its result is saved for the next start. */
  stop(): void {
    this.#state = 'stopped';
  }

  certificateOf(host: string): HostCertificate {
    const endMs = this.#options.certificates.expiryOf(host);
    const { problem: failed, nextMs } = this.#lastTry(host);
    const problem = failed ?? (endMs === undefined ? this.#copyErrors.get(host) : null) ?? null;
    const wildcard = 'a wildcard host needs a certificate file: see `[[certificates]]`';
    return {
      host,
      validUntil: endMs === undefined ? null : new Date(endMs).toISOString(),
      problem: problem ?? (endMs === undefined && host.startsWith('*') ? wildcard : null),
      nextTryAt: failed === null ? null : new Date(nextMs).toISOString(),
    };
  }

  /**
   * Returns the other servers that have the same certificate for a host as this server, or that
   * also have none.
   */
  serversSharing(host: string): readonly string[] {
    const loaded = this.#loaded.get(host);
    const ownMs = loaded?.isCurrent === true ? loaded.notBeforeMs : null;
    return this.#peerReportsFor(host).flatMap((one) =>
      one.notBeforeMs === ownMs ? [one.server] : [],
    );
  }

  report(): OrdersReport {
    const { directoryUrl, clock } = this.#options;
    const nowMs = clock.now();
    const hosts = this.#wanted().map((host): [string, HostReport] => {
      const { isUnderWay, failures, problem, nextMs } = this.#orders.get(host) ?? newOrder();
      const loaded = this.#loaded.get(host);
      const notBeforeMs = loaded?.isCurrent === true ? loaded.notBeforeMs : null;
      const pauseMs = Math.max(0, nextMs - nowMs);
      const isDue = this.#isDue(host, nowMs);
      return [host, { notBeforeMs, isDue, isUnderWay, failures, problem, pauseMs }];
    });
    const hasAccount = this.#authority.accountKey() !== null;
    return { directoryUrl, hasAccount, hosts: Object.fromEntries(hosts) };
  }

  /** Returns a host's key and certificate, or the account key if `host` is null. */
  storedPem(host: string | null): string | undefined {
    return host === null
      ? (this.#authority.accountKey() ?? undefined)
      : this.#loaded.get(host)?.text;
  }

  /** Called when another server has finished an order. */
  announced(): void {
    this.#compareMs = 0;
    if (this.peers && this.#state === 'started' && !this.#isComparing)
      void this.#compare(this.peers);
  }

  #wanted(): readonly string[] {
    return this.#state === 'stopped' ? [] : this.#options.hosts().filter(canProve);
  }

  /** Starts the orders and renewals that are due. Call this about once a second. */
  poll(): void {
    if (this.#state !== 'started') return;
    const nowMs = this.#options.clock.now();
    const wanted = this.#wanted();
    for (const [host, { isUnderWay }] of this.#orders)
      if (!isUnderWay && !wanted.includes(host)) this.#orders.delete(host);
    this.loadSaved();
    // One request per poll is enough for thousands of hosts.
    const needsRenewalInfo = wanted
      .map((host) => this.#loaded.get(host))
      .find((one) => one && one.renewalInfoMs <= nowMs);
    if (needsRenewalInfo) void this.#fetchRenewalInfo(needsRenewalInfo);
    const due = wanted.filter((host) => this.#isDue(host, nowMs));
    const isFree = (host: string): boolean => this.#lastTry(host).nextMs <= nowMs;
    if (this.peers === null) for (const host of due) this.#orderUnlessBusy(host);
    else if (!this.#isComparing && (due.some(isFree) || this.#compareMs <= nowMs))
      void this.#compare(this.peers);
  }

  #isDue(host: string, nowMs: number): boolean {
    if (typeof this.#orders.get(host)?.obtained === 'string') return true;
    return (
      (this.#loaded.get(host)?.renewMs ?? this.#options.certificates.expiryOf(host) ?? 0) <= nowMs
    );
  }

  /** Returns the other servers' reports for a host. */
  #peerReportsFor(host: string): readonly (HostReport & { readonly server: string })[] {
    return [...this.#peerReports.reports].flatMap(([server, { hosts }]) =>
      hosts[host] ? [{ ...hosts[host], server }] : [],
    );
  }

  /** Returns the failed order, on any server, whose backoff expires last. */
  #lastTry(host: string): Pick<Order, 'problem' | 'nextMs'> {
    let last: Pick<Order, 'problem' | 'nextMs'> = this.#orders.get(host) ?? newOrder();
    for (const { problem, pauseMs, server, notBeforeMs } of this.#peerReportsFor(host)) {
      const nextMs = this.#peerReports.atMs + pauseMs;
      const isPast = (this.#loaded.get(host)?.notBeforeMs ?? 0) > (notBeforeMs ?? 0);
      if (
        problem !== null &&
        !isPast &&
        (last.problem === null || (pauseMs > 0 && nextMs > last.nextMs))
      )
        last = { problem: `on ${server}: ${problem}`, nextMs };
    }
    return last;
  }

  async #compare(peers: OrderPeers): Promise<void> {
    const { clock, directoryUrl, onError } = this.#options;
    this.#isComparing = true;
    const atMs = clock.now();
    this.#compareMs = atMs + COMPARE_MS;
    try {
      const same = [...(await peers.reports())].filter(
        ([, one]) => one.directoryUrl === directoryUrl,
      );
      this.#peerReports = { reports: new Map(same), atMs };
      // Share one account. A binding may be valid for only one, and only renewals by the same
      // account are exempt from rate limits.
      const [owner] = same.find(([, { hasAccount }]) => hasAccount) ?? [];
      if (owner !== undefined && !this.#isOrdering() && this.#authority.accountKey() === null)
        await this.#authority.keepAccountKey(await peers.fetch(owner, null));
    } catch (error) {
      onError('the shared ACME account', error);
    }
    const wereDue = this.#wereDue;
    this.#wereDue = this.#wanted().filter((host) => this.#isDue(host, clock.now()));
    for (const host of this.#wanted()) {
      const from = this.#serverWithNewest(host);
      if (from !== undefined) await this.#copyFromPeer(host, () => peers.fetch(from, host));
      // Wait for a second comparison, because the other servers may learn of the host slightly
      // later.
      else if (wereDue.includes(host) && this.#isOwnTurn(host, peers.name))
        this.#orderUnlessBusy(host);
    }
    this.#isComparing = false;
  }

  /** Returns the server with the newest certificate, if that is newer than the local one. */
  #serverWithNewest(host: string): string | undefined {
    const loaded = this.#loaded.get(host);
    const ownMs = loaded?.isCurrent === true ? loaded.notBeforeMs : 0;
    return this.#peerReportsFor(host)
      .filter(({ notBeforeMs }) => (notBeforeMs ?? 0) > ownMs)
      .toSorted((a, b) => (b.notBeforeMs ?? 0) - (a.notBeforeMs ?? 0))[0]?.server;
  }

  #isOwnTurn(host: string, name: string): boolean {
    const { failures, obtained } = this.#orders.get(host) ?? newOrder();
    const hasPrecedence = (other: HostReport & { readonly server: string }): boolean =>
      other.failures === failures ? other.server < name : other.failures < failures;
    const ownMs = this.#loaded.get(host)?.notBeforeMs ?? 0;
    const rivals = this.#peerReportsFor(host).filter(
      // A server that has not yet copied this server's certificate will copy it instead of
      // ordering.
      (one) =>
        one.isDue && (this.#loaded.get(host)?.isCurrent !== true || one.notBeforeMs === ownMs),
    );
    if (!this.#isDue(host, this.#options.clock.now())) return false;
    return (
      obtained !== null ||
      !rivals.some((one) => one.isUnderWay || one.pauseMs > 0 || hasPrecedence(one))
    );
  }

  #isOrdering(atLeast = 1): boolean {
    return [...this.#orders.values()].filter(({ isUnderWay }) => isUnderWay).length >= atLeast;
  }

  #orderUnlessBusy(host: string): void {
    const isPaused = (this.#orders.get(host)?.nextMs ?? 0) > this.#options.clock.now();
    if (!isPaused && !this.#isOrdering(ORDERS_MAX)) void this.#order(host);
  }

  #pathOf(host: string): string {
    return join(this.#options.folder, `${host}.pem`);
  }

  #loadSaved(host: string, nowMs: number): void {
    try {
      this.#use(host, readFileSync(this.#pathOf(host), 'latin1'), nowMs);
    } catch {
      // The certificate is missing, expired or unreadable. A new one is ordered, and that order
      // reports any problem.
    }
  }

  /** `text` is the key, followed by the certificate and its chain. */
  #use(host: string, text: string, nowMs: number): void {
    const { certificates, random, directoryUrl } = this.#options;
    const certified = certifiedKey(text, text, { where: `for ${host}`, nowMs });
    const [, issuer = directoryUrl] = ISSUER.exec(text) ?? [];
    // A certificate from another CA, such as a staging CA, is served only until it is replaced.
    const isCurrent = issuer === directoryUrl;
    const share = RENEW_FROM + (RENEW_UNTIL - RENEW_FROM) * random.fraction();
    const renewMs = isCurrent ? partOfLife(certified, share) : nowMs;
    const renewalInfoMs = isCurrent ? nowMs : Infinity;
    certificates.use(`acme ${host}`, certified);
    const renewedAtMs = this.#loaded.has(host) ? nowMs : 0;
    const times = { renewedAtMs, renewMs, renewalInfoMs };
    this.#loaded.set(host, { ...certified, ...times, text, isCurrent, suggestion: null });
  }

  /**
   * Asks the CA for a renewal window. The CA may want an early renewal, for example before a
   * revocation (RFC 9773 §4.2).
   */
  async #fetchRenewalInfo(loaded: LoadedCertificate): Promise<void> {
    const { clock, random } = this.#options;
    loaded.renewalInfoMs = clock.now() + RENEWAL_INFO_MS.usual;
    try {
      const suggestion = await this.#authority.renewalOf(loaded.cert);
      if (suggestion === null) return;
      const { startMs, endMs, retryAfterMs } = suggestion;
      const pauseMs = Math.max(
        RENEWAL_INFO_MS.min,
        Math.min(RENEWAL_INFO_MS.max, retryAfterMs || RENEWAL_INFO_MS.usual),
      );
      loaded.renewalInfoMs = clock.now() + pauseMs;
      if (startMs === loaded.suggestion?.startMs && endMs === loaded.suggestion.endMs) return;
      loaded.suggestion = suggestion;
      const pickedMs = startMs + (endMs - startMs) * random.fraction();
      // Avoid a renewal loop if the CA wants every new certificate renewed immediately.
      const earliestMs = loaded.renewedAtMs + HOUR_MS;
      loaded.renewMs = Math.min(Math.max(earliestMs, pickedMs), partOfLife(loaded, RENEW_LATEST));
    } catch {
      // Keep the previous renewal time. An unreachable CA is reported by the next order.
      loaded.renewalInfoMs = clock.now() + HOUR_MS;
    }
  }

  /**
   * Copies a certificate from another server. A failure causes no backoff, and the next comparison
   * retries.
   */
  async #copyFromPeer(host: string, fetch: () => Promise<string>): Promise<void> {
    try {
      await this.#save(host, await fetch());
      if (this.#orders.get(host)?.isUnderWay === false) this.#orders.delete(host);
      this.#copyErrors.delete(host);
    } catch (error) {
      if (this.#copyErrors.get(host) !== reasonOf(error)) this.#options.onError(host, error);
      this.#copyErrors.set(host, reasonOf(error));
    }
  }

  /** Saves a certificate and serves it, even if saving fails. */
  async #save(host: string, text: string): Promise<void> {
    try {
      await writeFileAtomic(this.#pathOf(host), text, { mode: 0o600 });
    } finally {
      this.#use(host, text, this.#options.clock.now());
    }
  }

  async #order(host: string): Promise<void> {
    const { clock, random, onError } = this.#options;
    const order = this.#orders.get(host) ?? newOrder();
    if (order.isUnderWay) return;
    this.#orders.set(host, order);
    order.isUnderWay = true;
    const failures = this.#peerReportsFor(host).reduce(
      (sum, one) => sum + one.failures,
      order.failures,
    );
    try {
      order.obtained ??= await this.#obtain(host, failures);
      await this.#save(host, order.obtained);
      this.#orders.delete(host);
    } catch (error) {
      const pauseMs =
        failures === 0 ? FIRST_RETRY_MS : Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 3 ** failures);
      order.failures++;
      const requestedMs = error instanceof BusyError ? error.retryAfterMs : 0;
      order.nextMs = clock.now() + Math.max(requestedMs, pauseMs * (0.75 + random.fraction() / 2));
      order.problem = reasonOf(error);
      order.isUnderWay = false;
      onError(host, error);
    }
    this.peers?.announce();
  }

  async #obtain(host: string, failures: number): Promise<string> {
    const { certificates, hasPort80, directoryUrl } = this.#options;
    let unableServers: readonly string[] = [];
    try {
      const text = await this.#authority.obtain({
        host,
        // Alternate the challenge type after a failure, because a firewall may allow only one of
        // the ports.
        byHttp: hasPort80 === (failures % 2 === 0),
        replaces: this.#loaded.get(host)?.suggestion?.id,
        publishChallenge: async (challenge) => {
          certificates.apply(challenge);
          unableServers = (await this.peers?.publishChallenge(challenge)) ?? [];
        },
      });
      return `${text}# ${directoryUrl}\n`;
    } catch (cause) {
      if (unableServers.length === 0 || cause instanceof BusyError) throw cause;
      const hint = `If the domain points to ${unableServers.join(' or ')}, start the mesh there with --email, too`;
      throw new Error(`${reasonOf(cause).replace(/\.$/, '')}. ${hint}`, { cause });
    }
  }
}

const newOrder = (): Order => ({
  failures: 0,
  problem: null,
  nextMs: 0,
  isUnderWay: false,
  obtained: null,
});

/** Returns the first line of the CA's message, which omits the account URL. */
const reasonOf = (error: unknown): string =>
  error instanceof Error ? (error.message.split('\n')[0] ?? '') : String(error);
