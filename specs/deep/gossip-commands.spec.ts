/** Messages from the shell, and what a node says of itself to an operator who was away. */
import { once } from 'node:events';
import type { ChildProcess } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { describe, expect, it } from 'vitest';
import { startPeer } from '../../runtime/gossip/peer/start-peer.ts';
import type { MessageView } from '../../runtime/gossip/message-view.ts';
import { startMeshCommand, mesh as meshCommand } from '../support/mesh/command.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { nextOutput, until } from '../support/until.ts';
import { deploy, deploymentOf, meshWorld } from '../support/mesh/world.ts';
import { scratch } from '../support/scratch.ts';

/** A shell with a working folder, whose programs end with it. */
function shell() {
  const folder = scratch();
  const running: ChildProcess[] = [];
  const mesh = (...args: string[]) => meshCommand(args, { cwd: folder.path });
  return {
    mesh,
    path: folder.path,
    write: (name: string, text: string) => {
      mkdirSync(dirname(folder.file(name)), { recursive: true });
      writeFileSync(folder.file(name), text);
    },
    /** The data of a command that must succeed. */
    data: async <Value>(...args: string[]): Promise<Value> => {
      const { exitCode, stdout, stderr } = await mesh(...args, '--json');
      expect([exitCode, args.join(' '), stderr]).toEqual([0, args.join(' '), expect.any(String)]);
      return JSON.parse(stdout) as Value;
    },
    /** A command that stays; resolves with its first line of data. */
    start: async <Value>(...args: string[]) => {
      const child = startMeshCommand([...args, '--json'], { cwd: folder.path });
      running.push(child);
      const lines = createInterface({ input: child.stdout as NodeJS.ReadableStream });
      const output: string[] = [];
      lines.on('line', (line) => output.push(line));
      const [line] = (await nextOutput(lines, 'line')) as [string];
      return { child, said: output, first: JSON.parse(line) as Value };
    },
    [Symbol.asyncDispose]: async () => {
      for (const child of running.toReversed())
        if (child.exitCode === null && child.signalCode === null) {
          child.kill('SIGTERM');
          await once(child, 'exit');
        }
      folder[Symbol.dispose]();
    },
  };
}

/** What Bob's commands say of his messages, his peers and himself. */
async function bobIsShown(at: ReturnType<typeof shell>): Promise<void> {
  const listed = await at.mesh('msg', 'ls', '--home', 'bob');
  expect(listed.stdout).toMatch(/alice {2}hello, bob\n.* alice \(direct\) {2}the code is 4711\n$/);
  const peers = await at.mesh('peer', 'ls', '--home', 'bob');
  expect(peers.stdout).toMatch(/^NAME +PEER +STATE +LAST +.*\nalice +[0-9a-f]{12} +idle +done /);
  const status = await at.mesh('peer', 'status', '--home', 'bob');
  expect(status.stdout).toMatch(/^peer +[0-9a-f]{64} of mesh\nruns +as process \d+\nrelay +http/);
  expect(status.stdout).toMatch(/\nholds +2 messages, 0 not verified\nknows +1 peer, \d keys?\n/);
}

