import { describe, expect, it } from 'vitest';
import { serveUntilSignal } from '../../../../../runtime/cli/serve-until-signal.ts';
import { formatMessage } from '../../../../../runtime/cli/commands/gossip/message-lines.ts';
import type { MessageView } from '../../../../../runtime/gossip/message-view.ts';

const row: MessageView = {
  row: 1,
  id: '0'.repeat(64),
  kind: 'public',
  author: 'ab'.repeat(32),
  authorName: 'bob',
  recipient: null,
  recipientName: null,
  group: null,
  text: 'hello',
  bytes: 5,
  createdAt: '2026-11-21T10:11:12.000Z',
  expiresAt: '2026-11-28T10:11:12.000Z',
  storedAt: '2026-11-21T10:11:13.000Z',
  isVerified: true,
  isOwn: false,
  isUnread: false,
  isLate: false,
  isKept: false,
  invitation: null,
  replyToText: null,
  replyTo: null,
  deliveries: [],
};

describe('formatMessage', () => {
  it('prints the time, author and text, and indents continuation lines', () => {
    expect(formatMessage({ ...row, text: 'one\ntwo\n' })).toBe(
      `2026-11-21 10:11:12  ${row.id.slice(0, 8)}  bob  one\n    two`,
    );
  });

  it('marks unverified, direct, group, own, unread and unreadable messages', () => {
    expect(formatMessage({ ...row, isVerified: false, authorName: null })).toContain(
      'abababab?  hello',
    );
    expect(formatMessage({ ...row, kind: 'direct' })).toContain('bob (direct)  hello');
    const own = { ...row, kind: 'direct', isOwn: true, recipient: 'c'.repeat(64) } as const;
    expect(formatMessage({ ...own, recipientName: 'carol' })).toContain('me (to carol)  hello');
    expect(formatMessage({ ...row, kind: 'group', group: 'ops' })).toContain(
      'bob (group ops)  hello',
    );
    expect(formatMessage({ ...row, isUnread: true })).toContain(
      `*${row.id.slice(0, 8)}  bob  hello`,
    );
    expect(formatMessage({ ...row, text: null })).toContain('(5 bytes, not readable here)');
  });
});

describe('formatMessage of a reply', () => {
  it('quotes the original message, and marks a late arrival', () => {
    const late = { isLate: true, createdAt: row.createdAt, storedAt: '2026-11-21T12:11:12.000Z' };
    const reply = {
      ...row,
      ...late,
      replyTo: 'cd'.repeat(32),
      replyToText: 'is it open?\nor not?',
    };
    expect(formatMessage(reply)).toContain(
      'bob (re cdcdcdcd: is it open?, arrived 2h late)  hello',
    );
  });
});

describe('serveUntilSignal', () => {
  it('cleans up and rejects if the service exits by itself', async () => {
    let stops = 0;
    const service = {
      ended: Promise.resolve({ type: 'error' }),
      stop: () => {
        stops++;
        return Promise.resolve();
      },
    };
    await expect(serveUntilSignal(() => Promise.resolve(service))).rejects.toMatchObject({
      code: 'MESH_ERR_CLI_SERVICE_ENDED',
    });
    expect(stops).toBe(1);
  });
});
