/**
 * Finds the app that opened a loopback connection. The answer comes from the kernel, so the caller
 * cannot forge it.
 */
import { readFile } from 'node:fs/promises';
import type { Socket } from 'node:net';
import type { Command } from '../../../actors/workload/ports/certificates.ts';
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { appUser } from '../../workload/process/app-user.ts';
import { readBootId, readStat } from '../../workload/process/proc.ts';
import { confirm, membersOf } from '../../workload/process/process-group.ts';
import { dropOwned } from '../../workload/process/tcp-listeners.ts';

export interface CallerOptions {
  readonly fabric: Pick<Fabric, 'apps' | 'instances'>;
  readonly commands: { readonly running: readonly Command[] };
  readonly homeId: string;
}

/** The number of recent caller processes, which are checked first. */
const KNOWN_MAX = 64;

/**
 * Formats an endpoint as in proc_net_tcp(5). For an IPv6 socket, this is the tail of the longer
 * address.
 */
const endOf = (address = '', port = 0): string =>
  [
    Buffer.from(address.split('.').map(Number).toReversed()).toString('hex'),
    port.toString(16).padStart(4, '0'),
  ]
    .join(':')
    .toUpperCase();

/** Returns the user and inode of the peer socket, or undefined if it has closed. */
async function otherEnd(client: Socket) {
  const from = endOf(client.remoteAddress, client.remotePort);
  const to = endOf(client.localAddress, client.localPort);
  for (const [table, prefix] of [
    ['tcp', ''],
    ['tcp6', '0000000000000000FFFF0000'],
  ]) {
    const text = await readFile(`/proc/net/${table}`, 'latin1').catch((error: unknown) => {
      if (codeOf(error) === 'ENOENT') return '';
      throw error;
    });
    const at = text.indexOf(` ${prefix}${from} ${prefix}${to} `);
    if (at === -1) continue;
    const fields = text.slice(at + 1, text.indexOf('\n', at)).split(/\s+/);
    const [, , , , , , user = '', , inode = '0'] = fields;
    if (inode !== '0') return { user: Number(user), inode };
  }
  return undefined;
}

function hasSocket(pid: number, inode: string): boolean {
  const left = new Set([inode]);
  dropOwned(pid, left);
  return left.size === 0;
}

/**
 * If each app has its own user, the socket's owner identifies the app, even for jobs and commands.
 * Otherwise the processes of instances and commands are searched for the socket.
 */
export function createCallerFinder({ fabric, commands, homeId }: CallerOptions) {
  const users = new Map<number, string>();
  /** The instance and process start time, by pid. */
  const known = new Map<number, { readonly instance: string; readonly startTicks: number }>();
  return async (client: Socket): Promise<string | undefined> => {
    const end = await otherEnd(client);
    if (end === undefined) return undefined;
    if (end.user !== process.getuid?.()) {
      if (!users.has(end.user)) {
        users.clear();
        // The release command of a first deployment runs before the app exists.
        const apps = [...(await fabric.apps()), ...commands.running.map(({ app }) => app)];
        for (const app of apps) users.set(appUser(homeId, app) ?? -1, app);
      }
      return users.get(end.user);
    }
    const records = await fabric.instances();
    const running = records.flatMap(({ app, instance, process: leader }) =>
      leader && confirm(leader) ? [{ app, instance, leader }] : [],
    );
    const direct = running.find(({ leader }) => hasSocket(leader.pid, end.inode));
    if (direct !== undefined) return direct.app;
    // A command has no instance record, so its processes are identified only by their token.
    for (const { app, instance, token } of commands.running)
      running.push({
        app,
        instance,
        leader: { pid: -1, startTicks: 0, bootId: readBootId(), token },
      });
    for (const [pid, { instance, startTicks }] of known)
      if (readStat(pid)?.startTicks !== startTicks) known.delete(pid);
      else if (hasSocket(pid, end.inode))
        return running.find((one) => one.instance === instance)?.app;
    // Concurrent calls share one scan of all processes.
    const members = await Promise.all(running.map(({ leader }) => membersOf(leader, null)));
    for (const [at, { app, instance }] of running.entries()) {
      const member = members[at]?.find(({ pid }) => hasSocket(pid, end.inode));
      if (member === undefined) continue;
      if (known.size < KNOWN_MAX)
        known.set(member.pid, { instance, startTicks: member.startTicks });
      return app;
    }
    return undefined;
  };
}