describe('announcements of a mesh', () => {
  it('stay on the server until a contact is invited, and reach only that contact after a restart', async () => {
    await using at = shell();
    at.write(
      'shop/server.js',
      "require('node:http').createServer((_, r) => r.end()).listen(process.env.PORT, '127.0.0.1');",
    );
    const up = (...more) =>
      at.start('up', '--home', 'server', '--port', '0', '--nodes', '1', ...more);
    const news = async (home: string) =>
      (await at.data<MessageView[]>('msg', 'ls', '--search', 'deployed', '--home', home)).map(
        ({ kind, text }) => `${kind} ${/generation \d/.exec(text)[0]}`,
      );
    const first = await up();
    expect((await at.mesh('run', 'shop', 'shop', '--home', 'server')).exitCode).toBe(0);
    await until(async () => (await news('server')).length === 1, 'the deployment is noted');
    expect(await at.data('peer', 'status', '--home', 'server')).toMatchObject({ pid: null });

    const address = `127.0.0.1:${await freePort()}`;
    const { line } = await at.data('peer', 'invite', 'alice', '--at', address, '--home', 'server');
    await at.data('peer', 'join', line, '--name', 'web', '--timeout', '600', '--home', 'alice');
    expect(await at.data('peer', 'ls', '--home', 'server')).toMatchObject([{ name: 'alice' }]);
    // A join waits for its whole timeout, and needs the receipt by then to know the cause.
    let timeoutS = 1;
    for (const [output, why] of [
      [line, 'the invitation has already been used'],
      [line.slice(0, -9), 'not a complete invitation'],
    ])
      await until(async () => {
        const timeout = `--timeout=${(timeoutS *= 2)}`;
        const refused = await at.mesh('peer', 'join', output, timeout, '--home', 'eve');
        return refused.exitCode !== 0 && refused.stderr.includes(why);
      }, why);
    expect(await at.data('peer', 'ls', '--home', 'server')).toHaveLength(1);

    // Eve becomes a contact without an invitation, and asks for the public messages.
    const { publicKey } = await at.data('peer', 'id', '--home', 'eve');
    await at.data('peer', 'add', publicKey, '--name', 'eve', '--home', 'server');

    first.child.kill('SIGTERM');
    await once(first.child, 'exit');
    const second = await up();
    expect((await at.mesh('restart', 'shop', '--home', 'server')).exitCode).toBe(0);
    await until(async () => {
      await at.mesh('sync', '--home', 'alice');
      return (await news('alice')).length > 0;
    }, 'Alice hears of it');
    await at.mesh('sync', '--home', 'eve');
    expect([await news('alice'), await news('eve')]).toEqual([['direct generation 2'], []]);
    expect(await news('server')).toEqual(['direct generation 1', 'direct generation 2']);

    // A mesh that is set to announce hides its local event log.
    second.child.kill('SIGTERM');
    await once(second.child, 'exit');
    const third = await up('--announce');
    const { stdout } = await at.mesh('msg', 'ls', '--home', 'server');
    expect(stdout.match(/generation \d/g)).toEqual(['generation 2']);

    // With a damaged peer, the mesh still runs and backs up its apps, and says what is wrong.
    third.child.kill('SIGTERM');
    await once(third.child, 'exit');
    at.write('server/peer/peer.sqlite', 'damaged'.repeat(100));
    await up('--announce');
    expect((await at.mesh('restart', 'shop', '--home', 'server')).exitCode).toBe(0);
    const status = await at.mesh('peer', 'status', '--json', '--home', 'server');
    expect(JSON.parse(status.stdout).error.code).toBe('MESH_ERR_DATABASE_CORRUPT');
    const backup = ['backup', './vault', '--home', 'server'];
    expect(await meshCommand(backup, { cwd: at.path, input: 'words' })).toMatchObject({
      exitCode: 0,
    });
  });
});

