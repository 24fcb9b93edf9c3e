import { describe, expect, it } from 'vitest';
import {
  isTimerNoise,
  overviewOf,
  isInternal,
} from '../../../../../runtime/library/inspector/ui/tree-rows.ts';
import { actorRow } from './actor-row.ts';

describe('overviewOf', () => {
  it('counts supervisors, machines, restarts and crashes', () => {
    const rows = [
      actorRow('mesh', { kind: 'supervisor' }),
      actorRow('mesh/edge', { machine: 'edge', restarts: 2 }),
      actorRow('mesh/agent', { machine: 'agent', status: 'crashed', restarts: 1 }),
      actorRow('mesh/effect', { kind: 'own' }),
    ];
    expect(overviewOf(rows)).toMatchObject({
      supervisors: 1,
      machines: 2,
      restarts: 3,
      crashed: 1,
    });
  });

  it('counts the crashes of ended actors, and nothing else of them', () => {
    const ended = [actorRow('mesh/a#1', { machine: 'a', status: 'crashed', restarts: 2 })];
    expect(overviewOf([], ended)).toMatchObject({ crashed: 1, machines: 0, restarts: 0 });
  });

  it('lists the busiest and the most restarted actors in descending order', () => {
    const counts = [3, 9, 1, 7, 9, 2, 8, 4];
    const rows = counts.map((count, index) =>
      actorRow(`mesh/${index}`, { machine: 'm', events: count, restarts: count > 7 ? count : 0 }),
    );
    const { busiest, restarted } = overviewOf(rows);
    expect(busiest.map(({ id, events }) => [id, events])).toEqual([
      ['1', 9],
      ['4', 9],
      ['6', 8],
      ['3', 7],
      ['7', 4],
      ['0', 3],
    ]);
    expect(restarted.map(({ id }) => id)).toEqual(['1', '4', '6']);
  });
});

describe('isInternal', () => {
  it.each([
    'mesh',
    'mesh/agents',
    'mesh/agents/node-1',
    'mesh/agents/node-1/hello.1',
    'mesh/agents/node-1/@instances',
    'mesh/agents/node-1/@instances/hello-9f3c21aa',
    'mesh/rollouts/hello@4',
    'mesh/my-worker/child',
    'crossing/edge',
  ])('is false for %s', (path) => {
    expect(isInternal(path)).toBe(false);
  });

  it.each([
    'mesh/worker-pool',
    'mesh/edge/targets/hello-9f3c21aa',
    'mesh/agents/node-1/@agent',
    'mesh/agents/node-1/@certificates/hello-9f3c21aa',
    'mesh/agents/node-1/@instances/hello-9f3c21aa/watchHealth',
    'mesh/agents/node-1/hello/launching.promoting',
    'mesh/gossip/sync',
  ])('is true for %s', (path) => {
    expect(isInternal(path)).toBe(true);
  });
});

describe('isTimerNoise', () => {
  const actorOf = (path) => ({ machine: path === 'mesh/backups' ? 'periodic' : 'other' });
  it.each([
    ['timer', 'timer.set xstate.after.5.lamp', 'mesh/lamp', true],
    ['timer', 'backoff', 'mesh/lamp', false],
    ['event', 'xstate.after.5.lamp', 'mesh/lamp', false],
    ['event', 'xstate.after.delay.periodic', 'mesh/backups', true],
    ['stop', 'stopped', 'mesh/backups/0.periodic.running', true],
    ['event', 'xstate.error.actor.0.periodic.running', 'mesh/backups', false],
    ['crash', 'crash', 'mesh/backups', false],
    ['start', 'started', 'mesh/backups', false],
  ])('%s %s at %s: %s', (kind, text, path, isNoise) =>
    expect(isTimerNoise({ kind, text, path }, actorOf)).toBe(isNoise),
  );
});
