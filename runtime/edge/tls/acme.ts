/** Certificates for the hosts of apps, ordered and renewed by themselves, and by one machine for all. */
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { Authority, BusyError, type AcmeSettings, type Suggestion } from './acme-client.ts';
import type { Certificates, Challenge } from './certificates.ts';
import { certifiedKey, type CertifiedKey } from './certified-key.ts';

interface AcmeOptions extends AcmeSettings {
  /** Where keys and certificates are kept. */
  readonly folder: string;
  readonly certificates: Certificates;
  /** Hosts that apps have claimed. */
  readonly hosts: () => readonly string[];
  /** Whether the edge listens on port 80; else challenges come to port 443. */
  readonly hasPort80: boolean;
  readonly clock: Clock;
  readonly random: Random;
  /** Called for each order that fails. */
  readonly onTrouble: (host: string, error: unknown) => void;
}

/** What is known of the certificate of a host. */
export interface HostCertificate {
  readonly host: string;
  /** RFC 3339; null: there is none. */
  readonly validUntil: string | null;
  /** Why the last order failed. */
  readonly problem: string | null;
  readonly nextTryAt: string | null;
}

/** How a machine stands with one host. */
interface HostReport {
  /** When its certificate of this authority began; null: it has none. */
  readonly notBeforeMs: number | null;
  readonly isDue: boolean;
  readonly isUnderWay: boolean;
  /** Of its own orders, in a row. */
  readonly failures: number;
  readonly problem: string | null;
  /** Until the next try. No time of day: clocks differ. */
  readonly pauseMs: number;
}

/** What a machine tells the others. */
export interface OrdersReport {
  readonly directoryUrl: string;
  readonly hasAccount: boolean;
  readonly hosts: Readonly<Record<string, HostReport>>;
}

/** The other machines of the mesh. */
export interface OrderPeers {
  /** Of this machine. */
  readonly name: string;
  /** By machine, of those that answer and order. */
  reports(): Promise<ReadonlyMap<string, OrdersReport>>;
  /** What `kept` gives on that machine. */
  fetch(machine: string, host: string | null): Promise<string>;
  /** Resolves when those that can be reached answer it, too: to those that listen for others and do not. */
  answer(challenge: Challenge): Promise<readonly string[]>;
  /** Tells them that an order has ended. */
  announce(): void;
}

interface Order {
  failures: number;
  problem: string | null;
  nextMs: number;
  isUnderWay: boolean;
  /** Key and certificate that could not be written yet, such as on a full disk. */
  obtained: string | null;
}

interface Held extends CertifiedKey {
  /** As it is kept. */
  readonly text: string;
  /** Whether the authority that is asked now has issued it. */
  readonly isCurrent: boolean;
  /** When it took the place of another one; 0: it is the first since the start. */
  readonly renewedAtMs: number;
  renewMs: number;
  suggestion: Suggestion | null;
  /** When the authority is asked for one again. */
  askMs: number;
}

const HOUR_MS = 3_600_000;
/** How often the hosts are looked at. */
/** How often other machines are asked while nothing is due: one may have missed an announcement. */
const COMPARE_MS = 60_000;
const ORDERS_MAX = 4;
/**
 * Authorities reuse what an earlier order left unfinished: a challenge that a killed runtime did not answer fails the
 * first order of the next one.
 */
const FIRST_RETRY_MS = 10_000;
/** Three times as long after each further failure: Let's Encrypt allows five of a host in an hour. */
const RETRY_MS_MIN = 60_000;
const RETRY_MS_MAX = 12 * HOUR_MS;
/** Parts of its life after which a certificate is renewed: a random one between these, unless the authority has a wish. */
const RENEW_FROM = 0.6;
const RENEW_UNTIL = 2 / 3;
/** Whatever it wishes, there is time left for orders that fail. */
const RENEW_LATEST = 0.9;
/** Between two questions for its wish (RFC 9773 §4.3). */
const ASK_MS = { min: 60_000, usual: 6 * HOUR_MS, max: 24 * HOUR_MS };

/** The last line of a kept certificate: the directory of the authority that issued it. */
const ISSUER = /^# (.*)$/m;

/** Only such names can be proved by a request to them. */
const canProve = (host: string): boolean =>
  host.includes('.') && !host.startsWith('*') && !/(?:^|\.)localhost$/.test(host);

const partOfLife = ({ notBeforeMs, notAfterMs }: CertifiedKey, share: number): number =>
  notBeforeMs + share * (notAfterMs - notBeforeMs);

/**
 * Machines need no majority for this. Each asks the others before it orders, takes what they have, and leaves the order
 * to the one that has failed least, or else has the first name. Two that cannot reach each other order twice.
 */