describe('messages from the shell', () => {
  it('travel between two state directories through a relay, and can be followed there', async () => {
    await using at = shell();
    const relay = await at.start<{ url: string }>('relay', 'start', '--home', 'relay');
    const { url } = relay.first;
    // Written where no peer runs, and there when one does.
    const { id } = await at.data<{ id: string }>('msg', 'post', 'hello, bob', '--home', 'alice');
    const alice = await at.start<{ publicKey: string; feedUrl: string }>(
      'peer',
      'start',
      '--home',
      'alice',
      '--relay',
      url,
      '--feed-port',
      '0',
    );
    expect(alice.first.feedUrl).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/\?token=/);
    const feed = await at.mesh('msg', 'feed', '--home', 'alice');
    const [opened, asked] = [alice.first.feedUrl, feed.stdout].map((one) => new URL(one));
    expect([asked?.origin, asked?.search === opened?.search]).toEqual([opened?.origin, false]);
    const key = await at.mesh('peer', 'id', '--home', 'alice');
    expect(key.stdout).toBe(`${alice.first.publicKey}\n`);
    await at.data('peer', 'add', alice.first.publicKey, '--name', 'alice', '--home', 'bob');
    // No peer runs for bob: one is run for as long as it takes.
    const synced = await at.mesh('sync', '--home', 'bob', '--relay', url);
    expect([synced.exitCode, synced.stdout]).toEqual([
      0,
      'alice: up to date\n1 message received\n',
    ]);
    expect(synced.stderr).toContain('1 of 1 peer, 1 received, 0 remaining');
    const rows = await at.data<MessageView[]>('msg', 'ls', '--home', 'bob');
    expect(rows.map((row) => [row.id, row.text, row.authorName])).toEqual([
      [id, 'hello, bob', 'alice'],
    ]);

    const bob = await at.start<{ publicKey: string }>(
      'peer',
      'start',
      '--home',
      'bob',
      '--relay',
      url,
    );
    await at.data('peer', 'add', bob.first.publicKey, '--name', 'bob', '--home', 'alice');
    const tail = await at.start<MessageView>('msg', 'tail', '--home', 'bob', '--lines', '1');
    expect(tail.first.text).toBe('hello, bob');
    await at.data('msg', 'send', 'bob', 'the code is 4711', '--home', 'alice');
    await until(() => Promise.resolve(tail.said.length === 2), 'bob is told');
    const received = JSON.parse(tail.said[1] ?? '') as MessageView;
    expect([received.kind, received.text, received.authorName]).toEqual([
      'direct',
      'the code is 4711',
      'alice',
    ]);
    await bobIsShown(at);
    await at.data('peer', 'rm', 'alice', '--home', 'bob');
    const again = await at.mesh('sync', 'alice', '--home', 'bob');
    expect(again.exitCode).toBe(3);

    tail.child.kill('SIGINT');
    await once(tail.child, 'exit');
    expect(tail.child.exitCode).toBe(130);
    relay.child.kill('SIGTERM');
    await once(relay.child, 'exit');
    expect(relay.child.exitCode).toBe(0);
  });

  it('report a peer that does not respond', async () => {
    await using at = shell();
    const relay = await at.start<{ url: string }>('relay', 'start', '--home', 'relay');
    const { publicKey } = await at.data<{ publicKey: string }>('peer', 'id', '--home', 'away');
    await at.data('peer', 'add', publicKey, '--name', 'away', '--home', 'bob');
    const line = ['sync', '--home', 'bob', '--relay', relay.first.url, '--timeout', '1', '--json'];
    const { exitCode, stdout } = await at.mesh(...line);
    const { error } = JSON.parse(stdout) as { error: { code: string; message: string } };
    expect([exitCode, error.code]).toEqual([1, 'MESH_ERR_PEER_SYNC']);
    expect(error.message).toMatch(/away: no response/);
  });
});

describe('a mesh that sends announcements', () => {
  it('reports deployments, reverts and crash loops to an operator who was offline', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1, peer: { announce: true } });
    const { publicKey = '', relays } = (await mesh.peer?.info()) ?? {};
    await deploy(mesh, await world.spore({ version: '1.0.0' }));
    await deploy(mesh, await world.spore({ version: '2.0.0', mode: 'exit:1' }));
    const killed = new Set<string>();
    const isLooping = async (): Promise<boolean> => {
      const [row] = await mesh.ps();
      if (row?.state === 'healthy' && row.pid !== null && !killed.has(row.instance)) {
        killed.add(row.instance);
        process.kill(row.pid, 'SIGKILL');
      }
      return (await mesh.status('hello')).state === 'crash_looping';
    };
    await until(isLooping, 'it is in a crash loop');
    // Three minutes of service end it, or a deployment.
    const { generation } = await mesh.restart('hello');
    await deploymentOf(mesh, 'hello', generation);
    await until(async () => {
      const texts = (await mesh.peer?.messages())?.map(({ text }) => text ?? '') ?? [];
      return texts.length === 5;
    }, 'it serves again');

    const operator = await startPeer({
      home: world.file('operator'),
      relay: relays?.[0]?.url ?? '',
    });
    try {
      await operator.addPeer({ publicKey, name: 'node' });
      for await (const { isEnded } of operator.sync({})) if (isEnded) break;
      const texts = (await operator.messages()).map(({ text }) => text ?? '');
      const due = [
        /^deployed hello 1\.0\.0 \([0-9a-f]{12}\), generation 1, 3 of 3 healthy$/,
        /^reverted hello 2\.0\.0 \([0-9a-f]{12}\), generation 2: MESH_ERR_/,
        /^hello is in a crash loop on node-1, restarted \d+ times/,
        /^hello has recovered from its crash loop on node-1$/,
        /^deployed hello 1\.0\.0 \([0-9a-f]{12}\), generation 4, 3 of 3 healthy$/,
      ];
      // The last two happen at once.
      expect(texts).toHaveLength(due.length);
      for (const one of due) expect(texts).toContainEqual(expect.stringMatching(one));
    } finally {
      await operator.stop();
    }
  });
});
