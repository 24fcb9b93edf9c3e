/**
 * Forwards loopback ports without pasta, whose own forwarding loses the end of a transfer to a slow
 * reader. Debian 12's version withholds it. Debian 13's drops it if the reader has half-closed.
 */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { fileURLToPath } from 'node:url';
import type { Address } from '../../../actors/workload/ports/process.ts';
import { appUser } from './app-user.ts';

/** Every Debian system has it. A `perl` on the PATH may be a shim that needs the user's environment. */
const PERL = '/usr/bin/perl';
/** port-relay.pl has the system call numbers of these. */
const PERL_ARCHITECTURES = new Set(['x64', 'arm64']);
/** Node starts in a fraction of a second, unless the server is overloaded. */
const REPLY_TIMEOUT_MS = 30_000;
/** The relay's heap counts towards the instance's memory limit. */
const NODE_OPTIONS = ['--max-semi-space-size=1', '--v8-pool-size=1', '--disable-sigusr1'];

/** A host loopback port that is forwarded to a port of the instance. */
export interface Forward extends Address {
  readonly to: number;
}

export interface Forwards {
  readonly inward: readonly Forward[];
  /**
   * Host loopback ports that the instance can reach on its own loopback interface. `5432:10300`
   * makes the host's port 10300 available as 5432.
   */
  readonly outward: readonly (number | string)[];
  /** The NAT rules for an image's links. */
  readonly nat?: string;
}

/** The relays of a root mesh have a user of their own. With 0, they keep the mesh's user. */
export const relayUser = (): number => appUser('', 'port relay') ?? 0;

/** Returns the command that starts both relays for the network of `pid`, or null if Perl cannot. */
export function perlRelayCommand(pid: number, { outward }: Forwards): string[] | null {
  if (!PERL_ARCHITECTURES.has(process.arch) || !existsSync(PERL)) return null;
  const script = fileURLToPath(new URL('port-relay.pl', import.meta.url));
  return [PERL, script, process.arch, relayUser(), pid, ...outward].map(String);
}

export const nodeRelayCommand = (): string[] => [
  process.execPath,
  ...NODE_OPTIONS,
  fileURLToPath(new URL('port-relay.cjs', import.meta.url)),
  String(relayUser()),
];

/** Each function starts `nodeRelayCommand` with an IPC channel, in or outside the instance's network. */
interface RelayStarters {
  inside(): ChildProcess;
  outside(): ChildProcess;
}

/** Once the channel is closed, the relay runs for as long as it has a listener. */
function channelTo(relay: ChildProcess) {
  const ended = new AbortController();
  let output = '';
  relay.on('error', (error) => (output ||= error.message));
  relay.stderr
    ?.on('data', (chunk) => (output = `${output}${chunk}`.slice(0, 500)))
    .on('close', () => ended.abort());

  return {
    async ask(type: 'listen' | 'serve', address?: Address, listener?: Server) {
      const signal = AbortSignal.any([ended.signal, AbortSignal.timeout(REPLY_TIMEOUT_MS)]);
      // This process must not accept the relay's connections.
      listener?.on('connection', (early) => early.destroy());
      try {
        relay.send({ type, address }, listener, () => listener?.close());
        return (await once(relay, 'message', { signal }))[1] as Server | undefined;
      } catch (cause) {
        listener?.close();
        throw new Error(output.trim() || 'it did not respond', { cause });
      }
    },
    [Symbol.dispose]() {
      if (relay.connected) relay.disconnect();
      relay.stdout?.destroy();
      relay.stderr?.destroy();
    },
  };
}

/** Starts one relay for each direction that has ports, and resolves when they accept connections. */
export async function startNodeRelays({ inward, outward }: Forwards, start: RelayStarters) {
  using inside = channelTo(start.inside());
  using outside = outward.length > 0 ? channelTo(start.outside()) : null;

  for (const { host, port, to } of inward) {
    const listener = createServer().listen({ host, port, exclusive: true });
    await once(listener, 'listening');
    await inside.ask('serve', { host, port: to }, listener);
  }

  for (const ports of outward)
    for (const host of ['127.0.0.1', '::1'] as const) {
      const [port = 0, to = port] = String(ports).split(':').map(Number);
      // The instance may have taken the port for itself, and IPv6 may be disabled.
      const listener = await inside.ask('listen', { host, port });
      if (listener) await outside?.ask('serve', { host: '127.0.0.1', port: to }, listener);
    }
}
