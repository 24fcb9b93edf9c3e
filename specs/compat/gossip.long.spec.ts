/** Peers and relays of this checkout and of earlier releases from the Git history, each in its own process. */
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, it } from 'vitest';
import { connectPeer } from '../../runtime/gossip/peer/control-socket.ts';
import { peerPaths } from '../../runtime/gossip/peer/peer-home.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { needs } from '../support/needs.ts';
import { minimalEnv } from '../support/run-folder.ts';
import { scratch } from '../support/scratch.ts';
import { eventually, nextOutput } from '../support/until.ts';
import { sharedCheckOut, PREVIOUS_RELEASE, ROOT } from './releases.ts';

const RELEASE_050 = '4318d715';

/** Starts a relay and the peers, which are all contacts of each other. Each runs the commands of its own release. */
async function network(releases: Record<string, string>) {
  const stack = new AsyncDisposableStack();
  const folder = stack.use(scratch());
  const roots = new Map([['current', ROOT]]);
  const installed = { ...releases };
  const running = new Map();
  const port = String(await freePort());
  const peers = Object.keys(releases).filter((name) => name !== 'relay');

  const command = (name: string, ...args: string[]) => {
    const root = roots.getOrInsertComputed(installed[name], (commit) => sharedCheckOut(commit));
    const program = [join(root, 'runtime/cli/main.ts'), '--home', folder.file(name), ...args];
    return execa(process.execPath, program, {
      cwd: folder.path,
      env: minimalEnv(),
      extendEnv: false,
      reject: false,
    });
  };
  const mesh = async (name: string, ...args: string[]): Promise<string> => {
    const { exitCode, stdout, stderr } = await command(name, ...args);
    expect(exitCode, stderr).toBe(0);
    return stdout;
  };
  const start = async (name: string): Promise<void> => {
    const child =
      name === 'relay'
        ? command(name, 'relay', 'start', '--port', port)
        : command(name, 'peer', 'start', '--relay', `http://127.0.0.1:${port}`);
    running.set(name, child);
    await nextOutput(child.stdout);
  };
  const stop = async (name: string): Promise<void> => {
    running.get(name)?.kill('SIGTERM');
    await running.get(name);
    running.delete(name);
  };
  const api = (name: string) => connectPeer(peerPaths(folder.file(name)).socket);

  stack.defer(async () => void (await Promise.all(Object.keys(releases).map(stop))));
  await using starting = stack;
  await start('relay');
  await Promise.all(peers.map(start));
  for (const name of peers) {
    const { publicKey } = await api(name).info();
    for (const other of peers.filter((one) => one !== name))
      await api(other).addPeer({ name, publicKey });
  }

  const started = starting.move();
  return {
    command,
    mesh,
    api,
    stop,
    upgrade: async (name: string): Promise<void> => {
      await stop(name);
      installed[name] = 'current';
      await start(name);
    },
    /** The readable messages of one kind, sorted. */
    texts: async (name: string, kind: string): Promise<string[]> =>
      (await api(name).messages({ kind, limit: 1000 }))
        .flatMap(({ text }) => (text === null || text.startsWith('(') ? [] : text))
        .toSorted(),
    members: async (name: string): Promise<string[]> =>
      (await api(name).info()).groups
        .flatMap((one) => one.members.map((peer) => peer.name))
        .toSorted(),
    [Symbol.asyncDispose]: () => started.disposeAsync(),
  };
}

