import { fromPromise } from 'xstate';
import { describe, expect, it } from 'vitest';
import { CodedError } from '../../machines/kernel/coded-error.ts';
import { stateText } from '../../supervisor/describe.ts';
import { supervisorError } from '../../supervisor/errors.ts';
import {
  createTree,
  type LogLine,
  type SupervisorReport,
  type SupervisorSpec,
} from '../../supervisor/index.ts';
import { CRASHES_LOGGED_MAX } from '../../supervisor/reports.ts';
import { SupervisedWorld, child, deafMachine, seededRandom } from '../support/supervised.ts';
import { VirtualClock, settle } from '../support/virtual-clock.ts';

describe('reports', () => {
  it('are plain JSON', async () => {
    await using world = await SupervisedWorld.up([child('a')], { intensity: 1 });
    await world.crash('a');
    await world.crash('a');
    expect(JSON.parse(JSON.stringify(world.reports))).toEqual(world.reports);
    expect(world.told()).toEqual([
      'crash a',
      'restart a',
      'crash a',
      'intensity root',
      'escalation root',
    ]);
  });

  it('carry a cause that can be rebuilt, and the location where it was thrown', async () => {
    await using world = await SupervisedWorld.up([child('a')]);
    await world.crash('a');
    const report = world.reports[0];
    if (report?.type !== 'crash') throw new Error('expected a crash');
    expect(report.willRestart).toBe(true);
    expect(report.stack).toContain('crashed on request');
    const cause = CodedError.fromJSON(report.reason.cause);
    expect(cause.code).toBe('MESH_ERR_SUPERVISOR_CHILD_CRASHED');
    expect(cause.cause).toMatchObject({ message: 'crashed on request' });
  });

  it('are still delivered if a listener throws, and the error is logged', async () => {
    const lines: LogLine[] = [];
    const logger = (line: LogLine) => lines.push(line);
    await using world = await SupervisedWorld.up([child('a')], {}, { logger });
    world.tree.onReport(() => {
      throw new Error('bad listener');
    });
    const seen: string[] = [];
    const stop = world.tree.onReport(({ type }) => seen.push(type));
    await world.crash('a');
    stop();
    await world.tree.stop();
    expect(seen).toEqual(['crash', 'restart']);
    expect(lines[0]).toMatchObject({ level: 'error', details: { message: 'bad listener' } });
  });
});

describe('describe', () => {
  it('shows the last error of a child, with its code, hint and details', async () => {
    const details = { path: '/x' };
    const cause = supervisorError('MESH_ERR_SUPERVISOR_ASK_INVALID', 'As told.', { details });
    const logic = fromPromise(() => Promise.reject(cause));
    const backoff = { minMs: 100, maxMs: 100, factor: 1, jitter: 0, resetAfterMs: 0 };
    await using world = await SupervisedWorld.up([child('a', { logic, backoff }), child('b')]);
    await settle();
    const [a, b] = world.tree.describe().children;
    expect(a?.lastError).toEqual({ ...cause.toJSON(), atMs: world.clock.now() });
    expect(b).not.toHaveProperty('lastError');
  });

  it('shows the current state of the whole tree', async () => {
    const sub: SupervisorSpec = { id: 'sub', type: 'supervisor', children: [child('x')] };
    await using world = await SupervisedWorld.up([sub, child('b', { logic: deafMachine })]);
    await world.crash('sub/x');
    const node = { restarts: 0, incarnation: 1, status: 'running', children: [] };
    expect(world.tree.describe()).toMatchObject({
      path: 'root',
      kind: 'supervisor',
      state: 'running',
      children: [
        {
          path: 'root/sub',
          kind: 'supervisor',
          state: 'running',
          children: [{ path: 'root/sub/x', state: 'up', restarts: 1, incarnation: 2 }],
        },
        { ...node, path: 'root/b', id: 'b', kind: 'worker', state: 'up' },
      ],
    });
  });

  it('writes nested and parallel states as text', () => {
    expect(['on', { a: { b: 'c' }, d: 'e' }, { a: {} }].map(stateText)).toEqual([
      'on',
      'a.b.c,d.e',
      'a',
    ]);
  });
});

describe('the log of a tree', () => {
  const logged = () => {
    const lines: LogLine[] = [];
    return { lines, logger: (line: LogLine) => void lines.push(line) };
  };

  it('names the crashed child, the cause and what happens next', async () => {
    const { lines, logger } = logged();
    await using world = await SupervisedWorld.up([child('a')], {}, { logger });
    await world.crash('a');
    await world.crash('a');
    expect(lines.map(({ level, message }) => `${level}: ${message}`)).toEqual([
      'warn: root/a crashed and will be restarted: Error: crashed on request. Use the stack trace to find and fix the error. ' +
        '(MESH_ERR_SUPERVISOR_CHILD_CRASHED)',
      'warn: root/a crashed and will be restarted: Error: crashed on request. Use the stack trace to find and fix the error. ' +
        '(MESH_ERR_SUPERVISOR_CHILD_CRASHED)',
      'error: root has exited: Supervisor root gave up: root/a needed more ' +
        'than 1 restart within 5000 ms. Cause: crashed on request. Fix the crash shown in the cause. ' +
        'Raise intensity only if such bursts are expected. ' +
        '(MESH_ERR_SUPERVISOR_INTENSITY_REACHED)',
    ]);
  });

  it.each([true, false])(
    'logs the first crashes of a burst and counts the rest (with a report listener: %s)',
    async (isHeard) => {
      const { lines, logger } = logged();
      const children = Array.from({ length: 100 }, (_, at) => child(`a${at}`));
      const spec = { id: 'root', type: 'supervisor', intensity: Infinity, children } as const;
      const clock = new VirtualClock();
      const tree = createTree(spec, { clock, random: seededRandom(1), logger });
      if (isHeard) tree.onReport(() => {});
      await tree.start();
      for (const { id } of children) tree.send(`root/${id}`, { type: 'crash' });
      await settle();
      expect(lines).toHaveLength(CRASHES_LOGGED_MAX);
      await clock.advance(1000);
      tree.send('root/a0', { type: 'crash' });
      await settle();
      await tree.stop();
      expect(lines.slice(CRASHES_LOGGED_MAX).map(({ message }) => message)).toEqual([
        '80 further crashes or rejections were not logged.',
        'root/a0 crashed and will be restarted: Error: crashed on request. Use the stack trace to find and fix the error. ' +
          '(MESH_ERR_SUPERVISOR_CHILD_CRASHED)',
      ]);
    },
  );
});

describe('the option onReport', () => {
  it('also receives the reports of the initial start', async () => {
    const told: string[] = [];
    const onReport = ({ type, path }: SupervisorReport) => void told.push(`${type} ${path}`);
    await using world = new SupervisedWorld([child('a')], {}, { onReport });
    await world.tree.start();
    expect(told).toEqual(['start root/a']);
  });
});

describe('a thrown value that cannot be converted to a string', () => {
  it('crashes only its actor', async () => {
    const logic = fromPromise(() => Promise.reject(JSON.parse('{"toString":1}')));
    await using world = new SupervisedWorld([
      child('a', { logic, restart: 'temporary' }),
      child('b'),
    ]);
    await world.begin();
    expect([world.told('crash'), world.children()]).toEqual([['crash a'], ['b:1']]);
  });
});
