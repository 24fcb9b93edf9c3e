import { describe, expect, it } from 'vitest';
import {
  messageOf,
  oneLine,
  formatDuration,
  testMessage,
} from '../../../../runtime/mesh/alerts/message.ts';
import type { Incident, Alert } from '../../../../runtime/mesh/alerts/incidents.ts';

const MINUTE_MS = 60_000;
const beganMs = Date.UTC(2026, 0, 2, 14, 3);

const alertOf = (what: Alert['what'], over: Partial<Incident> = {}): Alert => ({
  what,
  incident: {
    id: 'crash shop@1',
    key: 'crash shop',
    kind: 'crash',
    app: 'shop',
    text: 'shop fails: its process exited with code 1',
    command: 'mesh logs shop',
    isShared: true,
    sinceMs: beganMs,
    goneMs: null,
    endedMs: what === 'begun' ? null : beganMs + 14 * MINUTE_MS,
    end: what === 'begun' ? null : 'shop serves again',
    told: {},
    ...over,
  },
});

describe('messageOf', () => {
  it.each([
    ['begun', 5_000, 'shop fails: its process exited with code 1. See: mesh logs shop'],
    [
      'begun',
      60 * MINUTE_MS,
      'shop fails: its process exited with code 1. Since 2026-01-02 14:03 UTC. See: mesh logs shop',
    ],
    ['ended', 15 * MINUTE_MS, 'shop serves again, after 14 minutes.'],
    [
      'both',
      60 * MINUTE_MS,
      'shop fails: its process exited with code 1. This began at 2026-01-02 14:03 UTC and lasted 14 minutes. shop serves again.',
    ],
  ] as const)(
    'formats an alert of the type "%s" that is sent %i ms after the incident began',
    (what, laterMs, line) => {
      expect(messageOf([alertOf(what)], 'web-1', beganMs + laterMs).lines).toEqual([line]);
    },
  );

  it('does not announce a recovery in the message that reports the same problem again', () => {
    const again = alertOf('begun', { id: 'crash shop@2', sinceMs: beganMs + 15 * MINUTE_MS });
    const { lines, items } = messageOf(
      [alertOf('ended'), again],
      'web-1',
      beganMs + 16 * MINUTE_MS,
    );
    expect(lines).toEqual([
      'shop fails: its process exited with code 1. See: mesh logs shop',
      'An earlier incident (shop fails) ended at 2026-01-02 14:17 UTC, after 14 minutes.',
    ]);
    expect(items.at(-1)).toMatchObject({ id: 'crash shop@1', state: 'ended' });
  });

  it('begins with the worst open incident, and counts the rest in its title', () => {
    const disk = { key: 'disk /', kind: 'disk', app: null } as const;
    const server = {
      text: 'beta is gone: no reply',
      key: 'machine beta',
      kind: 'machine',
    } as const;
    const begun = [disk, {}, server].map((over) => alertOf('begun', over));
    const alerts = [alertOf('ended'), ...begun];
    expect(messageOf(alerts, 'web-1', beganMs)).toMatchObject({
      title: 'beta is gone, and 3 more',
      isGood: false,
      items: [
        { kind: 'machine' },
        { kind: 'crash' },
        { kind: 'disk' },
        { state: 'ended', command: null },
      ],
    });
    expect(messageOf(alerts.slice(0, 1), 'web-1', beganMs)).toMatchObject({
      title: 'shop serves again',
      isGood: true,
    });
  });
});

describe('testMessage', () => {
  it('describes the channel, and lists the open incidents', () => {
    const about =
      'This channel will receive an alert when something fails on web-1, and when it recovers.';
    expect(testMessage([], 'web-1', beganMs).lines).toEqual([
      `${about} There are no open incidents.`,
    ]);
    expect(testMessage([alertOf('begun')], 'web-1', beganMs).lines).toEqual([
      `${about} Open incidents:`,
      'shop fails: its process exited with code 1. See: mesh logs shop',
    ]);
  });
});

describe('oneLine', () => {
  it('escapes control characters, joins lines and truncates long text', () => {
    expect(oneLine(' a\n b\u001B[31m\u202E ')).toBe(String.raw`a b\u001b[31m\u202e`);
    expect(oneLine('x'.repeat(20), 10)).toBe(`${'x'.repeat(9)}…`);
  });
});

describe('formatDuration', () => {
  it.each([
    [100, '1 second'],
    [90_000, '90 seconds'],
    [14 * MINUTE_MS, '14 minutes'],
    [47 * 60 * MINUTE_MS, '47 hours'],
    [5 * 24 * 60 * MINUTE_MS, '5 days'],
  ])('formats %i ms as %s', (ms, text) => {
    expect(formatDuration(ms)).toBe(text);
  });
});
