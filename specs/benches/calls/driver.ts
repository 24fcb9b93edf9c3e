/**
 * Runs inside the namespace from `namespace.ts`. It starts each system on first use, plays the callers,
 * and answers each request of its parent with a figure. A wrong total ends the benchmark.
 */
import { spawn } from 'node:child_process';
import { Agent, request, type IncomingMessage } from 'node:http';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { getEachMessage, sendMessage } from 'execa';
import pg from 'pg';
import { freePort } from '../../support/mesh/free-port.ts';
import { startPostgres } from '../../support/postgres.ts';
import { eventually } from '../../support/until.ts';
import { secondsOf } from '../harness.ts';
import { startRestate } from './restate.ts';
import type { Kind, System } from './service.ts';
import { cpuMs, programTotal, writtenKb, type Meter } from './usage.ts';

export interface Request {
  readonly system: System;
  readonly kind: Kind;
  readonly figure: keyof Awaited<ReturnType<typeof start>>;
}

/** With four systems, six rounds and two rates, this makes a run of about three minutes. */
const ROUND_MS = 2_500;
const CALL_TIMEOUT_MS = 90_000;

if (process.pid !== 1 || Object.keys(networkInterfaces()).join() !== 'lo')
  throw new Error('The driver must run in its own namespaces. Use `npm run bench -- calls`.');

const postgres = await startPostgres({ settings: { fsync: 'on', synchronous_commit: 'on' } });
const agent = new Agent({ keepAlive: true, timeout: CALL_TIMEOUT_MS });

async function post(port: number, kind: Kind, key: number, amount: number): Promise<number> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const path = `/${kind}/${key}/add`;
    const headers = { 'content-type': 'application/json' };
    const call = request(
      { host: '127.0.0.1', port, method: 'POST', path, agent, headers },
      resolve,
    );
    call.on('timeout', () => call.destroy(new Error(`POST ${path} timed out.`)));
    call.on('error', reject).end(String(amount));
  });
  const body = await text(response);
  if (response.statusCode !== 200) throw new Error(`Status ${response.statusCode}: ${body}`);
  return Number(body);
}

async function newDatabase(name: string): Promise<string> {
  const client = new pg.Client(postgres.url);
  await client.connect();
  await client.query(`CREATE DATABASE ${name}`);
  await client.end();
  return new URL(name, postgres.url).href;
}

async function start(system: System, kind: Kind) {
  const servicePort = await freePort();
  const url = await newDatabase(`service${servicePort}`);
  const args = [join(import.meta.dirname, 'service.ts'), system, String(servicePort), url, kind];
  const env = {
    ...process.env,
    NODE_ENV: 'production',
    DO_NOT_TRACK: '1',
    RESTATE_LOGGING: 'ERROR',
  };
  const startService = () => spawn(process.execPath, args, { stdio: 'inherit', env });
  let service = startService();
  const port = system === 'Restate' ? await startRestate(servicePort) : servicePort;

  const totals = new Map<number, number>();
  function check(key: number, amount: number, answer: number): void {
    const total = (totals.get(key) ?? 0) + amount;
    if (answer !== total)
      throw new Error(`${system} answered ${answer}, but the total is ${total}.`);
    totals.set(key, total);
  }
  const add = async (key: number, amount: number) =>
    check(key, amount, await post(port, kind, key, amount));

  /** Adds nothing, so that a repeated attempt cannot change the total. */
  async function firstAnswer(): Promise<void> {
    let answer = Number.NaN;
    await eventually(async () => void (answer = await post(port, kind, 0, 0)));
    check(0, 0, answer);
  }

  /** Each caller waits for its reply and has its own keys, so the right answer is always known. */
  async function callsPerSecond(callers: number, keysEach: number): Promise<number> {
    const endMs = performance.now() + ROUND_MS;
    let calls = 0;
    async function caller(_: unknown, first: number): Promise<void> {
      for (let at = 0; performance.now() < endMs; at++, calls++)
        await add(first + callers * (at % keysEach), 1 + (at % 7));
    }
    const seconds = await secondsOf(() => Promise.all(Array.from({ length: callers }, caller)));
    return calls / seconds;
  }

  /** Counts the service and its database, but not the caller. */
  async function costPerCall(meter: Meter): Promise<number> {
    const database = system === 'Restate' ? 'restate-server' : 'postgres';
    const total = () => meter(service.pid as number) + programTotal(database, meter);
    const before = total();

    const endMs = performance.now() + ROUND_MS;
    let calls = 0;
    for (; performance.now() < endMs; calls++) await add(0, 1);
    return (total() - before) / calls;
  }

  await firstAnswer();
  return {
    cpuMs: () => costPerCall(cpuMs),
    writtenKb: () => costPerCall(writtenKb),
    manyCallers: () => callsPerSecond(64, 16),
    oneCaller: () => callsPerSecond(1, 1),
    /** Kills the service right after an answer. PostgreSQL and Restate's server keep running. */
    async restart(): Promise<number> {
      await add(0, 1);
      return await secondsOf(async () => {
        service.kill('SIGKILL');
        await new Promise((resolve) => service.once('exit', resolve));
        service = startService();
        await firstAnswer();
      });
    },
  };
}

const started: Partial<Record<`${System} ${Kind}`, Awaited<ReturnType<typeof start>>>> = {};
await sendMessage('ready');
for await (const message of getEachMessage()) {
  const { system, kind, figure } = message as Request;
  const figures = (started[`${system} ${kind}`] ??= await start(system, kind));
  await sendMessage(await figures[figure]());
}
// The kernel ends all other processes of the namespace.
process.exit();
