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
  NEW_PACE,
  delivered,
  mayTry,
  undelivered,
  type DeliveryFailure,
  type RetryState,
} from './delivery-pace.ts';
import { noticeError } from './errors.ts';
import { sendMail } from './mail.ts';
import { messageOf, oneLine, testMessage, type Message } from './message.ts';
import type { NoticeControl, NoticesView, ReceiverView, TroubleView } from './notice-control.ts';
import { noticesPath, readNotices, writeNotices, type NoticeState } from './notice-file.ts';
import { Observer, type ActorsProblems } from './observe.ts';
import {
  nameFor,
  placeOf,
  shownAddress,
  targetOf,
  type AddReceiverRequest,
  type Receiver,
  type Target,
} from './receivers.ts';
import { closeRemoved, latestReports } from './removed-servers.ts';
import { SharedReceivers } from './shared-receivers.ts';
import {
  hasOutage,
  isThere,
  newsFor,
  noteTold,
  noteTroubles,
  noticeKey,
  withoutReceiver,
  withoutKnown,
  type Incident,
  type News,
  type Observation,
  type Problem,
} from './trouble-ledger.ts';
import { connectionProblem, postWebhook } from './webhook.ts';

/**
 * One cause often has several effects, so incidents found within this window are sent as one
 * message.
 */
const GATHER_MS = 4_000;
const MAIL_HINT = 'See --smtp, --smtp-user and --from in `mesh help notify add`.';
/** The timeout for connecting to a channel. */
const REACH_MS = 10_000;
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

