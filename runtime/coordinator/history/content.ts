/** Helpers shared by all history stores. */
import { hash } from 'node:crypto';
import {
  CONTENT_BYTES_MAX,
  DAMAGED,
  type ContentKind,
  type HistoryEvent,
} from '../../../actors/coordinator/ports/history.ts';
import { historyError } from '../../../machines/coordinator/errors.ts';
import { decodeLatest, type LatestRecord } from '../../../machines/coordinator/transition.ts';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';

/**
 * Returns the digest that content is stored under. Throws MESH_ERR_HISTORY_TOO_LARGE above the size
 * limit.
 */
export function digestOf(kind: string, bytes: Uint8Array): Digest {
  if (bytes.length > CONTENT_BYTES_MAX)
    throw historyError(
      'MESH_ERR_HISTORY_TOO_LARGE',
      `Cannot write ${bytes.length} bytes to ${kind}: the limit is ${CONTENT_BYTES_MAX}.`,
    );
  return hash('sha256', bytes) as Digest;
}

/** Verifies stored content against its digest. Throws MESH_ERR_HISTORY_CORRUPT or _MISSING. */
export function checkedContent(
  kind: ContentKind,
  digest: Digest,
  bytes: Uint8Array | undefined,
): Uint8Array {
  if (bytes === undefined)
    throw historyError(
      'MESH_ERR_HISTORY_MISSING',
      `${kind}/${digest} is missing from the history.`,
    );
  if (hash('sha256', bytes) === digest) return bytes;
  throw historyError(
    'MESH_ERR_HISTORY_CORRUPT',
    `The content of ${kind}/${digest} does not match its SHA-256.`,
  );
}

/**
 * Compares the stored latest record with what a compare-and-swap expects. Throws
 * MESH_ERR_HISTORY_CORRUPT for a malformed record, unless `expected` is `DAMAGED`.
 */
export function compareLatest(
  expected: Digest | typeof DAMAGED | null,
  bytes: Uint8Array | undefined,
): { readonly isExpected: boolean; readonly found: LatestRecord | null } {
  try {
    const found = bytes === undefined ? null : decodeLatest(bytes);
    return { isExpected: (found?.transition ?? null) === expected, found };
  } catch (error) {
    if (expected !== DAMAGED) throw error;
    return { isExpected: true, found: null };
  }
}

/** Wraps a system error as MESH_ERR_HISTORY_UNAVAILABLE. History errors pass through unchanged. */
export function unavailable(attempted: string, cause: unknown): CodedError {
  if (cause instanceof CodedError && cause.code.startsWith('MESH_ERR_HISTORY_')) return cause;
  return historyError('MESH_ERR_HISTORY_UNAVAILABLE', `${attempted} failed.`, { cause });
}

/** The change listeners of one store. */
export class Watchers {
  readonly #listeners = new Set<(event: HistoryEvent) => void>();

  get size(): number {
    return this.#listeners.size;
  }

  add(listener: (event: HistoryEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  changed(): void {
    for (const listener of this.#listeners) listener({ type: 'changed' });
  }

  /** Notifies all listeners of a failure and removes them. */
  fail(message: string): void {
    const ended = [...this.#listeners];
    this.#listeners.clear();
    for (const listener of ended) listener({ type: 'failed', message });
  }

  clear(): void {
    this.#listeners.clear();
  }
}
