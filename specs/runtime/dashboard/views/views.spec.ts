import { afterEach, describe, expect, it, vi } from 'vitest';
import { FollowedViews } from '../../../../runtime/dashboard/views/views.ts';
import { sampleMesh } from '../../../support/inspector/sample-mesh.ts';

afterEach(() => void vi.useRealTimers());

/** Follows the list of so many apps, whose disk is another at each look. */
async function followed(count: number, more = {}) {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  const mesh = sampleMesh();
  const [hello] = await mesh.apps();
  const apps = Array.from({ length: count }, (_, at) => ({
    ...hello,
    app: `app-${at}`,
    state: 'running',
    instances: [],
  }));
  let totalBytes = 0;
  const sent = [];
  const source = { ...mesh, apps: async () => apps, disk: () => ({ totalBytes }), ...more };
  const views = new FollowedViews(source, (_, body) => void sent.push(body));
  views.follow(['workloads']);
  await new Promise(setImmediate);
  const poll = async (times: number): Promise<void> => {
    for (let left = times; left > 0; left--) {
      totalBytes++;
      vi.advanceTimersToNextTimer();
      await new Promise(setImmediate);
    }
  };
  return { apps, told: sent, look: poll, views };
}

describe('FollowedViews', () => {
  it.each([
    [49, 13],
    [100, 5],
    [300, 3],
  ])('sends the metrics of %i apps %i times in twelve polls', async (count, times) => {
    const { told: sent, look: poll } = await followed(count);
    await poll(12);
    expect(sent).toHaveLength(times);
  });

  it('reports at the next poll that one of many apps is failing', async () => {
    const { apps, told: sent, look: poll } = await followed(300);
    apps[0] = { ...apps[0], state: 'crash_looping' };
    await poll(1);
    expect(sent.at(-1).apps.slice(0, 2)).toMatchObject([
      { state: 'crash_looping', diskBytes: 1 },
      { diskBytes: 0 },
    ]);
  });

  it('reads only the changed apps of a long list, plus three others in rotation', async () => {
    const names = Array.from({ length: 100 }, (_, at) => `app-${at}`);
    const changed = new Set();
    const read = [];
    const close = vi.fn();
    const {
      apps,
      told: sent,
      look: poll,
      views,
    } = await followed(100, {
      watchApps: () => ({ take: async () => ({ apps: names, changed }), close }),
      status: async (app) => (read.push(app), { ...apps.find((one) => one.app === app) }),
    });
    await poll(34);
    expect([read.length, new Set(read).size]).toEqual([3 * 34, 100]);
    apps[77] = { ...apps[77], state: 'crash_looping' };
    changed.add('app-77');
    names.pop();
    await poll(1);
    expect(sent.at(-1).apps.filter(({ state }) => state === 'crash_looping')).toMatchObject([
      { app: 'app-77' },
    ]);
    expect(sent.at(-1).apps).toHaveLength(99);
    views.follow([]);
    expect(close).toHaveBeenCalledOnce();
  });
});