export class Notices implements NoticeControl {
  readonly #parts: MeshParts;
  readonly #machine: string;
  readonly #observer: Observer;
  readonly #shared: SharedReceivers;
  /** The server that sends mesh-wide alerts, or null if that is unknown. */
  #sender: string | null = null;
  #reachable: readonly string[] = [];
  /** The channels that a connection probe has just reached; see `#send`. */
  readonly #reached = new Set<string>();
  readonly #closing = new AbortController();
  /** The delivery in flight for each channel. Sending one message at a time keeps them in order. */
  readonly #sending = new Map<string, Promise<void>>();
  #state: NoticeState;
  /** The state as last written to disk. */
  #saved: NoticeState;
  #isDiskFailing = false;
  readonly #write = serialize();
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
    this.#machine = parts.machines === undefined ? hostname() : parts.machine;
    this.#state = readNotices(parts.paths, parts.ports.warn);
    this.#saved = this.#state;
    this.#observer = new Observer(parts, actors);
    this.#shared = new SharedReceivers(parts);
  }

  /** Undelivered alerts are retried after a restart. */
  async close(): Promise<void> {
    const { clock, paths, machines } = this.#parts;
    this.#observer.stop();
    await withTimeout(clock, STOP_MS, this.settled());
    this.#closing.abort();
    await this.settled();
    await this.#save();
    // The addresses were encrypted with the key of the mesh that this server has left.
    if (machines?.hasLeft === true) await rm(noticesPath(paths), { force: true });
  }

  /** Resolves when the deliveries in flight have succeeded or failed. */
  settled(): Promise<unknown> {
    return Promise.all(this.#sending.values());
  }

  /** Checks the mesh for problems, and starts to send the alerts that are due. */
  async poll(signal: AbortSignal): Promise<void> {
    const contact = await this.#shared.contact();
    this.#sender = contact.teller;
    this.#reachable = contact.there;
    // The channels that are already known must still get their alerts.
    await this.#followReceivers().catch((error: unknown) =>
      this.#warnOnce('reading the alert channels', error),
    );
    this.#followMembers();
    const open = this.#state.episodes.filter(({ endedMs }) => endedMs === null);
    const keys = new Set(open.map(({ key }) => key));
    const withDeployed = this.#state.receivers.some(({ only }) => only?.includes('deployed'));
    this.#recordObservation(await this.#observer.look(keys, contact, withDeployed));
    if (!signal.aborted) this.#notify();
    await this.#save();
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
  async #followReceivers(): Promise<void> {
    const { machine } = this.#parts;
    const { receivers: own, episodes } = this.#state;
    const known = this.#shared.known(own);
    if (known === undefined) {
      if (own.length > 0 && this.#sender === machine)
        await this.#shared.change(own, (before) => before);
      return;
    }
    // Keep the existing objects, because deliveries in flight compare them by identity.
    const next = known.map((one) => own.find(({ sealed }) => sealed === one.sealed) ?? one);
    if (next.length === own.length && next.every((one, at) => one === own[at])) return;
    const isNew = ({ name }: Receiver): boolean => !own.some((one) => one.name === name);
    const gone = own.filter(({ sealed }) => !next.some((one) => one.sealed === sealed));
    const without = gone.reduce((all, { name }) => withoutReceiver(all, name), episodes);
    // The server that added the channel already sent it the incidents that were open then.
    const told = next.filter(isNew).reduce((all, { name }) => {
      const open = all.filter((one) => one.isShared && one.endedMs === null);
      const news = open.map((episode) => ({ episode, what: 'begun' }) as const);
      return noteTold(all, news, [name]);
    }, without);
    this.#state = { ...this.#state, receivers: next, episodes: told };
  }

  /** Closes the incidents of removed servers, and remembers those of the others for that day. */
  #followMembers(): void {
    const members = this.#shared.members();
    if (members === undefined) return;
    const { episodes, receivers, reported: before = {} } = this.#state;
    const at = { channels: receivers.map(({ name }) => name), nowMs: this.#parts.clock.now() };
    this.#setEpisodes(closeRemoved(episodes, before, members, at));
    const reported = latestReports(before, this.#elsewhere(), members);
    if (!isDeepStrictEqual(reported, before)) this.#state = { ...this.#state, reported };
  }

  #recordObservation({ troubles, unsure, ends }: Observation): void {
    const nowMs = this.#parts.clock.now();
    const { receivers, paces } = this.#state;
    const failing = receivers.flatMap((one) => troubleOf(one, paces[one.name]) ?? []);
    const arriving = receivers.map(
      ({ name }) => [noticeKey(name), `Alerts to ${name} are being delivered again`] as const,
    );
    const all = {
      troubles: [...troubles, ...failing].map((one) => ({ ...one, text: oneLine(one.text) })),
      unsure,
      ends: new Map([...ends, ...arriving]),
    };
    const noted = noteTroubles(this.#state.episodes, all, nowMs);
    this.#setEpisodes(withoutKnown(noted, receivers, nowMs));
  }

  #setEpisodes(episodes: readonly Incident[]): void {
    if (episodes !== this.#state.episodes) this.#state = { ...this.#state, episodes };
  }

  #notify(): void {
    const nowMs = this.#parts.clock.now();
    const { receivers, paces } = this.#state;
    const { machine } = this.#parts;
    for (const receiver of receivers) {
      const { name } = receiver;
      const all = newsFor(receiver, this.#state.episodes, nowMs);
      const news = all.filter(({ episode }) => this.#senderOf(episode) === machine);
      const others = all.filter(
        ({ episode }) => ![machine, null].includes(this.#senderOf(episode)),
      );
      // Track what the sending server has delivered, so that this one can take over if it fails.
      if (others.length > 0)
        this.#setEpisodes(
          noteTold(this.#state.episodes, others, [name], this.#sender ?? undefined),
        );
      if (this.#sending.has(name)) continue;
      if (news.length === 0) this.#reached.delete(name);
      const pace = paces[name] ?? NEW_PACE;
      // Another server has delivered the alerts in the meantime, so clear the failure.
      if (news.length === 0 && pace.problem !== null)
        this.#setPace(name, { ...NEW_PACE, sentMs: pace.sentMs });
      if (!mayTry(pace, nowMs, hasOutage(news))) continue;
      const isGathered = news.some(
        ({ episode: { sinceMs, endedMs } }) => Math.abs(nowMs - (endedMs ?? sinceMs)) >= GATHER_MS,
      );
      if (!isGathered) continue;
      const sent = this.#send(receiver, news).finally(() => this.#sending.delete(name));
      this.#sending.set(name, sent);
    }
  }

  /**
   * The server that should send an incident's alerts, or null if unknown. A server's recovery is
   * announced by whichever server reported the outage, because the recovered one may now be the
   * leader and know nothing about it.
   */
  #senderOf({ isShared, kind, endedMs, by }: Incident): string | null {
    if (!isShared) return this.#parts.machine;
    const isEnd = kind === 'machine' && endedMs !== null;
    return isEnd && by !== undefined && this.#reachable.includes(by) ? by : this.#sender;
  }

  /** Delivers alerts to one channel and records the result. Never rejects. */
  async #send(receiver: Receiver, news: readonly News[]): Promise<void> {
    const { clock, random, warn } = this.#parts.ports;
    const { name, address } = receiver;
    // This server may be the one that is cut off. So alerts about servers are sent only after a
    // poll that began while the channel was reachable. If the fault was local, that poll sees the
    // other servers again and nothing is sent.
    const wasReached = this.#reached.delete(name);
    const isEarly = !wasReached && news.some(({ episode }) => episode.kind === 'machine');
    const failure = await (isEarly
      ? this.#probe(receiver)
      : this.#deliver(receiver, messageOf(news, this.#machine, clock.now())));
    if (isEarly && failure === undefined) return void this.#reached.add(name);
    // Ignore the result if the channel was removed in the meantime, or if shutdown interrupted the
    // delivery.
    if (!this.#state.receivers.includes(receiver)) return;
    if (failure !== undefined && this.#closing.signal.aborted) return;
    const before = this.#state.paces[name] ?? NEW_PACE;
    if (failure === undefined) {
      if (before.problem !== null)
        warn(`alerts to ${name} (${address})`, 'Delivery has recovered.');
      this.#setPace(name, delivered(before, clock.now()));
      this.#setEpisodes(noteTold(this.#state.episodes, news, [name], this.#parts.machine));
    } else {
      if (before.problem !== failure.problem)
        warn(`alerts to ${name} (${address})`, failure.problem);
      this.#setPace(name, undelivered(before, failure, clock.now(), random.fraction()));
    }
    await this.#save();
  }

  /** Probes a channel by connecting without sending anything. */
  async #probe({ sealed }: Receiver): Promise<DeliveryFailure | undefined> {
    const target = this.#open(sealed);
    if (target === undefined) return OTHER_KEY;
    const place = placeOf(target);
    const late = AbortSignal.timeout(REACH_MS);
    // `once` reports the first error. This listener ignores later ones.
    const socket = connect(place).on('error', () => undefined);
    try {
      await once(socket, 'connect', { signal: AbortSignal.any([late, this.#closing.signal]) });
      return undefined;
    } catch (error) {
      const cause = late.aborted ? { code: 'ETIMEDOUT' } : error;
      return { problem: connectionProblem(cause, place.host), isRefused: false };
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

  #setPace(name: string, pace: RetryState): void {
    this.#state = { ...this.#state, paces: { ...this.#state.paces, [name]: pace } };
  }

  async #deliver({ sealed }: Receiver, message: Message): Promise<DeliveryFailure | undefined> {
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
        await writeNotices(this.#parts.paths, state);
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
    const { machines, machine } = this.#parts;
    const own = this.own();
    const others = machines === undefined ? [] : [...this.#elsewhere()];
    const problemOf = (name: string): Pick<ReceiverView, 'problem' | 'failingSince'> | undefined =>
      others.flatMap(([other, { receivers }]) => {
        const found = receivers.find((one) => one.name === name && one.problem !== null);
        return found ? [{ ...found, problem: `${other} reports: ${found.problem}` }] : [];
      })[0];
    const of = (name: string, { troubles }: NoticesView): readonly TroubleView[] =>
      troubles
        .filter((one) => one.machine !== null)
        .map((one) => ({ ...one, machine: machines === undefined ? null : name }));
    return {
      receivers: own.receivers.map((one) => {
        const { problem, failingSince } = (one.problem === null && problemOf(one.name)) || one;
        const last = others.flatMap(
          ([, { receivers }]) => receivers.find(({ name }) => name === one.name)?.lastSentAt ?? [],
        );
        const lastSentAt = [...last, ...(one.lastSentAt ? [one.lastSentAt] : [])].toSorted().at(-1);
        return { ...one, problem, failingSince, lastSentAt: lastSentAt ?? null };
      }),
      troubles: [
        ...own.troubles.filter((one) => one.machine === null),
        ...of(machine, own),
        ...others.flatMap(([name, view]) => of(name, view)),
      ].toSorted((a, b) => a.since.localeCompare(b.since)),
    };
  };

  /** This server's alert state, including mesh-wide incidents. */
  own(): NoticesView {
    const nowMs = this.#parts.clock.now();
    const { receivers, episodes } = this.#state;
    return {
      receivers: receivers.map((one) => this.#viewOf(one)),
      troubles: episodes
        .filter((one) => isThere(one, nowMs))
        .map(({ id, kind, app, text, command, sinceMs, isShared }) => ({
          id,
          kind,
          app,
          machine: isShared ? null : this.#parts.machine,
          text,
          command,
          since: new Date(sinceMs).toISOString(),
        })),
    };
  }

  #viewOf(receiver: Receiver): ReceiverView {
    const { name, kind, address, apps = null, only = null } = receiver;
    const { problem, failingSinceMs, nextMs, sentMs } = this.#state.paces[name] ?? NEW_PACE;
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
      waiting: newsFor(receiver, this.#state.episodes, nowMs).length,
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
        this.#state.receivers.map((one) => one.name),
      );
      const known = await fabric.apps();
      const unknown = apps?.find((app) => !known.includes(app));
      if (unknown !== undefined)
        throw noticeError('MESH_ERR_NOTICE_INVALID', `There is no app named ${unknown}.`, {
          hint: 'Deploy it first. `mesh status` lists all apps.',
        });
      const same = this.#state.receivers.find(
        (one) =>
          isSamePlace(this.#open(one.sealed), target) &&
          isDeepStrictEqual([one.apps, one.only], [apps, only]),
      );
      if (same !== undefined)
        throw noticeError(
          'MESH_ERR_NOTICE_INVALID',
          `The alert channel ${same.name} already has that address.`,
          {
            hint: `Test it with \`mesh notify test ${same.name}\`, or remove it first: mesh notify rm ${same.name}`,
          },
        );
      const receiver: Receiver = {
        name,
        kind: target.kind,
        address: shownAddress(target),
        sealed: await secrets.seal(JSON.stringify(target)),
        ...(apps && { apps }),
        ...(only && { only }),
        addedMs: clock.now(),
      };
      const news = isUntested ? [] : await this.#sendTest(receiver);
      const before = this.#state.receivers;
      const receivers = await this.#shared.change(before, (all) => {
        // The name may have been taken on another server in the meantime.
        nameFor(
          { name },
          target,
          all.map((one) => one.name),
        );
        return [...all, receiver];
      });
      const { episodes, paces } = this.#state;
      const told = noteTold(episodes, news, [name], this.#parts.machine);
      this.#state = {
        ...this.#state,
        receivers,
        episodes: told,
        paces: { ...paces, [name]: isUntested ? NEW_PACE : delivered(NEW_PACE, clock.now()) },
      };
      await this.#saveOrUndo(`${name} could not be added`, before);
      return this.#viewOf(receiver);
    });

  readonly removeReceiver = (name: string): Promise<void> =>
    this.#change(async () => {
      this.#find(name);
      const before = this.#state.receivers;
      const receivers = await this.#shared.change(before, (all) =>
        all.filter((one) => one.name !== name),
      );
      const { episodes, paces } = this.#state;
      const { [name]: _, ...others } = paces;
      this.#state = {
        ...this.#state,
        receivers,
        episodes: withoutReceiver(episodes, name),
        paces: others,
      };
      await this.#saveOrUndo(`${name} could not be removed`, before);
    });

  readonly testReceiver = async (name: string): Promise<void> => {
    const { clock } = this.#parts;
    const receiver = this.#find(name);
    const news = await this.#sendTest(receiver);
    // A successful test clears the backoff, and repeated tests must not delay real alerts.
    const pace = delivered(this.#state.paces[name] ?? NEW_PACE, clock.now());
    this.#setPace(name, { ...pace, nextMs: clock.now() });
    this.#setEpisodes(noteTold(this.#state.episodes, news, [name], this.#parts.machine));
    await this.#save();
  };

  /**
   * Saves a channel change, or undoes it and throws. A change that was reported as done must
   * survive a restart.
   */
  async #saveOrUndo(what: string, before: readonly Receiver[]): Promise<void> {
    await this.#save();
    // In a multi-server mesh, the list is also stored in etcd.
    if (this.#saved.receivers === this.#state.receivers || this.#parts.machines !== undefined)
      return;
    this.#state = { ...this.#state, receivers: before };
    throw noticeError('MESH_ERR_NOTICE_INVALID', `${what}: the state directory is not writable.`, {
      hint: 'Check the mesh log and the free disk space: df -h',
    });
  }

  #find(name: string): Receiver {
    const found = this.#state.receivers.find((one) => one.name === name);
    if (found) return found;
    throw noticeError('MESH_ERR_NOTICE_UNKNOWN', `There is no alert channel named ${name}.`);
  }

  /** Sends a test message that lists the open incidents, and resolves to the alerts it included. */
  async #sendTest(receiver: Receiver): Promise<readonly News[]> {
    const nowMs = this.#parts.clock.now();
    const open = this.#state.episodes.filter((one) => isThere(one, nowMs));
    const untold = open.map((episode) => ({ ...episode, told: {} }));
    const news = newsFor(receiver, untold, nowMs);
    const where = this.#parts.machines && 'any server of the mesh';
    const message = testMessage(news, this.#machine, nowMs, where);
    const failure = await this.#deliver(receiver, message);
    if (failure === undefined) return news;
    throw noticeError(
      'MESH_ERR_NOTICE_UNDELIVERED',
      `A message to ${receiver.address} was not delivered: ${failure.problem}.`,
      {
        ...(failure.retryAfterMs !== undefined && { retryAfterMs: failure.retryAfterMs }),
        ...(receiver.kind === 'mail' && { hint: MAIL_HINT }),
      },
    );
  }
}

/** Whether two targets have the same destination, so that messages would arrive twice. */
const isSamePlace = (one: Target | undefined, other: Target): boolean =>
  one !== undefined &&
  ('url' in one ? 'url' in other && one.url === other.url : 'to' in other && one.to === other.to);

/** Turns a failing channel into an incident, which is reported through the other channels. */
function troubleOf({ name, address }: Receiver, pace: RetryState | undefined): Problem | undefined {
  if (pace === undefined || pace.problem === null) return undefined;
  return {
    key: noticeKey(name),
    kind: 'notice',
    app: null,
    text: `Alerts to ${name} (${address}) are not being delivered: ${pace.problem}`,
    command: 'mesh notify ls',
    isShared: false,
  };
}
