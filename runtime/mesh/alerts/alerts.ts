/**
 * Sends an alert when an incident starts and another when it is resolved. The state is on disk, so
 * a restart neither loses nor repeats alerts.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import { hostname } from 'node:os';
import { rm } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import { withTimeout } from '../../../machines/kernel/clock.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import type { MeshParts } from '../compose.ts';
import {
  NO_ATTEMPTS,
  delivered,
  mayTry,
  undelivered,
  type DeliveryFailure,
  type RetryState,
} from './delivery-retry.ts';
import { alertError } from './errors.ts';
import { sendMail } from './mail.ts';
import { messageOf, oneLine, testMessage, type Message } from './message.ts';
import type { NoticeControl, NoticesView, ReceiverView, TroubleView } from './alert-control.ts';
import { alertStatePath, readAlertState, writeAlertState, type AlertState } from './alert-file.ts';
import { Observer, type ActorsProblems } from './observe.ts';
import {
  nameFor,
  endpointOf,
  redactedAddress,
  targetOf,
  type AddReceiverRequest,
  type Channel,
  type Target,
} from './channels.ts';
import { closeRemoved, latestReports } from './removed-servers.ts';
import { SentAlerts } from './sent-alerts.ts';
import { SharedChannels } from './shared-channels.ts';
import {
  hasOutage,
  isFiring,
  pendingAlerts,
  markNotified,
  applyObservation,
  deliveryKey,
  withoutChannel,
  withoutFinished,
  type Incident,
  type Alert,
  type Observation,
  type Problem,
} from './incidents.ts';
import { connectionProblem, postWebhook } from './webhook.ts';

/**
 * One cause often has several effects, so incidents found within this window are sent as one
 * message.
 */
const BATCH_MS = 4_000;
const MAIL_HINT = 'See --smtp, --smtp-user and --from in `mesh help alerts add`.';
/** The timeout for connecting to a channel. */
const PROBE_TIMEOUT_MS = 10_000;
/**
 * How long shutdown waits for messages in flight. Interrupted ones are sent again after the
 * restart.
 */
const STOP_MS = 2_000;

const OTHER_KEY: DeliveryFailure = {
  problem: 'its address was encrypted with a different key; remove the channel and add it again',
  isRefused: true,
};

const deliver = (
  target: Target,
  message: Message,
  signal: AbortSignal,
): Promise<DeliveryFailure | undefined> =>
  target.kind === 'mail' ? sendMail(target, message, signal) : postWebhook(target, message, signal);

export class Alerts implements NoticeControl {
  readonly #parts: MeshParts;
  readonly #serverName: string;
  readonly #observer: Observer;
  readonly #shared: SharedChannels;
  readonly #sent: SentAlerts | undefined;
  /** The server that sends mesh-wide alerts, or null if that is unknown. */
  #sender: string | null = null;
  #reachable: readonly string[] = [];
  /** The channels that a connection probe has just reached; see `#send`. */
  readonly #reached = new Set<string>();
  readonly #closing = new AbortController();
  /** The delivery in flight for each channel. Sending one message at a time keeps them in order. */
  readonly #sending = new Map<string, Promise<void>>();
  #state: AlertState;
  /** The state as last written to disk. */
  #saved: AlertState;
  #isDiskFailing = false;
  readonly #write = serialize();
  readonly #share = serialize();
  /** Serializes changes to the channel list. */
  readonly #change = serialize();
  #warned = '';
  readonly #elsewhere: () => ReadonlyMap<string, NoticesView>;

  /** `elsewhere` returns the latest alert state reported by each other server. */
  constructor(
    parts: MeshParts,
    elsewhere: () => ReadonlyMap<string, NoticesView>,
    actors?: ActorsProblems,
  ) {
    this.#parts = parts;
    this.#elsewhere = elsewhere;
    this.#serverName = parts.servers === undefined ? hostname() : parts.server;
    this.#state = readAlertState(parts.paths, parts.ports.warn);
    this.#saved = this.#state;
    this.#observer = new Observer(parts, actors);
    this.#shared = new SharedChannels(parts);
    this.#sent = parts.servers && new SentAlerts(parts.servers);
  }

