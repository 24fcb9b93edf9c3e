/** Runs each kind of flow with real parts in this process. */
import {
  deployFolder,
  startMesh,
  startPeer,
  startRelay,
  type Flow,
  type Mesh,
  type MeshOptions,
  type Peer,
} from '../../../runtime/index.ts';
import { systemRandom } from '../../../runtime/system/random.system.ts';
import { setFirst, type CoordinatorFarm } from '../coordinator/real-coordinators.ts';
import { put, scratch } from '../scratch.ts';
import { until } from '../until.ts';

const SERVER =
  "require('node:http').createServer((_, response) => response.end('ok')).listen(process.env.PORT);";

/** Each step as `from → to: name`, with the names of the participants. */
export function arrowsOf({ participants, steps }: Flow): string[] {
  const names = new Map(participants.map(({ id, name }) => [id, name]));
  return steps.map(({ from, to, name }) => `${names.get(from)} → ${names.get(to)}: ${name}`);
}

export async function flowMesh(options: Partial<MeshOptions> = {}) {
  const stack = new AsyncDisposableStack();
  const folder = stack.use(scratch());
  const started = await startMesh({ home: folder.file('home'), nodes: 1, port: 0, ...options });
  const mesh: Mesh = stack.adopt(started, () => started.stop());
  const deploy = (version: string, program = SERVER, more: object = {}) => {
    const runtime = { command: 'node', args: ['{dir}/server.cjs'] };
    const manifest = { name: 'hello', version, runtime, health: { warmupMs: 0, stableMs: 0 } };
    put(folder.file(version), { 'server.cjs': program, 'mesh.json': JSON.stringify(manifest) });
    return deployFolder(mesh, { app: 'hello', folder: folder.file(version), ...more });
  };
  return { mesh, deploy, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

/** Starts two Coordinators, and waits until `two` has recovered from `one`. */
export async function recoveredPair(farm: CoordinatorFarm) {
  const [one, two] = [await farm.start({ name: 'one' }), await farm.start({ name: 'two' })];
  const first = await setFirst(one, [two.nodeKey]);
  await until(async () => (await two.view()).state === 'ready');
  return { one, two, ...first };
}

export async function sync(peer: Peer): Promise<void> {
  await Array.fromAsync(peer.sync({}));
}

/** Alice comes online and syncs with Bob, who has a post by Carol. Alice does not know Carol. */
export async function caughtUp(text: string) {
  const stack = new AsyncDisposableStack();
  const folder = stack.use(scratch());
  const relay = stack.adopt(await startRelay({ path: folder.file('relay.sqlite') }), (one) =>
    one.stop(),
  );
  const random = { ...systemRandom, fraction: () => 0 };
  const start = async (name: string) =>
    stack.adopt(await startPeer({ home: folder.file(name), relay: relay.url, random }), (one) =>
      one.stop(),
    );
  const add = async (peer: Peer, other: Peer, name: string) =>
    peer.addPeer({ publicKey: (await other.info()).publicKey, name });
  const [carol, bob, alice] = await Promise.all([start('carol'), start('bob'), start('alice')]);
  await carol.post({ text });
  await add(bob, carol, 'carol');
  await sync(bob);
  await add(bob, alice, 'alice');
  await sync(bob);
  await add(alice, bob, 'bob');
  await sync(alice);
  return { alice, bob, carol, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}
