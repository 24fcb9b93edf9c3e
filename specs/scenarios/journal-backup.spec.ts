/**
 * `journal backup`, and the steps of the manual's section "Backups", with the packed `mycelium-actors`.
 * @module-tag nightly
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { assign, createMachine, fromPromise, raise } from 'xstate';
import { keyed, startTree } from '../../runtime/actors.ts';
import { ROOT, builtPackage } from '../support/built-package.ts';
import { blocksOf } from '../support/docs/markdown.ts';
import { mesh, startMeshCommand } from '../support/mesh/command.ts';
import { needs } from '../support/needs.ts';
import { minimalEnv } from '../support/run-folder.ts';
import { scratch, type Scratch } from '../support/scratch.ts';
import { tmpfs } from '../support/tmpfs.ts';
import { until } from '../support/until.ts';

const PROGRAM = join(ROOT, 'specs/support/durable/backup-program.ts');
const SOURCE = join(ROOT, 'runtime/actors.ts');
const ORDER = 'shop/order/42';
/** The log starts again when it has this size. */
const CHECKPOINT_BYTES = 10_000 * 4096;

function startProgram(journal: string, program = PROGRAM, library = SOURCE) {
  const child = spawn(process.execPath, [program, library, journal], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const exited = once(child, 'exit');
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const kill = async () => void (child.kill('SIGKILL'), await exited);
  return {
    async call(line: string) {
      child.stdin.write(`${line}\n`);
      return JSON.parse((await lines.next()).value);
    },
    stop: async () => void (child.stdin.end(), await exited),
    kill,
    [Symbol.asyncDispose]: kill,
  };
}

async function countsIn(journal: string, ...program: string[]) {
  await using restored = startProgram(journal, ...program);
  return await restored.call('counts');
}

async function writeJournal(journal: string): Promise<void> {
  await using program = startProgram(journal);
  await program.call('add');
  await program.stop();
}

const run = async (dir: Scratch, line: string) =>
  JSON.parse((await mesh([...line.split(' '), '--json'], { cwd: dir.path })).stdout);

function logHeaderOf(journal: string): string {
  return execFileSync('head', ['-c', '32', `${journal}-wal`]).toString('hex');
}

describe('the manual', () => {
  it('backs up a running program, takes one actor back, and restores the journal', async () => {
    using dir = scratch();
    const library = dir.file('node_modules/mycelium-actors');
    fs.mkdirSync(library, { recursive: true });
    const pack = ['pack', '--silent', '--offline', (await builtPackage()).actors];
    const { stdout: packed } = await execa('npm', pack, { cwd: dir.path });
    await execa('tar', ['-xf', packed, '--strip-components=1', '-C', library], { cwd: dir.path });
    const { bin, dependencies } = JSON.parse(fs.readFileSync(`${library}/package.json`, 'utf8'));
    for (const name of new Set(['xstate', ...Object.keys({ ...dependencies })])) {
      fs.mkdirSync(dirname(dir.file(`node_modules/${name}`)), { recursive: true });
      fs.symlinkSync(join(ROOT, 'node_modules', name), dir.file(`node_modules/${name}`));
    }
    fs.mkdirSync(dir.file('node_modules/.bin'));
    fs.chmodSync(join(library, bin['mycelium-actors']), 0o755);
    fs.symlinkSync(
      join(library, bin['mycelium-actors']),
      dir.file('node_modules/.bin/mycelium-actors'),
    );
    fs.copyFileSync(PROGRAM, dir.file('main.mts'));

    const manual = fs.readFileSync(join(ROOT, 'docs/actor-operations.md'), 'utf8');
    const section = manual.split('\n## ').find((text) => text.startsWith('Backups'));
    const [backUp, restore, takeBack] = blocksOf(section).map(({ text }) => text);
    const PATH = `${dirname(process.execPath)}:${process.env['PATH']}`;
    const env = { ...minimalEnv(), PATH, npm_config_offline: 'true' };
    const sh = (script: string) => execa('sh', ['-ec', script], { cwd: dir.path, env });
    const shop = [dir.file('shop.sqlite'), dir.file('main.mts'), 'mycelium-actors'] as const;

    await using program = startProgram(...shop);
    await program.call('add');
    expect((await sh(backUp)).stderr).toContain('the calls since the backup repeat with new keys');
    expect(fs.statSync(dir.file('backup.sqlite')).mode & 0o777).toBe(0o600);
    expect(fs.globSync('backup*', { cwd: dir.path })).toEqual(['backup.sqlite']);

    await program.call('add');
    await sh(`npx mycelium-actors cluster delete ${ORDER} shop.sqlite`);
    await sh(takeBack);
    expect(await program.call('counts')).toEqual([1, 2]);

    // The killed program leaves a log with newer commits.
    await program.call('add');
    await program.kill();
    await sh(restore);
    expect(await countsIn(...shop)).toEqual([1, 1]);
  });
});

describe('journal backup', () => {
  it('copies a large journal under heavy writes, and survives being killed', async () => {
    using dir = scratch();
    const journal = dir.file('shop');
    await using program = startProgram(journal);
    await program.call('load 100');
    await program.call('add');

    // The command gets little processor time, so that the log starts again during every undeferred copy.
    async function backUpSlowly(copy: string, mustKill = () => false) {
      const command = startMeshCommand(['journal', 'backup', 'shop', copy], { cwd: dir.path });
      const hasEnded = () => (command.exitCode ?? command.signalCode) !== null;
      const draftBytes = () =>
        fs
          .globSync(`${journal}-${copy.slice(5)}.*.tmp`)
          .map((draft) => fs.statSync(draft, { throwIfNoEntry: false })?.size)[0] ?? 0;
      const logBytes = () => fs.statSync(`${journal}-wal`).size;

      for (let copied = Infinity; !hasEnded();) {
        await until(() => hasEnded() || draftBytes() !== copied);
        const isNewAttempt = draftBytes() > 0 && (draftBytes() < copied || copied === 0);
        copied = draftBytes();
        if (!isNewAttempt) continue;
        command.kill('SIGSTOP');
        const header = logHeaderOf(journal);
        await until(() => logHeaderOf(journal) !== header || logBytes() > 2 * CHECKPOINT_BYTES);
        command.kill(mustKill() && logHeaderOf(journal) === header ? 'SIGKILL' : 'SIGCONT');
      }
      return command.exitCode ?? command.signalCode;
    }

    expect(await backUpSlowly('shop-killed', () => true)).toBe('SIGKILL');
    expect(fs.existsSync(dir.file('shop-killed'))).toBe(false);
    // The checkpoints resume, and the log shrinks.
    await until(() => fs.statSync(`${journal}-wal`).size < 2 * CHECKPOINT_BYTES);

    expect(await backUpSlowly('shop-copy')).toBe(0);
    await program.kill();
    expect(await countsIn(dir.file('shop-copy'))).toEqual([1, 1]);
  });

  it.each(['stop', 'kill'] as const)('leaves the journal unchanged after a %s', async (end) => {
    using dir = scratch();
    await using program = startProgram(dir.file('shop'));
    await program.call('add');
    await program[end]();
    const files = () =>
      fs.globSync(dir.file('shop*')).map((file) => [file, fs.readFileSync(file, 'hex')]);
    const before = files();

    expect(await run(dir, 'journal backup shop copy')).toEqual({ file: 'shop', copy: 'copy' });
    expect(files()).toEqual(before);
    expect(await countsIn(dir.file('copy'))).toEqual([1, 1]);
  });

  it('refuses what would lose data, and leaves no file behind', async () => {
    using dir = scratch();
    await writeJournal(dir.file('shop'));
    await using program = startProgram(dir.file('running'));
    await program.call('add');
    fs.linkSync(dir.file('running'), dir.file('alias'));
    fs.symlinkSync('absent', dir.file('link'));
    fs.writeFileSync(dir.file('old-wal'), 'log');
    fs.writeFileSync(dir.file('damaged'), fs.readFileSync(dir.file('shop')).fill(7, 4096, 16_384));
    const before = fs.readdirSync(dir.path);

    for (const [operands, text] of Object.entries({
      'shop shop': 'shop already exists',
      'shop link': 'link already exists',
      'shop old': 'old-wal already exists',
      'shop shop-wal': 'the name is reserved',
      'shop absent/copy': 'its folder does not exist',
      'absent copy': 'the file does not exist',
      'alias copy': 'open under another name',
      'damaged copy': 'copy (a copy of damaged) has damaged pages',
      'postgres://db/shop copy': 'pg_dump',
    })) {
      const { error } = await run(dir, `journal backup ${operands}`);
      expect(JSON.stringify(error), operands).toContain(text);
    }
    expect(fs.readdirSync(dir.path)).toEqual(before);
  });

  it('reports a full disk', needs('root', 'mount'), async () => {
    using dir = scratch();
    using disk = tmpfs(dir, 'size=16k');
    await writeJournal(dir.file('shop'));
    expect(await run(dir, 'journal backup shop tmpfs/copy')).toMatchObject({
      error: { code: 'MESH_ERR_FILE_NO_SPACE' },
    });
    expect(fs.readdirSync(disk.path)).toEqual([]);
  });

  it("reads and writes with each folder's owner's rights", needs('root', 'mount'), async () => {
    using dir = scratch();
    const users = { site: 0x7000_0001, bank: 0x7000_0002 };
    for (const [app, user] of Object.entries(users)) {
      fs.mkdirSync(dir.file(app), { mode: 0o700 });
      await writeJournal(dir.file(`${app}/shop`));
      fs.symlinkSync('../bank', dir.file(`${app}/link`));
      execFileSync('chown', ['-hR', `${user}:${user}`, dir.file(app)]);
    }

    expect(await run(dir, 'journal backup site/link/shop copy')).toHaveProperty('error');
    expect(await run(dir, 'journal backup site/shop site/link/copy')).toHaveProperty('error');
    expect(await run(dir, 'journal backup site/shop bank/copy')).not.toHaveProperty('error');
    expect(fs.statSync(dir.file('bank/copy')).uid).toBe(users.bank);
  });
});

describe('cluster repair from a backup', () => {
  it('migrates a deleted actor, keeps its timers, and repeats no finished work', async () => {
    using dir = scratch();
    const work: string[] = [];
    const start = (version: string) => {
      const logic = createMachine({
        id: 'order',
        version,
        context: { cents: 0 },
        entry: () => work.push('entry'),
        initial: 'charging',
        states: {
          charging: {
            invoke: { src: fromPromise(async () => work.push('charge')), onDone: 'paid' },
          },
          paid: {
            entry: [assign({ cents: 5 }), raise({ type: 'remind' }, { delay: 7_200_000 })],
            after: { 3_600_000: 'late' },
          },
          late: {},
        },
      });
      const migrate = (old) => ({ ...old, context: { cents: old.context.cents * 100 } });
      const resume = { from: 'snapshot', ...(version === '2' && { migrate }) } as const;
      const children = [keyed({ id: 'order', logic, resume })];
      return startTree({ id: 'shop', children }, { journal: dir.file('shop') });
    };

    const first = await start('1');
    await first.sendDurably(ORDER, { type: 'open' });
    await until(async () => (await first.read(ORDER))?.value === 'paid');
    const { timers } = await first.cluster.get(ORDER);
    await first.stop();
    await run(dir, 'journal backup shop copy');

    const tree = await start('2');
    try {
      const takeBack = (path: string) => run(dir, `cluster repair ${path} copy shop`);
      expect((await takeBack(ORDER)).error.message).toContain('it exists');
      expect((await takeBack('shop/order/7')).error.message).toContain('no intact snapshot');
      await tree.cluster.delete(ORDER);
      expect(await takeBack(ORDER)).toMatchObject({ applied: 1 });

      await tree.sendDurably(ORDER, { type: 'open' }, { until: 'applied' });
      expect(timers).toHaveLength(2);
      expect(await tree.cluster.get(ORDER)).toMatchObject({
        snapshot: { value: 'paid', context: { cents: 500 } },
        timers,
      });
      expect(await tree.cluster.count('shop/order')).toMatchObject([{ state: 'paid', actors: 1 }]);
      expect(work).toEqual(['entry', 'charge']);
    } finally {
      await tree.stop();
    }
  });
});
