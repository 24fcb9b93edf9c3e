/** Relays and peers in processes of their own, so that a spec can kill them. Also their program. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { connectPeer } from '../../../runtime/gossip/peer/control-socket.ts';
import type { SyncStep } from '../../../runtime/gossip/peer/peer-control.ts';
import { peerPaths } from '../../../runtime/gossip/peer/peer-home.ts';
import { startPeer } from '../../../runtime/gossip/peer/start-peer.ts';
import { startRelay } from '../../../runtime/gossip/relay/relay.ts';
import { scratch } from '../scratch.ts';
import { fastClock } from './fast-clock.ts';

const PROGRAM = fileURLToPath(import.meta.url);

interface Program {
  readonly what: 'relay' | 'peer';
  readonly home: string;
  readonly originMs: number;
  readonly factor: number;
  readonly port?: number;
  readonly publicUrls?: readonly string[];
  readonly relay?: readonly string[];
  readonly reconciles?: boolean;
}

type Running = Awaited<ReturnType<typeof run>>;

async function run(program: Program) {
  const child = spawn(process.execPath, [PROGRAM, JSON.stringify(program)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(child, 'exit');
  const [output] = await Promise.race([
    once(createInterface({ input: child.stdout }), 'line') as Promise<[string]>,
    ended.then(() => Promise.reject(new Error(`The ${program.what} ended before it ran.`))),
  ]);
  return {
    /** What it said when it was ready. */
    said: output,
    pid: child.pid ?? 0,
    end: async (signal) => {
      if (child.exitCode === null && child.signalCode === null) child.kill(signal);
      await ended;
    },
  };
}

/** A peer that is on or off; its folder stays. */
export type PeerProcess = Awaited<ReturnType<typeof startPeerProcess>>;

export async function peerProcesses(factor: number, relayCount = 1, publicUrls: string[] = []) {
  const folder = scratch();
  const originMs = Date.now();
  const startRelay = (at: number, port = 0): Promise<Running> => {
    const home = folder.file(`relay-${at}`);
    mkdirSync(home, { recursive: true });
    return run({ what: 'relay', home, originMs, factor, port, publicUrls });
  };
  const relays = await Promise.all(Array.from({ length: relayCount }, (_, at) => startRelay(at)));
  const relayUrls = relays.map(({ said: output }) => output);
  const peers: PeerProcess[] = [];
  return {
    relayUrls,
    /** Of the first relay. */
    relayUrl: relayUrls[0] ?? '',
    /** Of all of them. */
    clock: fastClock(originMs, factor),
    /** The first, unless another one is named by its index. */
    killRelay: async (at = 0) => relays[at]?.end('SIGKILL'),
    /** On the port and the inboxes of before. */
    startRelay: async (at = 0) => {
      relays[at] = await startRelay(at, Number(new URL(relayUrls[at] ?? '').port));
    },
    /** A new peer; it knows those by their keys. */
    peer: async (name, knows = [], options = {}) => {
      const program: Program = {
        what: 'peer',
        home: folder.file(name),
        originMs,
        factor,
        relay: relayUrls,
        ...options,
      };
      const peer = await startPeerProcess(name, program);
      for (const one of knows) await peer.control.addPeer({ publicKey: one.key, name: one.name });
      peers.push(peer);
      return peer;
    },
    [Symbol.asyncDispose]: async () => {
      await Promise.all(peers.map((one) => one.stop()));
      await Promise.all(relays.map((relay) => relay.end('SIGTERM')));
      folder[Symbol.dispose]();
    },
  };
}

async function startPeerProcess(name: string, program: Program) {
  const { home } = program;
  let running = await run(program);
  const control = connectPeer(peerPaths(home).socket);
  const { publicKey: key } = await control.info();
  return {
    name,
    home,
    /** Public key in hex. */
    key,
    control,
    start: async () => {
      running = await run(program);
    },
    stop: () => running.end('SIGTERM'),
    /** SIGKILL; resolves when it is gone. */
    kill: () => running.end('SIGKILL'),
    /** Asks those that it knows, and resolves with how that ended. */
    sync: async () => {
      let last: SyncStep | undefined;
      for await (const step of control.sync({}, new AbortController().signal)) last = step;
      return last?.peers ?? [];
    },
    /** All texts, in the order in which they came. */
    texts: async () => {
      const texts: (string | null)[] = [];
      for (let after = 0; ;) {
        const rows = await control.messages({ after, limit: 1_000 });
        texts.push(...rows.map(({ text }) => text));
        const last = rows.at(-1);
        if (last === undefined) return texts;
        after = last.row;
      }
    },
  };
}

async function main(program: Program): Promise<void> {
  const clock = fastClock(program.originMs, program.factor);
  const { what, home, port = 0, publicUrls = [], relay = [], reconciles = true } = program;
  if (what === 'relay') {
    const running = await startRelay({ path: join(home, 'relay.sqlite'), port, publicUrls, clock });
    process.once('SIGTERM', () => void running.stop());
    process.stdout.write(`${running.url}\n`);
    return;
  }
  const peer = await startPeer({ home, relay, clock, reconciles });
  process.once('SIGTERM', () => void peer.stop());
  process.stdout.write('ready\n');
}

if (process.argv[1] === PROGRAM) await main(JSON.parse(process.argv[2] ?? '') as Program);
