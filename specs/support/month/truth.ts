/** Compares what each machine says with what is so, all the time, and keeps how long each untruth has lasted. */
import { existsSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { MESH_API } from '../../../runtime/mesh/control/operations.ts';
import { connectSocket } from '../../../runtime/system/socket/socket-client.ts';
import type { Computer } from './systems.ts';

const POLL_MS = 2_000;
/** Between these, a disk may be called full or not. */
const [FULL_BYTES, ROOMY_BYTES] = [2 ** 20, 2 ** 26];

export const controlOf = ({ root }: Computer) =>
  connectSocket(join(root, 'var/lib/mesh/mesh.sock'), MESH_API);

/** `members`: by the name that the mesh has for them. Of one that is starting, anything may be said. */
async function untruthsOf(
  witness: Computer,
  members: Map<string, Computer>,
  starting: Set<Computer>,
) {
  const control = controlOf(witness);
  const [servers, instances] = await Promise.all([control.machines(), control.ps()]);
  return servers.flatMap(({ name, state, problems, nodes }) => {
    const server = members.get(name);
    if (server === undefined || starting.has(server)) return [];
    const { bavail, bsize } = statfsSync(server.disk);
    const isCalledFull = problems.some((one) => one.includes('is full'));
    const isWrongOfDisk = isCalledFull ? bavail * bsize > ROOMY_BYTES : bavail * bsize < FULL_BYTES;
    const gone = instances
      .filter((one) => nodes.includes(one.node) && one.state === 'healthy' && one.pid !== null)
      .filter(({ pid }) => !server.isOn || !existsSync(join(server.root, 'proc', String(pid))));
    return [
      ...((state === 'silent') === server.isOn ? [`${name} is ${state}`] : []),
      ...(isWrongOfDisk ? [`the disk of ${name} is ${isCalledFull ? 'full' : 'not full'}`] : []),
      ...gone.map(({ instance }) => `${instance} is healthy`),
    ];
  });
}

/** The function that it returns ends it, and resolves to the untruth that has lasted longest. */
export function watchStatus(members: Map<string, Computer>, starting: Set<Computer>) {
  let longest = { said: 'nothing untrue', ms: 0 };
  let isOver = false;
  async function watch(place: number): Promise<void> {
    for (let since = new Map<string, number>(); !isOver; await wait(POLL_MS)) {
      const [name, witness] = [...members][place] ?? [];
      const nowMs = Date.now();
      const found =
        witness?.isOn && !starting.has(witness)
          ? await untruthsOf(witness, members, starting).catch(() => ['nothing'])
          : [];
      const output = found.map((one) => `${name} says: ${one}`);
      since = new Map(output.map((one) => [one, since.get(one) ?? nowMs]));
      for (const [one, sinceMs] of since)
        if (nowMs - sinceMs > longest.ms) longest = { said: one, ms: nowMs - sinceMs };
    }
  }
  const all = Promise.all([...members].map((_, place) => watch(place)));
  return async () => {
    isOver = true;
    await all;
    return longest;
  };
}
