/**
 * Detects links that accept connections but carry no requests, as an MTU that is too small or a
 * faulty port forwarder causes. A busy server looks the same from one side, so a link counts as
 * stalled only if the server answers through a relay while a direct request stays unanswered.
 */
import type { Socket } from 'node:net';
import { addAbortSignal } from 'node:stream';
import { text } from 'node:stream/consumers';
import { withTimeout, type Clock } from '../../../machines/kernel/clock.ts';

const RESPONSE_MS = 3_000;

/** Makes a message fill at least one Ethernet packet, because a link may lose only large packets. */
export const PADDING = '.'.repeat(1_500);

/** Resolves to whether a server responds at all. */
export function isResponding(socket: Socket, signal: AbortSignal): Promise<boolean> {
  addAbortSignal(signal, socket);
  socket.write(`GET /padding?${PADDING} HTTP/1.1\r\nHost: mesh\r\nConnection: close\r\n\r\n`);
  return text(socket).then(Boolean, () => false);
}

interface StalledLinksParts {
  readonly clock: Clock;
  /** Sends a request over a new connection, directly unless `via` is given. Never rejects. */
  readonly ask: (server: string, via: string | undefined, signal: AbortSignal) => Promise<boolean>;
  readonly findRelay: (server: string) => Promise<string | undefined>;
}

interface Suspect {
  /** A request that hangs counts twice. One that is cut off may only have met a restart. */
  failures: number;
  test?: AbortController | undefined;
}

const STALLED_FAILURES = 2;

export class StalledLinks {
  readonly #parts: StalledLinksParts;
  readonly #suspects = new Map<string, Suspect>();

  constructor(parts: StalledLinksParts) {
    this.#parts = parts;
  }

  /** Call this when a request to the server has failed. */
  suspect(server: string): void {
    if (!this.#suspects.has(server)) this.#suspects.set(server, { failures: 0 });
  }

  isSuspect(server: string): boolean {
    return this.#suspects.has(server);
  }

  isStalled(server: string): boolean {
    return (this.#suspects.get(server)?.failures ?? 0) >= STALLED_FAILURES;
  }

  forget(server: string): void {
    this.#suspects.get(server)?.test?.abort();
    this.#suspects.delete(server);
  }

  /** Tests a suspect link, unless a test is in progress. Call it until the link is not suspect. */
  async test(server: string): Promise<void> {
    const suspect = this.#suspects.get(server);
    if (suspect === undefined || suspect.test !== undefined) return;
    const test = (suspect.test = new AbortController());
    const found = await this.#compare(server, test.signal);
    if (test.signal.aborted) return;
    test.abort();
    suspect.test = undefined;
    if (found === 'hangs') suspect.failures += STALLED_FAILURES;
    else if (found === 'closes') suspect.failures += 1;
    else if (found === 'works' || !this.isStalled(server)) this.forget(server);
  }

  async #compare(server: string, signal: AbortSignal) {
    const { clock, ask, findRelay } = this.#parts;
    const direct = ask(server, undefined, signal);
    if (await withTimeout(clock, RESPONSE_MS, direct)) return 'works';
    const via = signal.aborted ? undefined : await findRelay(server);
    if (via === undefined || !(await withTimeout(clock, RESPONSE_MS, ask(server, via, signal))))
      return 'unknown';
    // A server that was only busy has had time to answer the older, direct request too.
    const hasResponded = await withTimeout(clock, RESPONSE_MS, direct);
    if (hasResponded === undefined) return 'hangs';
    return hasResponded ? 'works' : 'closes';
  }
}