  /** Undelivered alerts are retried after a restart. */
  async close(): Promise<void> {
    const { clock, paths, servers } = this.#parts;
    this.#observer.stop();
    await withTimeout(clock, STOP_MS, this.settled());
    this.#closing.abort();
    await this.settled();
    await this.#save();
    // The addresses were encrypted with the key of the mesh that this server has left.
    if (servers?.hasLeft === true) await rm(alertStatePath(paths), { force: true });
  }

  /** Resolves when the deliveries in flight have succeeded or failed. */
  settled(): Promise<unknown> {
    return Promise.all(this.#sending.values());
  }

  /** Checks the mesh for problems, and starts to send the alerts that are due. */
  async poll(signal: AbortSignal): Promise<void> {
    const contact = await this.#shared.contact();
    this.#sender = contact.sender;
    this.#reachable = contact.reachable;
    // The channels that are already known must still get their alerts.
    await this.#followChannels().catch((error: unknown) =>
      this.#warnOnce('reading the alert channels', error),
    );
    this.#followMembers();
    const open = this.#state.incidents.filter(({ endedMs }) => endedMs === null);
    const keys = new Set(open.map(({ key }) => key));
    const withDeployed = this.#state.channels.some(({ only }) => only?.includes('deployed'));
    this.#recordObservation(await this.#observer.check(keys, contact, withDeployed));
    this.#followSent();
    if (!signal.aborted) this.#notify();
    await this.#save();
    await this.#shareSent();
  }

  #followSent(): void {
    const { clock, server } = this.#parts;
    // A delivery in flight finds its incidents by ID, so no ID may change.
    if (this.#sent === undefined || this.#sending.size > 0) return;
    this.#setIncidents(this.#sent.applyTo(this.#state.incidents));
    if (this.#sender === server) this.#sent.endMissing(this.#state.incidents, clock.now());
  }

  /** Tells the other servers what this one has sent. Never rejects. */
  #shareSent(): Promise<void> {
    return this.#share(async () => {
      if (!this.#closing.signal.aborted) await this.#sent?.save();
    }).catch((error: unknown) => this.#warnOnce('sharing the sent alerts', error));
  }

  /** Skips a repeated warning, because the next poll may fail for the same reason. */
  #warnOnce(about: string, error: unknown): void {
    if (this.#warned === String(error)) return;
    this.#warned = String(error);
    this.#parts.ports.warn(about, error);
  }

  /**
   * Applies channel changes made on other servers. A mesh that grew from a single server first
   * publishes its local list.
   */
  async #followChannels(): Promise<void> {
    const { server } = this.#parts;
    const { channels: own, incidents } = this.#state;
    const known = this.#shared.known(own);
    if (known === undefined) {
      if (own.length > 0 && this.#sender === server)
        await this.#shared.change(own, (before) => before);
      return;
    }
    // Keep the existing objects, because deliveries in flight compare them by identity.
    const next = known.map((one) => own.find(({ sealed }) => sealed === one.sealed) ?? one);
    if (next.length === own.length && next.every((one, at) => one === own[at])) return;
    const isNew = ({ name }: Channel): boolean => !own.some((one) => one.name === name);
    const gone = own.filter(({ sealed }) => !next.some((one) => one.sealed === sealed));
    const without = gone.reduce((all, { name }) => withoutChannel(all, name), incidents);
    // The server that added the channel already sent it the incidents that were open then.
    const notified = next.filter(isNew).reduce((all, { name }) => {
      const open = all.filter((one) => one.isShared && one.endedMs === null);
      const alerts = open.map((incident) => ({ incident, what: 'begun' }) as const);
      return markNotified(all, alerts, [name]);
    }, without);
    this.#state = { ...this.#state, channels: next, incidents: notified };
  }

