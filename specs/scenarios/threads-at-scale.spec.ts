/** Many children in threads at once: all come up, within bounds, and nothing of them is left. */
import { describe, expect, it } from 'vitest';
import { startTree } from '../../runtime/library/start-tree.ts';
import { dynamicPath, threadLogic, type SupervisorReport } from '../../supervisor/index.ts';
import { repetitions } from '../support/repetitions.ts';
import { until } from '../support/until.ts';

const CHILDREN = repetitions(40, 100);
/** Measured: 12 MiB for an empty thread of Node, 22 with this package in TypeScript. */
const MIB_PER_CHILD_MAX = 40;

const module = new URL('../support/threads/probe.machine.ts', import.meta.url);
const rssMib = (): number => process.memoryUsage.rss() / 2 ** 20;
const portsOf = (): number =>
  process.getActiveResourcesInfo().filter((name) => name === 'MessagePort').length;

describe('children in threads', () => {
  it(`run ${CHILDREN} at once, all reply, and none remains after the tree stops`, async () => {
    const [memoryBefore, portsBefore] = [rssMib(), portsOf()];
    const logic = threadLogic({ module, export: 'probeMachine', heartbeatTimeoutMs: 600_000 });
    const tree = await startTree({
      id: 'r',
      type: 'supervisor',
      strategy: 'simple_one_for_one',
      intensity: CHILDREN,
      children: [{ id: 'a', placement: 'thread', logic, input: {}, startTimeoutMs: 600_000 }],
    });
    const reports: SupervisorReport[] = [];
    tree.onReport((report) => reports.push(report));
    const started = await Promise.all(
      Array.from({ length: CHILDREN }, () => tree.startChild('r', {})),
    );
    expect(started.filter(({ ok }) => ok)).toHaveLength(CHILDREN);
    const perChild = (rssMib() - memoryBefore) / CHILDREN;
    expect(perChild).toBeLessThan(MIB_PER_CHILD_MAX);

    const paths = tree.whichChildren('r').map(({ path }) => dynamicPath(path));
    for (const path of paths) tree.send(path, { type: 'count' });
    const counts = (): unknown[] =>
      paths.map(
        (path) => (tree.snapshotOf(path) as { context?: { count: number } }).context?.count,
      );
    await until(() => counts().every((count) => count === 1));

    await tree.stop();
    expect(reports.filter(({ type }) => type === 'shutdown')).toHaveLength(CHILDREN);
    expect(portsOf()).toBe(portsBefore);
    console.log(`${CHILDREN} threads: ${perChild.toFixed(1)} MiB each, none left`);
  });
});
