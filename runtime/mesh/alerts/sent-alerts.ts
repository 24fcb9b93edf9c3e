/**
 * The mesh-wide incidents that have been sent, stored in the etcd key `sent-alerts`. Each server
 * detects an incident at a different time, and so gives it a different ID. With this list, a server
 * that takes over uses the ID that the channels know, and does not repeat a recovery message.
 */
import { z } from 'zod';
import type { MeshParts } from '../compose.ts';
import { INCIDENTS_MAX, type Alert, type Incident } from './incidents.ts';

const KEY = 'sent-alerts';

const sentSchema = z.object({
  id: z.string(),
  key: z.string(),
  occurrence: z.string().optional(),
  sinceMs: z.number(),
  endedMs: z.number().nullable(),
  /** The channels that have received the recovery message. */
  resolvedOn: z.array(z.string()),
});
type Sent = z.infer<typeof sentSchema>;

/** An unreadable list is replaced, because alerts also work without it. */
const listSchema = z.array(sentSchema).catch([]);

const merged = (list: readonly Sent[], changes: readonly Sent[]): readonly Sent[] =>
  [...new Map([...list, ...changes].map((one) => [one.id, one])).values()].slice(-INCIDENTS_MAX);

const isSameIncident = (sent: Sent, incident: Incident): boolean =>
  sent.key === incident.key &&
  sent.occurrence === incident.occurrence &&
  sent.sinceMs <= (incident.endedMs ?? Infinity) &&
  incident.sinceMs <= (sent.endedMs ?? Infinity);

export class SentAlerts {
  readonly #servers: NonNullable<MeshParts['servers']>;
  #stored: { readonly text: string; readonly list: readonly Sent[] } = { text: '', list: [] };
  #unsaved: readonly Sent[] = [];

  constructor(servers: NonNullable<MeshParts['servers']>) {
    this.#servers = servers;
  }

  #list(): readonly Sent[] {
    const text = this.#servers.controlPlane.liveServers.records.get(KEY) ?? '[]';
    if (text !== this.#stored.text)
      this.#stored = { text, list: listSchema.parse(JSON.parse(text)) };
    return merged(this.#stored.list, this.#unsaved);
  }

  /** Applies what any server has sent to the ledger. Returns the same array if nothing changed. */
  applyTo(incidents: readonly Incident[]): readonly Incident[] {
    const list = this.#list();
    const ids = new Set(incidents.map(({ id }) => id));
    const next = incidents.map((incident) => {
      const sent = incident.isShared && list.findLast((one) => isSameIncident(one, incident));
      // This server may have seen two incidents where the sender saw one.
      if (!sent || (sent.id !== incident.id && ids.has(sent.id))) return incident;
      ids.add(sent.id);
      const resolved = sent.resolvedOn
        .filter((name) => incident.endedMs !== null && incident.told[name] !== 'ended')
        .map((name) => [name, 'ended'] as const);
      return sent.id === incident.id && resolved.length === 0
        ? incident
        : { ...incident, id: sent.id, told: { ...incident.told, ...Object.fromEntries(resolved) } };
    });
    return next.every((one, at) => one === incidents[at]) ? incidents : next;
  }

  /** Uses the start times that were sent first. The ledger keeps its own, for the grace periods. */
  withStartTimes(alerts: readonly Alert[]): readonly Alert[] {
    const starts = new Map(this.#list().map(({ id, sinceMs }) => [id, sinceMs]));
    return alerts.map(({ incident, what }) => ({
      incident: { ...incident, sinceMs: starts.get(incident.id) ?? incident.sinceMs },
      what,
    }));
  }

  /** Adds the alerts that this server has delivered to a channel. */
  add(channel: string, alerts: readonly Alert[]): void {
    const list = this.#list();
    const changes = alerts
      .filter(({ incident }) => incident.isShared && incident.kind !== 'deployed')
      .map(({ incident: { id, key, occurrence, sinceMs, endedMs }, what }) => {
        const before = list.find((one) => one.id === id)?.resolvedOn ?? [];
        const others = before.filter((name) => name !== channel);
        const resolvedOn = what === 'begun' ? others : [...others, channel];
        return { id, key, occurrence, sinceMs, endedMs, resolvedOn };
      });
    this.#unsaved = merged(this.#unsaved, changes);
  }

  /** Ends the entries that left the sender's ledger without a message, so no ID is used again. */
  endMissing(incidents: readonly Incident[], nowMs: number): void {
    const ids = new Set(incidents.map(({ id }) => id));
    const missing = this.#list().filter(({ id, endedMs }) => endedMs === null && !ids.has(id));
    this.#unsaved = merged(
      this.#unsaved,
      missing.map((one) => ({ ...one, endedMs: nowMs })),
    );
  }

  /** Writes the changes to etcd. Without a quorum, or if this rejects, the next call retries. */
  async save(): Promise<void> {
    const { controlPlane, store } = this.#servers;
    const changes = this.#unsaved;
    if (changes.length === 0 || controlPlane.lacksQuorum) return;
    const list = await store.etcd.update<readonly Sent[]>(`${store.prefix}/${KEY}`, (stored) =>
      merged(listSchema.parse(stored), changes),
    );
    // The watch may report this write only later.
    this.#stored = { ...this.#stored, list: list ?? [] };
    this.#unsaved = this.#unsaved.filter((one) => !changes.includes(one));
  }
}
