/** `mesh cluster` and `mesh journal` on a file that belongs to someone else. */
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { describe, expect, it } from 'vitest';
import { startTree } from '../../../runtime/index.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { itemsOf, shopOf } from '../../support/keyed/shop.ts';
import { mesh } from '../../support/mesh/command.ts';
import { needs } from '../../support/needs.ts';
import { scratch } from '../../support/scratch.ts';

const ORDER = 'shop/order/42';
const [SITE, BANK] = [0x7000_0001, 0x7000_0002];

async function writeOrder(journal: string): Promise<void> {
  const tree = await startTree(shopOf({}), { journal, logger: () => {} });
  await itemsOf(tree, ORDER);
  await tree.stop();
}

/** The name, mode, owner and content of each file in a directory. */
const filesIn = (folder: string) =>
  fs.readdirSync(folder).map((name) => {
    const { mode, uid, mtimeMs } = fs.statSync(`${folder}/${name}`);
    return [name, mode, uid, mtimeMs, fs.readFileSync(`${folder}/${name}`, 'base64')];
  });

async function json(cwd: string, ...args: string[]) {
  return JSON.parse((await mesh([...args, '--json'], { cwd })).stdout);
}

describe("a command that root runs on an app's journal", needs('root', 'mount'), () => {
  it("runs in the app's volume, and follows no symlink to another app", async () => {
    using dir = scratch();
    // As on a server, the apps cannot enter the parent of their volumes.
    fs.mkdirSync(dir.file('data'), { mode: 0o700 });
    for (const [app, user] of Object.entries({ site: SITE, bank: BANK })) {
      fs.mkdirSync(dir.file(`data/${app}`), { mode: 0o700 });
      await writeOrder(dir.file(`data/${app}/journal`));
      execFileSync('chown', ['-R', `${user}:${user}`, dir.file(`data/${app}`)]);
    }
    const links = { file: '../bank/journal', folder: dir.file('data/bank') };
    for (const [name, target] of Object.entries(links)) {
      fs.symlinkSync(target, dir.file(`data/site/${name}`));
      fs.lchownSync(dir.file(`data/site/${name}`), SITE, SITE);
    }
    const before = filesIn(dir.file('data/bank'));
    for (const line of [
      `cluster delete ${ORDER} data/site/file`,
      `cluster show ${ORDER} data/site/folder/journal`,
      `journal restore data/site/folder/journal ${ORDER}`,
    ])
      expect(await json(dir.path, ...line.split(' ')), line).toMatchObject({
        error: { code: 'MESH_ERR_CLI_INPUT', message: expect.stringContaining('Cannot open') },
      });
    expect(filesIn(dir.file('data/bank'))).toEqual(before);

    const own = (verb: string) => json(dir.path, 'cluster', verb, ORDER, 'data/site/journal');
    expect(await own('show')).toMatchObject({ path: ORDER });
    expect(await own('delete')).toMatchObject({ queued: 1 });
    expect(fs.statSync(dir.file('data/site/journal')).uid).toBe(SITE);
  });

  it("opens root's own journal in another user's directory", async () => {
    using dir = scratch();
    await writeOrder(dir.file('journal'));
    fs.chownSync(dir.path, 1234, 1234);
    expect(await json(dir.path, 'cluster', 'show', ORDER, 'journal')).toMatchObject({
      path: ORDER,
    });
  });
});

describe('a read-only journal command', () => {
  it('changes nothing, not even a journal without keyed actors or a damaged one', async () => {
    using dir = scratch();
    openJournal({ path: dir.file('plain'), clock: systemClock }).close();
    fs.chmodSync(dir.file('plain'), 0o644);
    fs.writeFileSync(dir.file('damaged'), `SQLite format 3\0${'x'.repeat(8_192)}`);
    const before = filesIn(dir.path);
    expect(await json(dir.path, 'cluster', 'ls', 'plain')).toMatchObject({ supervisors: [] });
    expect(await json(dir.path, 'journal', 'ls', 'damaged')).toMatchObject({
      error: { code: 'MESH_ERR_JOURNAL_CORRUPT' },
    });
    expect(filesIn(dir.path)).toEqual(before);
  });
});

describe('mesh cluster', () => {
  it.each([
    ['ls', 'host=db user=shop password=canary'],
    ['ls', 'postgres:/shop:canary@db/shop'],
    ['import', 'postgres://shop:can ary@db/shop', 'journal'],
  ])('prints no password for %s %s', async (...args) => {
    using dir = scratch();
    const { exitCode, stdout, stderr } = await mesh(['cluster', ...args], { cwd: dir.path });
    expect(exitCode).not.toBe(0);
    expect(stdout + stderr).not.toMatch(/can ?ary/);
  });
});
