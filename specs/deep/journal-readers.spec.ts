/** The mesh reads journals that an app controls. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { startTree } from '../../runtime/index.ts';
import { JournalReaders } from '../../runtime/mesh/actors/journal-readers.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { permissionsOn } from '../../runtime/workload/data/app-permissions.ts';
import { imageRoot } from '../../runtime/workload/image/users.ts';
import { add, shopOf } from '../support/keyed/shop.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { needs } from '../support/needs.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';

const LIMITS = { timeoutMs: 240_000, bytesMax: 100_000 };
const COUNT = { method: 'count', args: ['shop/order'], file: 'shop.sqlite', mayLock: true };
const ONE_ORDER = [{ state: 'open', actors: 1 }];
const coded = (code: string, message = /./) => ({ code, message: expect.stringMatching(message) });

/** A volume with one order. `owner` gets the volume's folder, and `user` its contents. */
async function readerWorld(owner: number, user = owner) {
  const [folder, readers] = [scratch(), new JournalReaders(systemClock)];
  onTestFinished(() => (readers.close(), folder[Symbol.dispose]()));
  const [data, volume] = [folder.file('data'), folder.file('data/volume')];
  fs.mkdirSync(volume, { recursive: true, mode: 0o700 });
  const tree = await startTree(shopOf(), { journal: join(volume, 'shop.sqlite') });
  await tree.sendDurably('shop/order/1', add('tea'), { until: 'applied' });
  await tree.stop();
  await until(() => fs.readdirSync(volume).length === 1, 'the journal to be closed');
  fs.chownSync(data, owner, owner);
  execFileSync('chown', ['-R', `${user}:${user}`, volume]);
  const permissions = permissionsOn(
    { home: folder.path, instances: folder.file('apps/all') },
    data,
  );
  const ask = (call: object, limits = {}) =>
    readers.ask(
      'shop',
      { ...COUNT, volume, rights: permissions, ...call },
      { ...LIMITS, ...limits },
    );
  return { volume, ask };
}

describe('JournalReaders', needs('root', 'bwrap'), () => {
  it("has only the app's permissions, and survives hostile files in the app's volume", async () => {
    const { volume, ask } = await readerWorld(0x7000_0001);
    fs.copyFileSync(join(volume, 'shop.sqlite'), join(volume, 'of-root'));
    fs.chownSync(join(volume, 'of-root'), 0, 0);
    fs.chmodSync(join(volume, 'of-root'), 0o600);
    execFileSync('mkfifo', [join(volume, 'pipe')]);
    for (const file of ['of-root', 'pipe', '../../etc/passwd'])
      await expect(ask({ file })).rejects.toMatchObject(coded('MESH_ERR_CLI_INPUT'));
    await expect(ask({ method: 'constructor' })).rejects.toMatchObject(coded('MESH_ERR_CLI_USAGE'));
    expect(await ask({})).toMatchObject(ONE_ORDER);
    await expect(ask({ method: 'restore', mayLock: false })).rejects.toMatchObject(
      coded('MESH_ERR_JOURNAL_LOCKED', /app is running/),
    );
    await expect(ask({}, { bytesMax: 10 })).rejects.toMatchObject(
      coded('MESH_ERR_CLUSTER_UNAVAILABLE', /larger/),
    );
  });

  it('changes the journal of an image as the user who owns it', async () => {
    const user = (imageRoot() ?? 0) + 1000;
    const { volume, ask } = await readerWorld(imageRoot() ?? 0, user);
    expect(await ask({})).toMatchObject(ONE_ORDER);
    expect(await ask({ method: 'pause', args: ['shop/order/1'] })).toMatchObject({ queued: 1 });
    fs.chmodSync(join(volume, 'shop.sqlite'), 0);
    await expect(ask({})).rejects.toMatchObject(coded('MESH_ERR_CLI_INPUT', /user 1000 may not/));
  });

  it('stops a reader whose database does not respond, and limits the number of readers', async () => {
    const { ask } = await readerWorld(0x7000_0001);
    await using silent = createServer((socket) => socket.resume().on('error', () => {}));
    await once(silent.listen(0, '127.0.0.1'), 'listening');
    const url = `postgres://shop@127.0.0.1:${(silent.address() as AddressInfo).port}/shop`;
    const asked = Array.from({ length: 5 }, () =>
      ask({ url, file: undefined, volume: undefined }, { timeoutMs: 300 }).catch(String),
    );
    const answers = (await Promise.all(asked)).map(
      (one) => /no answer|in progress/.exec(String(one))?.[0],
    );
    expect(answers.toSorted()).toEqual(['in progress', ...Array(4).fill('no answer')]);
  });
});

it("connects to PostgreSQL although the app's user cannot read the mesh's code", async () => {
  const unreadable = `import { registerHooks } from 'node:module';
    registerHooks({ resolve: (name, context, next) => next(process.stdin.bytesRead ? '/' + name : name, context) });`;
  const url = `postgres://shop@127.0.0.1:${await freePort()}/shop`;
  const reader = join(import.meta.dirname, '../../runtime/cli/commands/inspect/cluster-reader.ts');
  const answer = execFileSync(
    process.execPath,
    ['--import', `data:text/javascript,${encodeURIComponent(unreadable)}`, reader],
    { input: JSON.stringify({ method: 'problems', args: [], url, rights: { user: null } }) },
  );
  expect(String(answer)).toContain('ECONNREFUSED');
});
