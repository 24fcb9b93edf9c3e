/** The recipe of docs/offline-actors.md, in real processes. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { withPeerApi } from '../../../runtime/gossip/peer/control-socket.ts';
import { put, scratch } from '../../support/scratch.ts';
import { untilPrinted } from '../../support/until.ts';

const SPECS = join(import.meta.dirname, '../..');
const DAY = 24 * 60 * 60_000;

it('books each sale once and in order through kills of the till, the office and the relay, an outage of eight days, and restores', async () => {
  using folder = scratch();
  await using stack = new AsyncDisposableStack();
  put(folder.path, {
    'clock.mjs': 'const { now } = Date; Date.now = () => now() + Number(process.env.AHEAD_MS);',
  });
  let aheadMs = 0;
  const start = (file: string, ...args: string[]) => {
    const flags = ['-C', 'mycelium-source', '--import', folder.file('clock.mjs')];
    const child = spawn(process.execPath, [...flags, join(SPECS, file), ...args], {
      cwd: folder.path,
      env: { ...process.env, AHEAD_MS: String(aheadMs) },
    });
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (data) => (output += data));
    const closed = once(child, 'close');
    const kill = async () => {
      child.kill('SIGKILL');
      await closed;
    };
    stack.defer(kill);
    const prints = async (pattern: RegExp) => {
      await untilPrinted(
        child,
        () => pattern.test(output),
        () => `${pattern} in: ${output}`,
      );
      return output;
    };
    return { kill, closed, prints, type: (line: string) => child.stdin.write(`${line}\n`) };
  };
  const api = (name: string, act) => withPeerApi(folder.file(name), 'mesh', act);
  for (const [name, other] of [
    ['till', 'office'],
    ['office', 'till'],
  ]) {
    const { publicKey } = await api(other, (peer) => peer.info());
    await api(name, (peer) => peer.addPeer({ publicKey, name: other }));
  }
  let port = '0';
  const startRelay = async () => {
    const started = start('support/gossip/relay-program.ts', 'relay.sqlite', port);
    [, port] = /ready (\d+)/.exec(await started.prints(/ready \d+\n/));
    return started;
  };
  const run = (name: string) =>
    start(`examples/till-and-office/${name}.ts`, `http://127.0.0.1:${port}`);
  // Sale n costs 2^(n-1) cents, so only the first n sales, each once, add up to 2^n - 1.
  const sell = (till, from: number, to: number) => {
    for (let n = from; n <= to; n++) till.type(`receipt-${n} ${2 ** (n - 1)}`);
  };
  const outputs: string[] = [];
  const booked = async (office, count: number) =>
    outputs.push(await office.prints(new RegExp(`^${count} sales`, 'm')));

  const copy = (from: string, to: string) => {
    for (const suffix of ['', '-wal', '-shm']) {
      const [source, target] = [from, to].map((name) => folder.file(name + suffix));
      rmSync(target, { force: true });
      if (existsSync(source)) cpSync(source, target);
    }
  };
  const officeFiles = ['office.sqlite', 'office/peer/peer.sqlite'];
  for (const file of officeFiles) copy(file, `${file}.first`);

  let relay = await startRelay();
  let [till, office] = [run('till'), run('office')];
  till.type('receipt-1 4,50');
  sell(till, 1, 20);
  // All three die in the middle of their work, and the relay loses its disk.
  await booked(office, 3);
  await Promise.all([till.kill(), office.kill(), relay.kill()]);
  for (const suffix of ['', '-wal']) rmSync(folder.file(`relay.sqlite${suffix}`), { force: true });

  // The cashier repeats what the till may not have confirmed. The office stays away until all of it has expired.
  relay = await startRelay();
  till = run('till');
  sell(till, 1, 30);
  await till.prints(/sold receipt-30/);
  await Promise.all([till.kill(), relay.kill()]);

  aheadMs = 8 * DAY;
  relay = await startRelay();
  [till, office] = [run('till'), run('office')];
  sell(till, 30, 40);
  await booked(office, 40);
  const lines = [...outputs.join('').matchAll(/^(\d+) sales, (\d+) cents$/gm)];
  expect(lines.filter(([, count, cents]) => Number(cents) !== 2 ** Number(count) - 1)).toEqual([]);
  expect(lines.at(-1)?.[0]).toBe(`40 sales, ${2 ** 40 - 1} cents`);

  const restartAfter = async (change: (file: string) => void, files: string[]) => {
    await Promise.all([till.kill(), office.kill()]);
    for (const file of files) change(file);
    [till, office] = [run('till'), run('office')];
  };
  const restore = (file: string) => copy(`${file}.backup`, file);
  await restartAfter((file) => copy(file, `${file}.backup`), ['till.sqlite', 'office.sqlite']);
  sell(till, 41, 41);
  await booked(office, 41);

  // The till uses the number 41 again, and the ledger catches up from its peer's messages.
  await restartAfter(restore, ['till.sqlite', 'office.sqlite']);
  sell(till, 42, 42);
  await office.prints(new RegExp(`^42 sales, ${2 ** 42 - 1} cents`, 'm'));

  // Now nobody has the first sales any more.
  await restartAfter((file) => copy(`${file}.first`, file), officeFiles);
  sell(till, 43, 43);
  await office.prints(/The ledger has lost sales/);
  expect(await office.closed).toEqual([1, null]);
});