  /** Closes the incidents of removed servers, and remembers those of the others for that day. */
  #followMembers(): void {
    const members = this.#shared.members();
    if (members === undefined) return;
    const { incidents, channels, reported: before = {} } = this.#state;
    const at = { channels: channels.map(({ name }) => name), nowMs: this.#parts.clock.now() };
    this.#setIncidents(closeRemoved(incidents, before, members, at));
    const reported = latestReports(before, this.#elsewhere(), members);
    if (!isDeepStrictEqual(reported, before)) this.#state = { ...this.#state, reported };
  }

  #recordObservation({ problems, unsure, ends }: Observation): void {
    const nowMs = this.#parts.clock.now();
    const { channels, retries } = this.#state;
    const failing = channels.flatMap((one) => deliveryProblemOf(one, retries[one.name]) ?? []);
    const arriving = channels.map(
      ({ name }) => [deliveryKey(name), `Alerts to ${name} are being delivered again`] as const,
    );
    const all = {
      problems: [...problems, ...failing].map((one) => ({ ...one, text: oneLine(one.text) })),
      unsure,
      ends: new Map([...ends, ...arriving]),
    };
    const tracked = applyObservation(this.#state.incidents, all, nowMs);
    this.#setIncidents(withoutFinished(tracked, channels, nowMs));
  }

  #setIncidents(incidents: readonly Incident[]): void {
    if (incidents !== this.#state.incidents) this.#state = { ...this.#state, incidents };
  }

  #notify(): void {
    const nowMs = this.#parts.clock.now();
    const { channels, retries } = this.#state;
    const { server } = this.#parts;
    for (const channel of channels) {
      const { name } = channel;
      const all = pendingAlerts(channel, this.#state.incidents, nowMs);
      const alerts = all.filter(({ incident }) => this.#senderOf(incident) === server);
      const others = all.filter(
        ({ incident }) => ![server, null].includes(this.#senderOf(incident)),
      );
      // Track what the sending server has delivered, so that this one can take over if it fails.
      if (others.length > 0)
        this.#setIncidents(
          markNotified(this.#state.incidents, others, [name], this.#sender ?? undefined),
        );
      if (this.#sending.has(name)) continue;
      if (alerts.length === 0) this.#reached.delete(name);
      const retry = retries[name] ?? NO_ATTEMPTS;
      // Another server has delivered the alerts in the meantime, so clear the failure.
      if (alerts.length === 0 && retry.problem !== null)
        this.#setRetryState(name, { ...NO_ATTEMPTS, sentMs: retry.sentMs });
      if (!mayTry(retry, nowMs, hasOutage(alerts))) continue;
      const isBatchDue = alerts.some(
        ({ incident: { sinceMs, endedMs } }) => Math.abs(nowMs - (endedMs ?? sinceMs)) >= BATCH_MS,
      );
      if (!isBatchDue) continue;
      const due = this.#sent?.withStartTimes(alerts) ?? alerts;
      const sent = this.#send(channel, due).finally(() => this.#sending.delete(name));
      this.#sending.set(name, sent);
    }
  }

  /**
   * The server that should send an incident's alerts, or null if unknown. A server's recovery is
   * announced by whichever server reported the outage, because the recovered one may now be the
   * leader and know nothing about it. If the reporter is gone too, a third server announces it.
   */
  #senderOf({ isShared, key, kind, endedMs, by }: Incident): string | null {
    if (!isShared) return this.#parts.server;
    if (kind !== 'machine' || endedMs === null) return this.#sender;
    if (by !== undefined && this.#reachable.includes(by)) return by;
    if (key !== `machine ${this.#sender}`) return this.#sender;
    return this.#reachable.toSorted().find((name) => name !== this.#sender) ?? null;
  }

  /** Delivers alerts to one channel and records the result. Never rejects. */
  async #send(channel: Channel, alerts: readonly Alert[]): Promise<void> {
    const { clock, random, warn } = this.#parts.ports;
    const { name, address } = channel;
    // This server may be the one that is cut off. So alerts about servers are sent only after a
    // poll that began while the channel was reachable. If the fault was local, that poll sees the
    // other servers again and nothing is sent.
    const wasReached = this.#reached.delete(name);
    const isEarly = !wasReached && alerts.some(({ incident }) => incident.kind === 'machine');
    const failure = await (isEarly
      ? this.#probe(channel)
      : this.#deliver(channel, messageOf(alerts, this.#serverName, clock.now())));
    if (isEarly && failure === undefined) return void this.#reached.add(name);
    // Ignore the result if the channel was removed in the meantime, or if shutdown interrupted the
    // delivery.
    if (!this.#state.channels.includes(channel)) return;
    if (failure !== undefined && this.#closing.signal.aborted) return;
    const before = this.#state.retries[name] ?? NO_ATTEMPTS;
    if (failure === undefined) {
      if (before.problem !== null)
        warn(`alerts to ${name} (${address})`, 'Delivery has recovered.');
      this.#setRetryState(name, delivered(before, clock.now()));
      this.#sent?.add(name, alerts);
      // A slow etcd must not delay the next alert, or shutdown.
      void this.#shareSent();
      this.#setIncidents(markNotified(this.#state.incidents, alerts, [name], this.#parts.server));
    } else {
      if (before.problem !== failure.problem)
        warn(`alerts to ${name} (${address})`, failure.problem);
      this.#setRetryState(name, undelivered(before, failure, clock.now(), random.fraction()));
    }
    await this.#save();
  }

  /** Probes a channel by connecting without sending anything. */
  async #probe({ sealed }: Channel): Promise<DeliveryFailure | undefined> {
    const target = this.#open(sealed);
    if (target === undefined) return OTHER_KEY;
    const endpoint = endpointOf(target);
    const timeout = AbortSignal.timeout(PROBE_TIMEOUT_MS);
    // `once` reports the first error. This listener ignores later ones.
    const socket = connect(endpoint).on('error', () => undefined);
    try {
      await once(socket, 'connect', { signal: AbortSignal.any([timeout, this.#closing.signal]) });
      return undefined;
    } catch (error) {
      const cause = timeout.aborted ? { code: 'ETIMEDOUT' } : error;
      return { problem: connectionProblem(cause, endpoint.host), isRefused: false };
    } finally {
      socket.destroy();
    }
  }

  /** Decrypts a channel's address. Returns undefined if the key is lost. */
  #open(sealed: string): Target | undefined {
    try {
      return JSON.parse(this.#parts.secrets.open(sealed)) as Target;
    } catch {
      // The caller reports OTHER_KEY, which asks the user to add the channel again.
      return undefined;
    }
  }

  #setRetryState(name: string, retry: RetryState): void {
    this.#state = { ...this.#state, retries: { ...this.#state.retries, [name]: retry } };
  }

  async #deliver({ sealed }: Channel, message: Message): Promise<DeliveryFailure | undefined> {
    const target = this.#open(sealed);
    return target === undefined ? OTHER_KEY : deliver(target, message, this.#closing.signal);
  }

  /**
   * Saves the state if it has changed. If the write fails, alerts are still sent and the next call
   * retries it.
   */
  #save(): Promise<void> {
    const write = async (): Promise<void> => {
      const state = this.#state;
      if (state === this.#saved) return;
      try {
        await writeAlertState(this.#parts.paths, state);
        this.#saved = state;
        this.#isDiskFailing = false;
      } catch (error) {
        if (!this.#isDiskFailing) this.#parts.ports.warn('saving the alert state', error);
        this.#isDiskFailing = true;
      }
    };
    return this.#write(write);
  }

  /** The alert state of the whole mesh, including the servers that have responded recently. */
  readonly notices = async (): Promise<NoticesView> => {
    const { servers, server } = this.#parts;
    const own = this.own();
    const others = servers === undefined ? [] : [...this.#elsewhere()];
    const problemOf = (name: string): Pick<ReceiverView, 'problem' | 'failingSince'> | undefined =>
      others.flatMap(([other, { receivers: channels }]) => {
        const found = channels.find((one) => one.name === name && one.problem !== null);
        return found ? [{ ...found, problem: `${other} reports: ${found.problem}` }] : [];
      })[0];
    const of = (name: string, { troubles: incidents }: NoticesView): readonly TroubleView[] =>
      incidents
        .filter((one) => one.machine !== null)
        .map((one) => ({ ...one, machine: servers === undefined ? null : name }));
    return {
      receivers: own.receivers.map((one) => {
        const { problem, failingSince } = (one.problem === null && problemOf(one.name)) || one;
        const last = others.flatMap(
          ([, view]) => view.receivers.find(({ name }) => name === one.name)?.lastSentAt ?? [],
        );
        const lastSentAt = [...last, ...(one.lastSentAt ? [one.lastSentAt] : [])].toSorted().at(-1);
        return { ...one, problem, failingSince, lastSentAt: lastSentAt ?? null };
      }),
      troubles: [
        ...own.troubles.filter((one) => one.machine === null),
        ...of(server, own),
        ...others.flatMap(([name, view]) => of(name, view)),
      ].toSorted((a, b) => a.since.localeCompare(b.since)),
    };
  };

  /** This server's alert state, including mesh-wide incidents. */
  own(): NoticesView {
    const nowMs = this.#parts.clock.now();
    const { channels, incidents } = this.#state;
    return {
      receivers: channels.map((one) => this.#viewOf(one)),
      troubles: incidents
        .filter((one) => isFiring(one, nowMs))
        .map(({ id, kind, app, text, command, sinceMs, isShared }) => ({
          id,
          kind,
          app,
          machine: isShared ? null : this.#parts.server,
          text,
          command,
          since: new Date(sinceMs).toISOString(),
        })),
    };
  }

  #viewOf(channel: Channel): ReceiverView {
    const { name, kind, address, apps = null, only = null } = channel;
    const { problem, failingSinceMs, nextMs, sentMs } = this.#state.retries[name] ?? NO_ATTEMPTS;
    const nowMs = this.#parts.clock.now();
    const timeOf = (ms: number | null | undefined): string | null =>
      ms ? new Date(ms).toISOString() : null;
    return {
      name,
      kind,
      address,
      apps,
      only,
      problem,
      failingSince: timeOf(failingSinceMs),
      nextTryAt: problem === null ? null : timeOf(nextMs),
      lastSentAt: timeOf(sentMs.at(-1)),
      waiting: pendingAlerts(channel, this.#state.incidents, nowMs).length,
    };
  }

  readonly addReceiver = (request: AddReceiverRequest): Promise<ReceiverView> =>
    this.#change(async () => {
      const { clock, fabric, secrets } = this.#parts;
      const { apps, only, isUntested = false } = request;
      const target = targetOf(request);
      const name = nameFor(
        request,
        target,
        this.#state.channels.map((other) => other.name),
      );

      const deployed = await fabric.apps();
      const unknown = apps?.find((app) => !deployed.includes(app));
      if (unknown !== undefined)
        throw alertError('MESH_ERR_NOTICE_INVALID', `There is no app named ${unknown}.`, {
          hint: 'Deploy it first. `mesh status` lists all apps.',
        });

      const same = this.#state.channels.find(
        (other) =>
          isSameDestination(this.#open(other.sealed), target) &&
          isDeepStrictEqual([other.apps, other.only], [apps, only]),
      );
      if (same !== undefined)
        throw alertError(
          'MESH_ERR_NOTICE_INVALID',
          `The alert channel ${same.name} already has that address.`,
          {
            hint: `Test it with \`mesh alerts test ${same.name}\`, or remove it first: mesh alerts rm ${same.name}`,
          },
        );

      const channel: Channel = {
        name,
        kind: target.kind,
        address: redactedAddress(target),
        sealed: await secrets.seal(JSON.stringify(target)),
        ...(apps && { apps }),
        ...(only && { only }),
        addedMs: clock.now(),
      };
      const alerts = isUntested ? [] : await this.#sendTest(channel);

      const before = this.#state.channels;
      const channels = await this.#shared.change(before, (all) => {
        // The name may have been taken on another server in the meantime.
        nameFor(
          { name },
          target,
          all.map((other) => other.name),
        );
        return [...all, channel];
      });

      const { incidents, retries } = this.#state;
      const notified = markNotified(incidents, alerts, [name], this.#parts.server);
      this.#state = {
        ...this.#state,
        channels,
        incidents: notified,
        retries: {
          ...retries,
          [name]: isUntested ? NO_ATTEMPTS : delivered(NO_ATTEMPTS, clock.now()),
        },
      };
      await this.#saveOrUndo(`${name} could not be added`, before);
      return this.#viewOf(channel);
    });

  readonly removeReceiver = (name: string): Promise<void> =>
    this.#change(async () => {
      this.#find(name);
      const before = this.#state.channels;
      const channels = await this.#shared.change(before, (all) =>
        all.filter((one) => one.name !== name),
      );
      const { incidents, retries } = this.#state;
      const { [name]: _, ...others } = retries;
      this.#state = {
        ...this.#state,
        channels,
        incidents: withoutChannel(incidents, name),
        retries: others,
      };
      await this.#saveOrUndo(`${name} could not be removed`, before);
    });

  readonly testReceiver = async (name: string): Promise<void> => {
    const { clock } = this.#parts;
    const channel = this.#find(name);
    const alerts = await this.#sendTest(channel);
    // A successful test clears the backoff, and repeated tests must not delay real alerts.
    const retry = delivered(this.#state.retries[name] ?? NO_ATTEMPTS, clock.now());
    this.#setRetryState(name, { ...retry, nextMs: clock.now() });
    this.#setIncidents(markNotified(this.#state.incidents, alerts, [name], this.#parts.server));
    await this.#save();
  };

  /**
   * Saves a channel change, or undoes it and throws. A change that was reported as done must
   * survive a restart.
   */
  async #saveOrUndo(what: string, before: readonly Channel[]): Promise<void> {
    await this.#save();
    // In a multi-server mesh, the list is also stored in etcd.
    if (this.#saved.channels === this.#state.channels || this.#parts.servers !== undefined) return;
    this.#state = { ...this.#state, channels: before };
    throw alertError('MESH_ERR_NOTICE_INVALID', `${what}: the state directory is not writable.`, {
      hint: 'Check the mesh log and the free disk space: df -h',
    });
  }

  #find(name: string): Channel {
    const found = this.#state.channels.find((one) => one.name === name);
    if (found) return found;
    throw alertError('MESH_ERR_NOTICE_UNKNOWN', `There is no alert channel named ${name}.`);
  }

  /** Sends a test message that lists the open incidents, and resolves to the alerts it included. */
  async #sendTest(channel: Channel): Promise<readonly Alert[]> {
    const nowMs = this.#parts.clock.now();
    const open = this.#state.incidents.filter((one) => isFiring(one, nowMs));
    const unnotified = open.map((incident) => ({ ...incident, told: {} }));
    const pending = pendingAlerts(channel, unnotified, nowMs);
    const alerts = this.#sent?.withStartTimes(pending) ?? pending;
    const where = this.#parts.servers && 'any server of the mesh';
    const message = testMessage(alerts, this.#serverName, nowMs, where);
    const failure = await this.#deliver(channel, message);
    if (failure === undefined) {
      this.#sent?.add(channel.name, alerts);
      return alerts;
    }
    throw alertError(
      'MESH_ERR_NOTICE_UNDELIVERED',
      `A message to ${channel.address} was not delivered: ${failure.problem}.`,
      {
        ...(failure.retryAfterMs !== undefined && { retryAfterMs: failure.retryAfterMs }),
        ...(channel.kind === 'mail' && { hint: MAIL_HINT }),
      },
    );
  }
}

/** Whether two targets have the same destination, so that messages would arrive twice. */
const isSameDestination = (one: Target | undefined, other: Target): boolean =>
  one !== undefined &&
  ('url' in one ? 'url' in other && one.url === other.url : 'to' in other && one.to === other.to);

/** Turns a failing channel into an incident, which is reported through the other channels. */
function deliveryProblemOf({ name, address }: Channel, retry?: RetryState): Problem | undefined {
  if (retry === undefined || retry.problem === null) return undefined;
  return {
    key: deliveryKey(name),
    kind: 'notice',
    app: null,
    text: `Alerts to ${name} (${address}) are not being delivered: ${retry.problem}`,
    command: 'mesh alerts ls',
    isShared: false,
  };
}
