/**
 * Removes expired messages, verifies quarantined messages whose key has arrived, and re-dates
 * messages written with a wrong clock.
 */
import { fromPromise } from 'xstate';
import { pause } from '../../machines/kernel/clock.ts';
import { PRUNE_BATCH_MAX, PRUNE_INTERVAL_MS } from '../../machines/gossip/session-limits.ts';
import { childSpec } from '../../supervisor/index.ts';
import { EXPIRY_ID } from './paths.ts';
import type { GossipPorts } from './ports/services.ts';
import { backfill } from './intake.ts';
import { signedAgain } from './signed-again.ts';

type Ports = Pick<GossipPorts, 'clock' | 'store' | 'signer' | 'verifier' | 'counters' | 'renew'>;

/** Messages that are signed again in one transaction. */
const REDATED_MAX = 100;

/** Sweeps once a minute, and whenever the time is confirmed, until stopped. */
export const createExpiryLogic = (ports: Ports) =>
  fromPromise<void>(async ({ signal }) => {
    const { clock } = ports;
    let corrections = 0;
    // Avoid `AbortSignal.any`: Node retains such signals, which would leak killed peers in
    // simulations.
    let woken = new AbortController();
    const wake = (): void => woken.abort();
    const stopListening = clock.onCorrected(wake);
    signal.addEventListener('abort', wake);
    try {
      while (!signal.aborted) {
        woken = new AbortController();
        if (clock.provenNow() !== null && clock.corrections > corrections) {
          await redate(ports, clock.now());
          ({ corrections } = clock);
        }
        if (!(await sweep(ports, signal))) await pause(clock, PRUNE_INTERVAL_MS, woken.signal);
      }
    } finally {
      stopListening();
    }
  });

/** Processes one batch in one transaction. Returns true if more work is ready. */
async function sweep(ports: Ports, signal: AbortSignal): Promise<boolean> {
  const nowMs = ports.clock.provenNow();
  if (nowMs !== null && ports.renew) await ports.renew(nowMs);
  // Prune only by a confirmed time, so that a clock jump never deletes messages.
  const pruned = nowMs === null ? 0 : await ports.store.prune(nowMs, PRUNE_BATCH_MAX);
  ports.counters.count('pruned', pruned);
  // Finish pruning first, or backfill would keep rereading expired messages.
  return pruned >= PRUNE_BATCH_MAX || backfill(ports, signal);
}

/**
 * Re-signs the messages that this peer wrote while its clock was wrong. Other peers rejected them
 * as expired or future-dated. Their IDs change, because an ID covers the timestamp.
 */
async function redate({ store, signer }: Ports, nowMs: number): Promise<void> {
  const ids = new Map<string, string>();
  for (;;) {
    const found = await store.misdated(signer.peerId, nowMs, REDATED_MAX);
    if (found.length === 0) return;
    const redated = found.map(({ header, ...rest }) => {
      const { reply_to: replyTo, message_id: id } = header;
      const reply = replyTo === undefined ? {} : { reply_to: ids.get(replyTo) ?? replyTo };
      const envelope = signedAgain(signer, { ...rest, header: { ...header, ...reply } }, nowMs);
      ids.set(id, envelope.header.message_id);
      return { id, envelope };
    });
    await store.replace(redated, nowMs);
  }
}

export const expiryChildSpec = (logic: ReturnType<typeof createExpiryLogic>) =>
  childSpec({
    id: EXPIRY_ID,
    restart: 'permanent',
    logic,
    backoff: { minMs: 1_000, maxMs: 60_000, factor: 2, jitter: 0.2, resetAfterMs: 120_000 },
  });