export class AcmeOrders {
  /** Null: this is the only machine. */
  peers: OrderPeers | null = null;
  readonly #options: AcmeOptions;
  readonly #authority: Authority;
  readonly #orders = new Map<string, Order>();
  readonly #held = new Map<string, Held>();
  /** What the others that order from the same authority said last, and when. */
  #heard = { reports: new Map<string, OrdersReport>(), atMs: 0 };
  /** Why the certificate of another machine could not be taken, by host. */
  readonly #untaken = new Map<string, string>();
  #compareMs = 0;
  #isComparing = false;
  /** Hosts that were due at the last comparison. */
  #wereDue: readonly string[] = [];
  #state: 'new' | 'started' | 'stopped' = 'new';

  constructor(options: AcmeOptions) {
    this.#options = options;
    this.#authority = new Authority(options, options.folder);
  }

  /** To be called once the edge listens. Idempotent. */
  start(): void {
    if (this.#state !== 'new') return;
    mkdirSync(this.#options.folder, { recursive: true, mode: 0o700 });
    this.#state = 'started';
    this.poll();
  }

  /** An order that is under way goes on, and its result is kept for the next start. */
  stop(): void {
    this.#state = 'stopped';
  }

  certificateOf(host: string): HostCertificate {
    const endMs = this.#options.certificates.endOf(host);
    const { problem: failed, nextMs } = this.#lastTry(host);
    const problem = failed ?? (endMs === undefined ? this.#untaken.get(host) : null) ?? null;
    const wildcard = 'a wildcard needs a certificate from files: see `[[certificates]]`';
    return {
      host,
      validUntil: endMs === undefined ? null : new Date(endMs).toISOString(),
      problem: problem ?? (endMs === undefined && host.startsWith('*') ? wildcard : null),
      nextTryAt: failed === null ? null : new Date(nextMs).toISOString(),
    };
  }

  /** Other machines that have the same certificate for a host as this one, or none either. */
  alikeAt(host: string): readonly string[] {
    const held = this.#held.get(host);
    const ownMs = held?.isCurrent === true ? held.notBeforeMs : null;
    return this.#othersAt(host).flatMap((one) => (one.notBeforeMs === ownMs ? [one.machine] : []));
  }

  report(): OrdersReport {
    const { directoryUrl, clock } = this.#options;
    const nowMs = clock.now();
    const hosts = this.#wanted().map((host): [string, HostReport] => {
      const { isUnderWay, failures, problem, nextMs } = this.#orders.get(host) ?? newOrder();
      const held = this.#held.get(host);
      const notBeforeMs = held?.isCurrent === true ? held.notBeforeMs : null;
      const pauseMs = Math.max(0, nextMs - nowMs);
      const isDue = this.#isDue(host, nowMs);
      return [host, { notBeforeMs, isDue, isUnderWay, failures, problem, pauseMs }];
    });
    const hasAccount = this.#authority.accountKey() !== null;
    return { directoryUrl, hasAccount, hosts: Object.fromEntries(hosts) };
  }

  /** Key and certificate of a host; for null, the key of the account. */
  kept(host: string | null): string | undefined {
    return host === null ? (this.#authority.accountKey() ?? undefined) : this.#held.get(host)?.text;
  }

  /** An order of another machine has ended. */
  announced(): void {
    this.#compareMs = 0;
    if (this.peers && this.#state === 'started' && !this.#isComparing)
      void this.#compare(this.peers);
  }

  #wanted(): readonly string[] {
    return this.#state === 'stopped' ? [] : this.#options.hosts().filter(canProve);
  }

  /** Starts the orders and renewals that are due. To be called about once a second. */
  poll(): void {
    if (this.#state !== 'started') return;
    const nowMs = this.#options.clock.now();
    const wanted = this.#wanted();
    for (const [host, { isUnderWay }] of this.#orders)
      if (!isUnderWay && !wanted.includes(host)) this.#orders.delete(host);
    for (const host of wanted) if (!this.#held.has(host)) this.#useKept(host, nowMs);
    // One at a time is enough for thousands.
    const unasked = wanted
      .map((host) => this.#held.get(host))
      .find((one) => one && one.askMs <= nowMs);
    if (unasked) void this.#askForSuggestion(unasked);
    const due = wanted.filter((host) => this.#isDue(host, nowMs));
    const isFree = (host: string): boolean => this.#lastTry(host).nextMs <= nowMs;
    if (this.peers === null) for (const host of due) this.#orderUnlessBusy(host);
    else if (!this.#isComparing && (due.some(isFree) || this.#compareMs <= nowMs))
      void this.#compare(this.peers);
  }

  #isDue(host: string, nowMs: number): boolean {
    if (typeof this.#orders.get(host)?.obtained === 'string') return true;
    return (this.#held.get(host)?.renewMs ?? this.#options.certificates.endOf(host) ?? 0) <= nowMs;
  }

  /** By machine. */
  #othersAt(host: string): readonly (HostReport & { readonly machine: string })[] {
    return [...this.#heard.reports].flatMap(([machine, { hosts }]) =>
      hosts[host] ? [{ ...hosts[host], machine }] : [],
    );
  }

  /** The failed order of any machine after which all wait longest. */
  #lastTry(host: string): Pick<Order, 'problem' | 'nextMs'> {
    let last: Pick<Order, 'problem' | 'nextMs'> = this.#orders.get(host) ?? newOrder();
    for (const { problem, pauseMs, machine, notBeforeMs } of this.#othersAt(host)) {
      const nextMs = this.#heard.atMs + pauseMs;
      const isPast = (this.#held.get(host)?.notBeforeMs ?? 0) > (notBeforeMs ?? 0);
      if (
        problem !== null &&
        !isPast &&
        (last.problem === null || (pauseMs > 0 && nextMs > last.nextMs))
      )
        last = { problem: `on ${machine}: ${problem}`, nextMs };
    }
    return last;
  }

  async #compare(peers: OrderPeers): Promise<void> {
    const { clock, directoryUrl, onTrouble } = this.#options;
    this.#isComparing = true;
    const atMs = clock.now();
    this.#compareMs = atMs + COMPARE_MS;
    try {
      const same = [...(await peers.reports())].filter(
        ([, one]) => one.directoryUrl === directoryUrl,
      );
      this.#heard = { reports: new Map(same), atMs };
      // A binding may be good for one account only, and only the same account renews without limits.
      const [owner] = same.find(([, { hasAccount }]) => hasAccount) ?? [];
      if (owner !== undefined && !this.#isOrdering() && this.#authority.accountKey() === null)
        await this.#authority.keepAccountKey(await peers.fetch(owner, null));
    } catch (error) {
      onTrouble('the account of all machines', error);
    }
    const wereDue = this.#wereDue;
    this.#wereDue = this.#wanted().filter((host) => this.#isDue(host, clock.now()));
    for (const host of this.#wanted()) {
      const from = this.#newerAt(host);
      if (from !== undefined) await this.#take(host, () => peers.fetch(from, host));
      // Not at first sight: the others may hear of the host a moment later.
      else if (wereDue.includes(host) && this.#isOwnTurn(host, peers.name))
        this.#orderUnlessBusy(host);
    }
    this.#isComparing = false;
  }

  /** The machine with the newest certificate, if that is newer than the one here. */
  #newerAt(host: string): string | undefined {
    const held = this.#held.get(host);
    const ownMs = held?.isCurrent === true ? held.notBeforeMs : 0;
    return this.#othersAt(host)
      .filter(({ notBeforeMs }) => (notBeforeMs ?? 0) > ownMs)
      .toSorted((a, b) => (b.notBeforeMs ?? 0) - (a.notBeforeMs ?? 0))[0]?.machine;
  }

  #isOwnTurn(host: string, name: string): boolean {
    const { failures, obtained } = this.#orders.get(host) ?? newOrder();
    const goesFirst = (other: HostReport & { readonly machine: string }): boolean =>
      other.failures === failures ? other.machine < name : other.failures < failures;
    const ownMs = this.#held.get(host)?.notBeforeMs ?? 0;
    const rivals = this.#othersAt(host).filter(
      // One that has yet to take the certificate of this machine will not order.
      (one) => one.isDue && (this.#held.get(host)?.isCurrent !== true || one.notBeforeMs === ownMs),
    );
    if (!this.#isDue(host, this.#options.clock.now())) return false;
    return (
      obtained !== null ||
      !rivals.some((one) => one.isUnderWay || one.pauseMs > 0 || goesFirst(one))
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

  #useKept(host: string, nowMs: number): void {
    try {
      this.#use(host, readFileSync(this.#pathOf(host), 'latin1'), nowMs);
    } catch {
      // None yet, one that has ended, or one that cannot be read: another one is ordered, which says what is wrong.
    }
  }

  /** `text`: the key, then the certificate with its chain. */
  #use(host: string, text: string, nowMs: number): void {
    const { certificates, random, directoryUrl } = this.#options;
    const certified = certifiedKey(text, text, { where: `of ${host}`, nowMs });
    const [, issuer = directoryUrl] = ISSUER.exec(text) ?? [];
    // Such as that of a trial: it is shown until there is another one.
    const isCurrent = issuer === directoryUrl;
    const share = RENEW_FROM + (RENEW_UNTIL - RENEW_FROM) * random.fraction();
    const renewMs = isCurrent ? partOfLife(certified, share) : nowMs;
    const askMs = isCurrent ? nowMs : Infinity;
    certificates.use(`acme ${host}`, certified);
    const renewedAtMs = this.#held.has(host) ? nowMs : 0;
    const times = { renewedAtMs, renewMs, askMs };
    this.#held.set(host, { ...certified, ...times, text, isCurrent, suggestion: null });
  }

  /** An authority may want it sooner, such as before it revokes it (RFC 9773 §4.2). */
  async #askForSuggestion(held: Held): Promise<void> {
    const { clock, random } = this.#options;
    held.askMs = clock.now() + ASK_MS.usual;
    try {
      const suggestion = await this.#authority.renewalOf(held.cert);
      if (suggestion === null) return;
      const { startMs, endMs, retryAfterMs } = suggestion;
      const pauseMs = Math.max(ASK_MS.min, Math.min(ASK_MS.max, retryAfterMs || ASK_MS.usual));
      held.askMs = clock.now() + pauseMs;
      if (startMs === held.suggestion?.startMs && endMs === held.suggestion.endMs) return;
      held.suggestion = suggestion;
      const pickedMs = startMs + (endMs - startMs) * random.fraction();
      // An authority that wants each new one renewed at once is not asked without end.
      const earliestMs = held.renewedAtMs + HOUR_MS;
      held.renewMs = Math.min(Math.max(earliestMs, pickedMs), partOfLife(held, RENEW_LATEST));
    } catch {
      // The time that was chosen before holds; an authority that is away shows at the next order.
      held.askMs = clock.now() + HOUR_MS;
    }
  }

  /** A failure is no failed order: it makes nobody wait, and the next comparison tries again. */
  async #take(host: string, fetch: () => Promise<string>): Promise<void> {
    try {
      await this.#keep(host, await fetch());
      if (this.#orders.get(host)?.isUnderWay === false) this.#orders.delete(host);
      this.#untaken.delete(host);
    } catch (error) {
      if (this.#untaken.get(host) !== reasonOf(error)) this.#options.onTrouble(host, error);
      this.#untaken.set(host, reasonOf(error));
    }
  }

  /** It is shown also where it cannot be written. */
  async #keep(host: string, text: string): Promise<void> {
    try {
      await writeFileAtomic(this.#pathOf(host), text, { mode: 0o600 });
    } finally {
      this.#use(host, text, this.#options.clock.now());
    }
  }

  async #order(host: string): Promise<void> {
    const { clock, random, onTrouble } = this.#options;
    const order = this.#orders.get(host) ?? newOrder();
    if (order.isUnderWay) return;
    this.#orders.set(host, order);
    order.isUnderWay = true;
    const failures = this.#othersAt(host).reduce((sum, one) => sum + one.failures, order.failures);
    try {
      order.obtained ??= await this.#obtain(host, failures);
      await this.#keep(host, order.obtained);
      this.#orders.delete(host);
    } catch (error) {
      const pauseMs =
        failures === 0 ? FIRST_RETRY_MS : Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 3 ** failures);
      order.failures++;
      const askedMs = error instanceof BusyError ? error.retryAfterMs : 0;
      order.nextMs = clock.now() + Math.max(askedMs, pauseMs * (0.75 + random.fraction() / 2));
      order.problem = reasonOf(error);
      order.isUnderWay = false;
      onTrouble(host, error);
    }
    this.peers?.announce();
  }

  async #obtain(host: string, failures: number): Promise<string> {
    const { certificates, hasPort80, directoryUrl } = this.#options;
    let deaf: readonly string[] = [];
    try {
      const text = await this.#authority.obtain({
        host,
        // A firewall may let only one of them through.
        byHttp: hasPort80 === (failures % 2 === 0),
        replaces: this.#held.get(host)?.suggestion?.id,
        answer: async (challenge) => {
          certificates.apply(challenge);
          deaf = (await this.peers?.answer(challenge)) ?? [];
        },
      });
      return `${text}# ${directoryUrl}\n`;
    } catch (cause) {
      if (deaf.length === 0 || cause instanceof BusyError) throw cause;
      const advice = `If the name leads to ${deaf.join(' or ')}, start the mesh there with --email, too`;
      throw new Error(`${reasonOf(cause).replace(/\.$/, '')}. ${advice}`, { cause });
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

/** The authority's own words, without the address of the account. */
const reasonOf = (error: unknown): string =>
  error instanceof Error ? (error.message.split('\n')[0] ?? '') : String(error);
