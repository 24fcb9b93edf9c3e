/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { peerPaths } from '../../../../../runtime/gossip/peer/peer-home.ts';
import { openPeerStore } from '../../../../../runtime/gossip/store/peer-store.sqlite.ts';
import { systemClock } from '../../../../../runtime/system/clock.system.ts';
import { mesh } from '../../../../support/mesh/command.ts';
import { scratch } from '../../../../support/scratch.ts';

const YEAR_MS = 365 * 86_400_000;

describe('mesh peer add', () => {
  it("refuses a peer's id in place of its key", async () => {
    using folder = scratch();
    const run = (...args: string[]) => mesh([...args, '--home', 'a'], { cwd: folder.path });
    const { peerId } = JSON.parse((await run('peer', 'id', '--json')).stdout);
    const { exitCode, stderr } = await run('peer', 'add', peerId);
    expect([exitCode, stderr]).toEqual([2, expect.stringContaining('is the id of this peer')]);
  });
});

describe('mesh msg post --keep forever', () => {
  it('keeps a message after its lifetime, until mesh msg keep --off', async () => {
    using folder = scratch();
    const run = async (...args: string[]): Promise<string> => {
      const { exitCode, stdout, stderr } = await mesh([...args, '--home', 'a'], {
        cwd: folder.path,
      });
      expect(exitCode, stderr).toBe(0);
      return stdout.trim();
    };
    /** As a peer that runs on for a year. */
    const aYearLater = async (): Promise<void> => {
      const { store: path } = peerPaths(folder.file('a'));
      const store = await openPeerStore({ path, clock: systemClock });
      await store.prune(Date.now() + YEAR_MS, 1_000);
      await store.close();
    };
    const id = await run('msg', 'post', 'the address of the printer', '--keep', 'forever');
    await run('msg', 'post', 'lunch?');
    await aYearLater();
    expect(await run('msg', 'ls')).toMatch(/me \(kept\) {2}the address of the printer$/);
    await run('msg', 'keep', id.slice(0, 8), '--off');
    await aYearLater();
    expect(await run('msg', 'ls')).toBe('');
  });
});
