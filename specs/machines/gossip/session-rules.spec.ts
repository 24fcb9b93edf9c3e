import { describe, expect, it } from 'vitest';
import { attemptOutcomeOf } from '../../../machines/gossip/outbox.machine.ts';
import {
  isDeliveryFor,
  canRespondAgain,
  isPageImplausible,
  relayBackoffMs,
  restOfInterval,
  sinceOf,
} from '../../../machines/gossip/session-rules.ts';
import {
  CLOCK_SKEW_MS,
  LOOK_BACK_MAX_MS,
  LOOK_BACK_MIN_MS,
  OUTBOX_BACKOFF_MAX_MS,
  QUERY_INTERVAL_MS,
} from '../../../machines/gossip/session-limits.ts';

const NOW = Date.UTC(2026, 0, 30);
const HOUR = 3_600_000;

describe('sinceOf', () => {
  it.each([
    ['looks back a full message lifetime if no sync ever completed', null, NOW - LOOK_BACK_MAX_MS],
    ['looks back a day if the last sync was an hour ago', NOW - HOUR, NOW - LOOK_BACK_MIN_MS],
    [
      'looks back to a sync two days ago, plus the clock skew',
      NOW - 48 * HOUR,
      NOW - 48 * HOUR - CLOCK_SKEW_MS,
    ],
    [
      'looks back a full message lifetime if the last sync was a month ago',
      NOW - 720 * HOUR,
      NOW - LOOK_BACK_MAX_MS,
    ],
    [
      'looks back a day if the last sync is dated in the future',
      NOW + 24 * HOUR,
      NOW - LOOK_BACK_MIN_MS,
    ],
  ])('%s', (_, completedAtMs, expected) => {
    expect(sinceOf(NOW, completedAtMs)).toBe(expected);
  });

  it('is never before the epoch', () => {
    expect(sinceOf(5, null)).toBe(0);
  });
});

describe('restOfInterval', () => {
  it.each([
    ['is zero before the first query', null, 0],
    ['is the remainder of the interval after a query', NOW - 1000, QUERY_INTERVAL_MS - 1000],
    ['is zero after the clock jumped forward', NOW - HOUR, 0],
    ['is at most one interval after the clock jumped back', NOW + HOUR, QUERY_INTERVAL_MS],
  ])('%s', (_, queriedAtMs, expected) => {
    expect(restOfInterval(NOW, queriedAtMs)).toBe(expected);
  });
});

describe('relayBackoffMs', () => {
  it('doubles from 1 second up to 15 seconds', () => {
    expect([1, 2, 3, 7, 1000].map(relayBackoffMs)).toEqual([1000, 2000, 4000, 15_000, 15_000]);
  });
});

describe('canRespondAgain', () => {
  it('allows exactly 16,384 responses in a session', () => {
    expect([16_383, 16_384].map(canRespondAgain)).toEqual([true, false]);
  });
});

describe('isPageImplausible', () => {
  it.each([
    [{}, false],
    [{ cursor: null }, true],
    [{ cursor: '1' }, true],
    [{ cursor: null, reconcile: '61' }, false],
  ])('for a non-final page with %j returns %s', (fields, isAbsurd) => {
    const page = { answers: '1', cursor: '2', end: false, message_ids: ['a'], ...fields };
    expect(isPageImplausible(page)).toBe(isAbsurd);
  });
});

describe('isDeliveryFor', () => {
  it('refuses a delivery from another session', () => {
    const delivery = { session_id: 'a', cursor: 'request-1' };
    expect(['a', 'b'].map((session) => isDeliveryFor(delivery, { session, requests: 1 }))).toEqual([
      true,
      false,
    ]);
  });
});

describe('attemptOutcomeOf', () => {
  const state = { attempts: 0, nowMs: NOW };
  const refused = { type: 'refused', code: 'MESH_ERR_ENVELOPE_TOO_LARGE', message: 'No.' } as const;

  it.each([
    ...['MALFORMED', 'TOO_LARGE', 'ID', 'BODY', 'KEY', 'SIGNATURE'].map(
      (fault) => `MESH_ERR_ENVELOPE_${fault}`,
    ),
    'MESH_ERR_RELAY_SENDER',
    'MESH_ERR_RELAY_RECIPIENT',
  ])('abandons a message after the permanent error %s', (code) => {
    expect(attemptOutcomeOf({ ...refused, code }, state)).toEqual({
      type: 'dead',
      code,
      reason: 'No.',
    });
  });

  it.each([
    'MESH_ERR_ENVELOPE_FUTURE',
    'MESH_ERR_ENVELOPE_FOREIGN_MESH',
    'MESH_ERR_RELAY_PROOF',
    'MESH_ERR_RELAY_TOO_LARGE',
    'MESH_ERR_RELAY_INBOX_FULL',
  ])('retries after the recoverable error %s', (code) => {
    const verdict = { type: 'retry', code, reason: 'No.', dueAtMs: NOW + 2000 };
    expect(attemptOutcomeOf({ ...refused, code }, state)).toEqual(verdict);
  });

  it('treats a message that the relay reports as a duplicate as sent', () => {
    expect(attemptOutcomeOf({ type: 'duplicate' }, state)).toEqual({ type: 'sent' });
  });

  it('resends an accepted message until its receipt arrives', () => {
    const verdict = attemptOutcomeOf(
      { type: 'accepted' },
      { attempts: 1, nowMs: NOW, wantsReceipt: true },
    );
    expect(verdict).toEqual({ type: 'sent', dueAtMs: NOW + 120_000 });
  });

  it('doubles the delay after each failure, up to 15 minutes', () => {
    const waits = [0, 1, 2, 40].map((attempts) => {
      const verdict = attemptOutcomeOf(
        { type: 'unreachable', code: 'MESH_ERR_RELAY_UNAVAILABLE', message: 'It is away.' },
        { attempts, nowMs: 0 },
      );
      return verdict.type === 'retry' ? verdict.dueAtMs : -1;
    });
    expect(waits).toEqual([2000, 4000, 8000, OUTBOX_BACKOFF_MAX_MS]);
  });
});