it(
  'a group loses nothing while its members upgrade from 0.6.0 one at a time',
  needs('an earlier release'),
  async () => {
    const names = ['relay', 'ann', 'bob', 'cy', 'di', 'ed', 'eve'];
    await using at = await network(
      Object.fromEntries(names.map((name) => [name, PREVIOUS_RELEASE])),
    );
    const members = new Set(['ann']);
    const offline = new Set<string>();
    const online = () => [...members.difference(offline)];
    /** The group messages that each peer must show. */
    const owed = Object.fromEntries(names.map((name) => [name, [] as string[]]));
    const directs: string[] = [];

    const agree = () =>
      eventually(async () => {
        for (const name of online())
          expect([name, ...(await at.members(name))].toSorted()).toEqual([...members].toSorted());
      });
    const invite = async (by: string, name: string): Promise<void> => {
      await at.mesh(by, 'group', 'invite', 'ops', name);
      await eventually(async () => {
        expect(await at.api(name).messages()).toContainEqual(
          expect.objectContaining({ invitation: 'ops' }),
        );
      });
      members.add(name);
    };
    const accept = async (name: string): Promise<void> => {
      await at.mesh(name, 'group', 'join', 'ops');
      await agree();
    };
    /** Every member that is online writes to the group, and Ann also writes to Cy alone. */
    const talk = async (topic: string): Promise<void> => {
      for (const by of online()) {
        await at.api(by).send({ group: 'ops', text: `${by}: ${topic}` });
        for (const name of members) owed[name].push(`${by}: ${topic}`);
      }
      await at.api('ann').send({ to: 'cy', text: topic });
      directs.push(topic);
      await eventually(async () => {
        for (const name of online())
          expect(await at.texts(name, 'group')).toEqual(owed[name].toSorted());
      });
    };

    await at.mesh('ann', 'group', 'create', 'ops');
    for (const name of ['bob', 'cy', 'eve']) await invite('ann', name).then(() => accept(name));
    await talk('all on 0.6.0');
    await at.stop('cy');
    offline.add('cy');

    await at.upgrade('ann');
    await talk('one member is upgraded');
    await invite('ann', 'di');
    await accept('di');
    await at.upgrade('ed');
    await invite('bob', 'ed');
    await accept('ed');
    await talk('each release has invited the other');

    await at.upgrade('relay');
    await at.mesh('bob', 'group', 'rotate', 'ops');
    await talk('0.6.0 has replaced the key');
    await at.mesh('ann', 'group', 'rotate', 'ops', 'eve');
    members.delete('eve');
    await agree();
    await talk('a member on 0.6.0 is excluded');

    await at.upgrade('bob');
    await at.mesh('bob', 'peer', 'rotate');
    await at.api('bob').post({ text: 'a post with a new identity' });
    await agree();
    await talk('a member has a new identity');

    // Cy has missed the exclusion, and the excluded member gains nothing by an upgrade.
    await at.upgrade('eve');
    await at.upgrade('cy');
    offline.delete('cy');
    await agree();
    await at.upgrade('di');
    await talk('all are upgraded');

    const { stdout, stderr } = await at.command(
      'eve',
      'group',
      'send',
      'ops',
      'from outside',
      '--json',
    );
    expect(stdout + stderr).toContain('MESH_ERR_PEER_GROUP');
    expect([await at.members('eve'), await at.texts('eve', 'group')]).toEqual([
      [],
      owed.eve.toSorted(),
    ]);
    await eventually(async () => {
      const received = await at.api('cy').messages({ kind: 'direct', limit: 1000 });
      const numbered = received.filter(({ sequence }) => sequence !== null);
      expect(numbered.map(({ text, missed }) => [text, missed])).toEqual(
        directs.map((text) => [text, 0]),
      );
      for (const name of members) {
        expect(await at.texts(name, 'public')).toEqual(['a post with a new identity']);
        expect((await at.api(name).info()).outdatedPeers).toBeUndefined();
        expect(await at.api(name).deadLetters()).toEqual([]);
      }
    });
  },
);

it(
  'a peer of 0.5.0 is named in the status until it upgrades, and only its group changes other than a leave are ignored',
  needs('an earlier release'),
  async () => {
    await using at = await network({ relay: 'current', ann: 'current', bob: RELEASE_050 });
    await at.mesh('bob', 'group', 'create', 'ops');
    await at.mesh('bob', 'group', 'invite', 'ops', 'ann');
    await at.api('bob').post({ text: 'a post' });
    await at.api('bob').send({ to: 'ann', text: 'hello' });
    await at.api('ann').send({ to: 'bob', text: 'back' });

    await eventually(async () => {
      expect((await at.api('ann').info()).outdatedPeers).toMatchObject([{ name: 'bob' }]);
      expect(await at.texts('ann', 'public')).toEqual(['a post']);
      for (const name of ['ann', 'bob'])
        expect(await at.texts(name, 'direct')).toEqual(['back', 'hello']);
    });
    expect(await at.mesh('ann', 'peer', 'status')).toMatch(/^upgrade +bob .*0\.6\.0/m);
    expect((await at.command('ann', 'group', 'join', 'ops')).stderr).toContain('mesh peer status');

    const membersOfDev = async () =>
      (await at.api('ann').info()).groups.find(({ name }) => name === 'dev').members;
    await at.mesh('ann', 'group', 'create', 'dev');
    await at.mesh('ann', 'group', 'invite', 'dev', 'bob');
    await eventually(async () => void (await at.api('bob').group({ name: 'dev', change: 'join' })));
    expect(await membersOfDev()).toMatchObject([{ name: 'bob' }]);
    await at.mesh('bob', 'group', 'leave', 'dev');
    await eventually(async () => expect(await membersOfDev()).toEqual([]));

    await at.upgrade('bob');
    await eventually(async () =>
      expect((await at.api('ann').info()).outdatedPeers).toBeUndefined(),
    );
    await at.mesh('bob', 'group', 'invite', 'ops', 'ann');
    await eventually(async () => void (await at.api('ann').group({ name: 'ops', change: 'join' })));
    await at.api('bob').send({ group: 'ops', text: 'upgraded' });
    await eventually(async () => expect(await at.texts('ann', 'group')).toEqual(['upgraded']));
  },
);
