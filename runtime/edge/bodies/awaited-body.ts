import type { Client } from '../client.ts';
import type { EdgeContext } from '../edge-context.ts';
import type { WritableSocket, SpanSink } from '../wire/body.ts';
import { SpooledBody } from './spool.ts';

/** A body up to this size is sent in one write with its head. */
const SMALL_BODY_BYTES = 64 * 1024;

interface AwaitedBodyEvents {
  /** The spool is full, so the request must be forwarded while the rest of the body arrives. */
  full(): void;
  /** The spooled body could not be read back from disk. */
  lost(): void;
}

/**
 * Buffers a request body that did not arrive with its head, so that no instance waits for a slow
 * client.
 */
export class AwaitedBody {
  /** Whether everything sent so far is still buffered, so that the request can be retried. */
  isWhole = true;
  readonly #client: Client;
  readonly #events: AwaitedBodyEvents;
  readonly #spooled: SpooledBody;
  /** Whether the body is sent chunked, because its length is unknown. */
  #isFramed = false;
  #isForwarding = false;

  /** Starts with the bytes that are in the batch. */
  constructor({ spools, batch }: EdgeContext, client: Client, events: AwaitedBodyEvents) {
    this.#client = client;
    this.#events = events;
    this.#spooled = new SpooledBody(spools, {
      caughtUp: () => this.#sent(),
      ready: () => this.#resumeIfRoom(),
      failed: () => events.lost(),
    });
    batch.moveTo(this.#spooled.spool);
  }

  get sink(): SpanSink {
    return this.#spooled.spool;
  }

  /**
   * Called after more bytes were written to the sink. Returns true if the request should be
   * forwarded now.
   */
  read(): boolean {
    const { isFull, isBehind } = this.#spooled.spool;
    if (isFull || isBehind) this.#client.pauseReading();
    if (this.#isForwarding) this.#spooled.pump();
    return !this.#isForwarding && (this.#client.body.done || isFull);
  }

  /** Returns the first piece to send: the whole request if it is small, or else only the head. */
  firstPiece(head: string, framing: string): string | Buffer {
    const { done } = this.#client.body;
    const { spool } = this.#spooled;
    this.#isForwarding = true;
    this.#isFramed = !done && framing === 'chunked';
    if (!done || spool.size > SMALL_BODY_BYTES) return head;
    const pieces: Uint8Array[] = [Buffer.from(head, 'latin1')];
    for (let piece = spool.next(); piece; piece = spool.next()) pieces.push(piece);
    this.close();
    return Buffer.concat(pieces);
  }

  sendTo(socket: WritableSocket): void {
    this.#spooled.sendTo(socket, this.#isFramed);
  }

  instanceDrained(): void {
    this.#spooled.pump();
  }

  close(): void {
    this.#spooled.close();
  }

  #resumeIfRoom(): void {
    const { isBehind, isFull } = this.#spooled.spool;
    if (!isBehind && !isFull) this.#client.resumeReading();
    else if (isFull && !this.#isForwarding) this.#events.full();
  }

  /** Called when the instance has received everything buffered so far. */
  #sent(): void {
    if (this.#client.body.done) return this.#spooled.finish();
    if (this.#spooled.forget()) this.isWhole = false;
    return this.#resumeIfRoom();
  }
}
