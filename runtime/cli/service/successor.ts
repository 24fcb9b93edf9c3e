/**
 * How one runtime replaces another without a gap. The old one starts the new one with its listening sockets and a
 * pipe between them:
 *
 *     new: ready PID      its settings are read
 *     old: go names       the state folder is free; its edge goes on. Earlier releases say only `go`, and never `named`
 *     new: serving        its edge accepts connections
 *     old: named          a service manager knows the new one as the service
 *     old: (end)          it has answered the last request
 *
 * Without a service manager the first process of all stays until the last one ends, so that a terminal or a container
 * sees one program. By a second pipe, which each runtime passes on to the next, it learns whom to send signals to, and
 * the exit code.
 */
import { spawn } from 'node:child_process';
import { writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import type { ListenAddress } from '../../edge/listen-address.ts';
import { machineSocketAddress, offerMachineSocket } from '../../mesh/servers/machine-socket.ts';
import { ownListenersAt } from '../../workload/process/tcp-listeners.ts';
import { cliError } from '../errors.ts';
import { EXIT } from '../exit-code.ts';
import { areSocketsHeld, isManaged, notifyManager, socketsFrom } from './systemd.ts';

/** Says how many sockets a runtime has from the one before it. */
const VARIABLE = 'MESH_SUCCESSOR';
/** Names the descriptor after those, at which other machines connect. */
const MACHINE_VARIABLE = 'MESH_SUCCESSOR_MACHINES';
const PIPE_FD = 3;
const LIFE_FD = 4;
const SOCKETS_FD = 5;
/** To read settings, and to open databases and find the instances again, on a busy machine. */
const WORD_MS = 60_000;

/** Node and the script to run. */
export type Program = readonly [node: string, script: string];

/** The runtime before this one. */
export interface Predecessor {
  readonly sockets: readonly ListenAddress[];
  /** Resolves when the state folder is free. MESH_ERR_CLI_UPGRADE where the other one goes on. */
  takeTurn(): Promise<void>;
  serving(): void;
  /** Tells why this one does not serve. */
  failed(error: unknown): void;
  /** Resolves when it has answered its last request, or is gone. */
  readonly drained: Promise<void>;
}

let isFirst = true;

/** Null for a runtime that replaces none. */
export function findPredecessor(): Predecessor | null {
  const count = process.env[VARIABLE];
  if (count === undefined) return null;
  delete process.env[VARIABLE];
  const machineFd = process.env[MACHINE_VARIABLE];
  delete process.env[MACHINE_VARIABLE];
  if (machineFd !== undefined) offerMachineSocket(Number(machineFd));
  isFirst = false;
  const pipe = new Socket({ fd: PIPE_FD, readable: true, writable: true });
  const drained = new Promise<void>((resolve) => void pipe.once('close', resolve));
  const wordOf = wordsFrom(pipe);
  const turn = wordOf('go');
  process.once('exit', (code) => say(LIFE_FD, `exit ${process.pid} ${code}`));
  const tell = (line: string): void => {
    // Once it is closed, its descriptor is that of another file, such as a database.
    if (!pipe.destroyed) say(PIPE_FD, line);
  };
  return {
    sockets: socketsFrom(SOCKETS_FD, Number(count)),
    takeTurn: async () => {
      tell(`ready ${process.pid}`);
      if ((await turn) === 'names' && isManaged()) wordOf('named', null).catch(giveWay);
    },
    serving: () => {
      say(LIFE_FD, `serving ${process.pid}`);
      tell('serving');
      // It may end before the other has drained.
      pipe.unref();
    },
    failed: (error) => tell(`failed ${error instanceof Error ? error.message : ''}`),
    drained,
  };
}

/**
 * The old runtime has died before the service manager knew of this one. The manager starts a third, which needs the
 * state folder. As after any crash, that one finds the instances again.
 */
function giveWay(): void {
  say(process.stderr.fd, 'The runtime before this one has died. The service is started again.');
  process.kill(process.pid, 'SIGKILL');
}

function say(fd: number, line: string): void {
  try {
    writeSync(fd, `${line.replaceAll('\n', ' ')}\n`);
  } catch {
    // Whoever is gone needs to be told nothing.
  }
}

/** Gives what waits for a line with that word, and resolves to its rest. Rejects where the other side ends first. */
function wordsFrom(pipe: Socket): (word: string, withinMs?: number | null) => Promise<string> {
  const heard = new Map<string, PromiseWithResolvers<string>>();
  const wordOf = (word: string): PromiseWithResolvers<string> => {
    const one = heard.get(word) ?? Promise.withResolvers<string>();
    // Nobody may wait for it.
    one.promise.catch(() => undefined);
    heard.set(word, one);
    return one;
  };
  const lines = createInterface({ input: pipe }).on('line', (line) => {
    const [word = '', ...rest] = line.split(' ');
    wordOf(word).resolve(rest.join(' '));
  });
  const ended = new Promise<void>((resolve) => void pipe.once('close', resolve));
  // Its end is told by `close`, also where the other side has not read its last word. Both emit the same error.
  for (const emitter of [pipe, lines]) emitter.on('error', () => undefined);
  pipe.once('end', () => pipe.destroy());
  return async (word, withinMs = WORD_MS) => {
    const late = Promise.withResolvers<void>();
    const timer = withinMs === null ? undefined : setTimeout(late.resolve, withinMs);
    const why = Promise.race([
      wordOf('failed').promise,
      ended.then(() => 'it ended'),
      late.promise.then(() => `it said nothing for ${WORD_MS / 1_000} s`),
    ]);
    try {
      return await Promise.race([
        wordOf(word).promise,
        why.then((found) => {
          throw cliError('MESH_ERR_CLI_UPGRADE', `The other runtime did not take part: ${found}.`);
        }),
      ]);
    } finally {
      clearTimeout(timer);
    }
  };
}

/** The runtime after this one. */
export interface Successor {
  readonly pid: number;
  /** Lets it take the state folder; resolves when it serves, and is the service. Rejects, and ends it, where it does not. */
  go(): Promise<void>;
  /** Tells it that this runtime has answered its last request. */
  drained(): void;
  /** Sends a signal to the runtime that serves at the time. */
  signal(name: NodeJS.Signals): void;
  /** Exit code of the last runtime; null where somebody else waits for that. */
  readonly ended: Promise<number> | null;
}

/**
 * Starts `program` with the arguments of this process, and the sockets that listen at `addresses`; resolves when it
 * has read its settings. MESH_ERR_CLI_UPGRADE where it does not.
 */
export async function startSuccessor(
  program: Program,
  addresses: readonly ListenAddress[],
): Promise<Successor> {
  const stays = isFirst && !isManaged();
  const sockets = ownListenersAt(addresses);
  const ofMachines = ownListenersAt([machineSocketAddress() ?? []].flat());
  const [node, ...args] = [program[0], ...process.execArgv, program[1], ...process.argv.slice(2)];
  // A service manager sees only the end of its own children: the shell ends at once, and leaves it this one.
  const command = stays ? [node, ...args] : ['/bin/sh', '-c', '"$@" &', 'sh', node, ...args];
  const child = spawn(command[0] ?? node, command.slice(1), {
    stdio: [
      ...(['inherit', 'inherit', 'inherit', 'pipe'] as const),
      stays ? 'pipe' : isFirst ? 'ignore' : LIFE_FD,
      ...[...sockets, ...ofMachines].map(({ fd }) => fd),
    ],
    env: {
      ...process.env,
      [VARIABLE]: String(sockets.length),
      ...(ofMachines.length > 0 && { [MACHINE_VARIABLE]: String(SOCKETS_FD + sockets.length) }),
      ...(areSocketsHeld() && { LISTEN_PID: 'before' }),
    },
  });
  // Its pipe ends, too.
  child.on('error', () => undefined);
  const pipe = child.stdio[PIPE_FD] as Socket;
  const wordOf = wordsFrom(pipe);
  const runtime = { pid: 0, exitCode: EXIT.failed };
  const signal = (name: NodeJS.Signals): void => {
    try {
      process.kill(runtime.pid, name);
    } catch {
      // It has ended, and so will this process.
    }
  };
  try {
    runtime.pid = Number(await wordOf('ready'));
  } catch (error) {
    // It goes no further without this one.
    pipe.destroy();
    throw error;
  }
  return {
    pid: runtime.pid,
    go: async () => {
      pipe.write('go names\n');
      try {
        await wordOf('serving');
      } catch (error) {
        signal('SIGKILL');
        throw error;
      }
      child.unref();
      await notifyManager(`MAINPID=${runtime.pid}`);
      pipe.write('named\n');
    },
    drained: () => void pipe.end(),
    signal,
    ended: stays ? followLife(child.stdio[LIFE_FD] as Socket, runtime) : null,
  };
}

/** Resolves with the exit code of the last runtime, once nobody holds the other end any more. */
async function followLife(
  pipe: Socket,
  runtime: { pid: number; exitCode: number },
): Promise<number> {
  for await (const line of createInterface({ input: pipe })) {
    const [word, pid, exitCode] = line.split(' ');
    if (word === 'serving') runtime.pid = Number(pid);
    // One that was replaced ends, too, once it has drained.
    else if (Number(pid) === runtime.pid) runtime.exitCode = Number(exitCode);
  }
  return runtime.exitCode;
}
