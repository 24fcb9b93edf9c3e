/**
 * Detects links that accept connections but carry no requests, as an MTU that is too small or a
 * faulty port forwarder causes. A busy server looks the same from one side, so a link counts as
 * stalled only if the server answers through a relay while a direct request stays unanswered.
 */
import type { Socket } from 'node:net';
import { addAbortSignal } from 'node:stream';
import { text } from 'node:stream/consumers';
import { withTimeout, type Clock } from '../../../machines/kernel/clock.ts';

const ANSWER_MS = 3_000;

/** Makes a message fill at least one Ethernet packet, because a link may lose only large packets. */
export const PADDING = '.'.repeat(1_500);

/** Resolves to whether a server responds at all. An older release responds with an error. */
export function isAnswering(socket: Socket, signal: AbortSignal): Promise<boolean> {
  addAbortSignal(signal, socket);
  socket.write(`GET /padding?${PADDING} HTTP/1.1\r\nHost: mesh\r\nConnection: close\r\n\r\n`);
  return text(socket).then(Boolean, () => false);
}

interface StalledLinksParts {
  readonly clock: Clock;
  /** Sends a request over a new connection, directly unless `via` is given. Never rejects. */
  readonly ask: (machine: string, via: string | undefined, signal: AbortSignal) => Promise<boolean>;
  readonly findRelay: (machine: string) => Promise<string | undefined>;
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
  suspect(machine: string): void {
    if (!this.#suspects.has(machine)) this.#suspects.set(machine, { failures: 0 });
  }

  isSuspect(machine: string): boolean {
    return this.#suspects.has(machine);
  }

  isStalled(machine: string): boolean {
    return (this.#suspects.get(machine)?.failures ?? 0) >= STALLED_FAILURES;
  }

  forget(machine: string): void {
    this.#suspects.get(machine)?.test?.abort();
    this.#suspects.delete(machine);
  }

  /** Tests a suspect link, unless a test is in progress. Call it until the link is not suspect. */
  async test(machine: string): Promise<void> {
    const suspect = this.#suspects.get(machine);
    if (suspect === undefined || suspect.test !== undefined) return;
    const test = (suspect.test = new AbortController());
    const found = await this.#compare(machine, test.signal);
    if (test.signal.aborted) return;
    test.abort();
    suspect.test = undefined;
    if (found === 'hangs') suspect.failures += STALLED_FAILURES;
    else if (found === 'closes') suspect.failures += 1;
    else if (found === 'works' || !this.isStalled(machine)) this.forget(machine);
  }

  async #compare(machine: string, signal: AbortSignal) {
    const { clock, ask, findRelay } = this.#parts;
    const direct = ask(machine, undefined, signal);
    if (await withTimeout(clock, ANSWER_MS, direct)) return 'works';
    const via = signal.aborted ? undefined : await findRelay(machine);
    if (via === undefined || !(await withTimeout(clock, ANSWER_MS, ask(machine, via, signal))))
      return 'unknown';
    // A server that was only busy has had time to answer the older, direct request too.
    const isAnswered = await withTimeout(clock, ANSWER_MS, direct);
    if (isAnswered === undefined) return 'hangs';
    return isAnswered ? 'works' : 'closes';
  }
}
