import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';

const MODULE = new URL('../../../runtime/system/idle-memory.ts', import.meta.url).href;

/** Without V8's own reducer nothing else collects, so the program ends only if ours does. */
const programWith = (upkeep) => `
  import { getHeapStatistics } from 'node:v8';
  import { runInNewContext } from 'node:vm';
  import { releaseMemoryWhenIdle } from '${MODULE}';
  const size = () => getHeapStatistics().total_physical_size;
  releaseMemoryWhenIdle(() => ${upkeep});
  globalThis.burst = Array.from({ length: 2_000_000 }, (_, at) => ({ at }));
  const grown = size();
  globalThis.burst = undefined;
  const timer = setInterval(() => {
    for (const until = performance.now() + ${upkeep} * 150; performance.now() < until; );
    if (size() > grown / 3) return;
    console.log(runInNewContext('typeof gc'));
    clearInterval(timer);
  }, 200);
`;

describe('releaseMemoryWhenIdle', () => {
  it.for([0, 0.4])(
    'shrinks the heap after a burst at a background load of %f, resets its flags, and lets Node exit',
    { tags: ['slow'] },
    async (upkeep, { signal }) => {
      const args = ['--no-memory-reducer', '--input-type=module', '-e', programWith(upkeep)];
      const { stdout } = await promisify(execFile)(process.execPath, args, { signal });
      expect(stdout).toBe('undefined\n');
    },
  );
});
