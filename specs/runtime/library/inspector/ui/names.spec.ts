import { describe, expect, it } from 'vitest';
import {
  afterEvent,
  ago,
  clock,
  counted,
  day,
  due,
  duration,
  eventName,
  lineText,
  nameOf,
  shortDigest,
  shortPath,
  shortState,
} from '../../../../../runtime/library/inspector/ui/names.ts';
import type { LogKind } from '../../../../../runtime/library/inspector/ui/wire.types.ts';
import { actorRow } from './actor-row.ts';

describe('eventName', () => {
  it.each([
    ['health.passed', 'health.passed'],
    ['xstate.after.5000.door.open', 'after 5 s'],
    ['xstate.after.STABLE_AFTER_MS.agent-app.ready', 'after STABLE_AFTER_MS'],
    ['xstate.done.actor.unpack', 'done(unpack)'],
    ['xstate.done.actor.0.instance.running', 'done(running)'],
    ['xstate.error.actor.startProcess', 'error(startProcess)'],
    ['xstate.init', 'start'],
    ['xstate.promise.resolve', 'promise.resolve'],
    ['timer.fired xstate.after.60000.kettle.heating', 'after 1 min fired'],
  ])('formats %s as %s', (type, name) => {
    expect(eventName(type)).toBe(name);
  });
});

describe('lineText', () => {
  const line = (kind: LogKind, text: string) =>
    lineText({ seq: 1, atMs: 0, path: 'a', kind, text });

  it.each([
    ['crash', 'crash: {"type":"error","cause":{"message":"no \\"db\\""}}', 'crash: no "db"'],
    ['crash', 'crash: {"type":"error","cause":{"mess', 'crash: {"type":"error","cause":{"mess'],
    ['event', 'xstate.done.actor.unpack', 'done(unpack)'],
  ] as const)('formats the %s line %s as %s', (kind, text, expected) => {
    expect(line(kind, text)).toBe(expected);
  });
});

describe('duration', () => {
  it.each([
    [0, '0 ms'],
    [999, '999 ms'],
    [1_000, '1 s'],
    [119_000, '1 min'],
    [7_200_000, '2 h'],
    [90_000_000, '1 d'],
  ])('formats %i ms as %s', (ms, text) => {
    expect(duration(ms)).toBe(text);
  });
});

describe('names', () => {
  it("prefers an actor's label to its id", () => {
    expect(nameOf(actorRow('mesh/a/0.a.running', { label: 'watchProcess' }))).toBe('watchProcess');
    expect(nameOf(actorRow('mesh/a'))).toBe('a');
  });

  it('shortens paths, digests and states', () => {
    expect(shortPath('mesh/edge')).toBe('mesh/edge');
    expect(shortPath('mesh/agents/node-1/hello')).toBe('…/node-1/hello');
    expect(shortPath('mesh/agents/node-1/hello/0.agent-app.launching.promoting')).toBe(
      'hello/launching.promoting',
    );
    expect(shortDigest(`sha256:${'ab'.repeat(32)}`)).toBe('abababababab');
    expect(shortState('running.up.healthy, route.green')).toBe('healthy, green');
  });

  it('formats times in the local time zone', () => {
    const atMs = new Date(2026, 10, 21, 7, 4, 5, 6).getTime();
    expect(clock(atMs)).toBe('07:04:05.006');
    expect(day(atMs)).toBe('2026-11-21 07:04');
  });

  it("formats a timer's due time", () => {
    const atMs = new Date(2026, 10, 21, 7, 4, 5).getTime();
    expect([899_500, 1_200, 90_000_000, -1].map((ms) => due(atMs, atMs - ms))).toEqual([
      'in 14 min 59 s, at 07:04:05',
      'in 1 s, at 07:04:05',
      'in 1 d 1 h, at 2026-11-21 07:04',
      'due since 07:04:05',
    ]);
  });

  it('formats elapsed time', () => {
    expect([1_500, 10_000, 99_000].map((ms) => ago(ms, 10_500))).toEqual([
      '9 s ago',
      'just now',
      'just now',
    ]);
  });

  it('pluralizes counts', () => {
    expect([0, 1, 2].map((count) => counted(count, 'row'))).toEqual(['0 rows', '1 row', '2 rows']);
  });
});

describe('afterEvent', () => {
  it('names no event for the state in which an actor was found', () => {
    expect(afterEvent('(first seen)')).toBe('when first seen');
  });

  it('says "after" once, and gives the exact delay', () => {
    expect(['open', 'after 1500 ms', 'xstate.after.1500.door.open'].map(afterEvent)).toEqual([
      'after open',
      'after 1500 ms',
      'after 1500 ms',
    ]);
  });
});
