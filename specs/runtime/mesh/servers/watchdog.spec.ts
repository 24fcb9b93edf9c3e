/** @module-tag slow */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { expect, it } from 'vitest';
import { feedWatchdog } from '../../../../runtime/mesh/servers/watchdog.ts';
import { scratch } from '../../../support/scratch.ts';

it('the watchdog kills the most recently registered processes if it is not fed in time', async () => {
  using folder = scratch();
  const [first, last] = [1, 2].map(() => spawn('sleep', ['infinity'], { detached: true }));
  feedWatchdog(folder.file('pipe'), [first.pid], 3_600_000);
  feedWatchdog(folder.file('pipe'), [last.pid], 0);
  expect(await once(last, 'exit')).toEqual([null, 'SIGKILL']);
  first.kill('SIGTERM');
  expect(await once(first, 'exit')).toEqual([null, 'SIGTERM']);
});
