import { renameSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { homeIdOf } from '../../runtime/system/home.ts';
import { isSettled, pidsOf, startMeshProcess } from '../support/mesh/process.ts';
import { processesOf } from '../support/mesh/processes-of.ts';
import { meshWorld } from '../support/mesh/world.ts';
import { until } from '../support/until.ts';

describe('a runtime that is killed', () => {
  it('adopts the running instances at its next start, and loses none', async () => {
    await using world = await meshWorld();
    const digest = await world.spore({ version: '1.0.0' });
    const homeId = await (async () => {
      await using first = await startMeshProcess(world.home);
      await first.control.run({ app: 'hello', digest, min: 3, max: 3 });
      await until(() => isSettled(first.control, digest), 'three instances serve');
      const before = await pidsOf(first.control);
      await first.kill();
      const id = homeIdOf(world.home);
      expect(
        processesOf(id)
          .map(({ pid }) => pid)
          .toSorted(),
      ).toEqual(before);

      // What runs needs neither its spore nor the threads that read it.
      const spore = join(world.home, 'repo', `${digest}.spore`);
      renameSync(spore, `${spore}.away`);
      await using second = await startMeshProcess(world.home);
      await until(() => isSettled(second.control, digest), 'they are adopted');
      expect(await pidsOf(second.control)).toEqual(before);
      expect((await fetch(`${second.edgeUrl}/hello/hello`)).status).toBe(200);

      renameSync(`${spore}.away`, spore);

      // An adopted process is not a child, and its end is seen all the same.
      const [victim] = await second.control.ps();
      process.kill(victim?.pid ?? 0, 'SIGKILL');
      await until(async () => {
        const rows = await second.control.ps();
        return (
          rows.every(({ pid }) => pid !== victim?.pid) && (await isSettled(second.control, digest))
        );
      }, 'the dead one is replaced');
      return id;
    })();
    expect(processesOf(homeId)).toEqual([]);
  });
});
