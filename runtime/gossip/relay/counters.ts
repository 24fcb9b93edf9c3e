/** Prometheus metrics of a relay. They never contain peer or message IDs. */
import { Counter, Gauge, Registry } from 'prom-client';
import type { RelayStoreCounts } from './relay-store.sqlite.ts';

/** Gauge values, read at scrape time. */
export interface RelayGauges {
  store(): RelayStoreCounts;
  connections(): number;
  watchers(): number;
  nonces(): number;
}

/** Counters are cumulative since the process started. */
export class RelayCounters {
  readonly #registry = new Registry();
  readonly #requests: Counter<'status'>;
  readonly #envelopes: Counter<'result'>;
  readonly #refusals: Counter<'code'>;
  readonly #delivered: Counter;
  readonly #acknowledged: Counter;
  readonly #byCode = new Map<string, number>();

  constructor(gauges: RelayGauges) {
    const registers = [this.#registry];
    const counter = <Label extends string>(name: string, help: string, label: Label) =>
      new Counter({ name: `mesh_relay_${name}`, help, labelNames: [label], registers });
    this.#requests = counter('requests_total', 'Answered requests by status.', 'status');
    this.#envelopes = counter('envelopes_total', 'Posted envelopes by result.', 'result');
    this.#refusals = counter('refusals_total', 'Refused requests and envelopes by code.', 'code');
    this.#delivered = new Counter({
      name: 'mesh_relay_delivered_total',
      help: 'Messages delivered, including redeliveries.',
      registers,
    });
    this.#acknowledged = new Counter({
      name: 'mesh_relay_acknowledged_total',
      help: 'Messages acknowledged by their recipients.',
      registers,
    });
    const gauge = (name: string, help: string, read: () => number) =>
      new Gauge({
        name: `mesh_relay_${name}`,
        help,
        registers,
        collect() {
          this.set(read());
        },
      });
    gauge('waiting_messages', 'Messages in inboxes.', () => gauges.store().items);
    gauge('waiting_bytes', 'Bytes in inboxes.', () => gauges.store().bytes);
    gauge('inboxes', 'Inboxes with a message.', () => gauges.store().inboxes);
    gauge('connections', 'Open connections.', gauges.connections);
    gauge('watchers', 'Open wake-up sockets.', gauges.watchers);
    gauge('nonces', 'Nonces held for replay protection.', gauges.nonces);
  }

  responded(status: number): void {
    this.#requests.inc({ status: String(status) });
  }

  envelope(result: 'accepted' | 'duplicate' | 'refused'): void {
    this.#envelopes.inc({ result });
  }

  /** Codes come from the error tables, so the label's cardinality is bounded. */
  refused(code: string): void {
    this.#refusals.inc({ code });
    this.#byCode.set(code, (this.#byCode.get(code) ?? 0) + 1);
  }

  delivered(count: number): void {
    this.#delivered.inc(count);
  }

  acknowledged(count: number): void {
    this.#acknowledged.inc(count);
  }

  get refusals(): Readonly<Record<string, number>> {
    return Object.fromEntries(this.#byCode);
  }

  /** Prometheus text exposition format. */
  text(): Promise<string> {
    return this.#registry.metrics();
  }
}
