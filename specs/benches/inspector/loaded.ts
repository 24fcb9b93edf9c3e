/** A program of `load.ts`, and whoever looks at it. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { WebSocket } from 'ws';
import { protocolsOf } from '../../../runtime/library/inspector/ui/session-protocols.ts';
import { sessionOf } from '../../support/inspector/session.ts';
import type { Who } from './load.ts';

const PROGRAM = fileURLToPath(new URL('load.ts', import.meta.url));

/** Resolves when its actors run. */
export async function startProgram(who: Who, nodeFlags: readonly string[] = []) {
  const child = spawn(process.execPath, [...nodeFlags, PROGRAM, who], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const next = async <Fact>(): Promise<Fact> => {
    const { value, done } = await lines.next();
    if (done === true)
      throw new Error(`The program of ${who} ended: ${child.exitCode ?? child.signalCode}.`);
    return JSON.parse(value) as Fact;
  };
  const { url } = await next<{ url: string }>();
  const send = (line: string): void => void child.stdin.write(`${line}\n`);
  return {
    url,
    pid: child.pid,
    send,
    /** What so many events take, sent as fast as they are handled, until who looks was told of them. */
    cpuSeconds: async (count) => {
      send(`flat ${count}`);
      return (await next<{ cpuSeconds: number }>()).cpuSeconds;
    },
    /** Handles `count` events, and returns the CPU seconds of all threads since the process started. */
    runBatch: async (count: number) => {
      send(`batch ${count}`);
      return (await next<{ cpuSeconds: number }>()).cpuSeconds;
    },
    [Symbol.asyncDispose]: async () => {
      const ended = once(child, 'exit');
      child.stdin.end();
      child.kill('SIGKILL');
      await ended;
    },
  };
}

/** What somebody was told. */
export interface Seen extends Disposable {
  readonly actors: ReadonlySet<string>;
  readonly events: number;
}

interface Report {
  readonly actors?: readonly { readonly path: string }[];
  readonly log?: readonly { readonly kind: string }[];
  readonly type: string;
  readonly sessionId?: string;
}

class Watching implements Seen {
  readonly actors = new Set<string>();
  events = 0;
  readonly #socket: WebSocket;

  constructor(socket: WebSocket) {
    this.#socket = socket;
    socket.on('message', (data) => this.#take(JSON.parse((data as Buffer).toString()) as Report));
  }

  #take({ type, actors, log, sessionId }: Report): void {
    if (type === '@xstate.actor' && sessionId !== undefined) this.actors.add(sessionId);
    if (type === '@xstate.event') this.events++;
    for (const { path } of actors ?? []) this.actors.add(path);
    if (type === 'delta') this.events += log?.filter(({ kind }) => kind === 'event').length ?? 0;
  }

  [Symbol.dispose](): void {
    this.#socket.terminate();
  }
}

/** Somebody who comes now: to our page's stream, or to a receiver's. */
export async function watch(who: 'ours' | 'stately', url: string): Promise<Seen> {
  const socket = who === 'ours' ? await live(url) : new WebSocket(url);
  const watching = new Watching(socket);
  await once(socket, 'open');
  if (who === 'ours') socket.send(JSON.stringify({ type: 'resume', cursor: 0 }));
  return watching;
}

/** The token is exchanged for the session first, as the page does. */
const live = async (url: string): Promise<WebSocket> =>
  new WebSocket(`ws://${new URL(url).host}/live`, protocolsOf(await sessionOf(url)));
