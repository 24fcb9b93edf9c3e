/**
 * Requests to an edge on 127.0.0.1 until SIGTERM, four at a time, on connections that are kept. Prints one line
 * of JSON at the end. Arguments: the port, the path, and how many there are to be at least.
 */
import { Agent, get } from 'node:http';
import { setTimeout as wait } from 'node:timers/promises';
import { repetitions } from '../repetitions.ts';

/** Faults come early, and have to meet requests under way. After that four loops without a pause only take a core. */
const FLAT_OUT_MS = repetitions(4_000, 15_000);
const PAUSE_MS = 20;

const [port = '8080', path = '/', least = '0'] = process.argv.slice(2);
const agent = new Agent({ keepAlive: true, maxSockets: 4 });
const answers: Record<string, number> = {};
const failures: string[] = [];
let isOver = false;
let started = 0;

const request = (): Promise<void> =>
  new Promise((resolve) => {
    const fail = (found: string): void => {
      failures.push(found);
      resolve();
    };
    get({ host: '127.0.0.1', port, path, agent }, (response) => {
      let text = '';
      response
        .setEncoding('utf8')
        .on('data', (chunk: string) => (text += chunk))
        .on('error', (error) => fail(error.message))
        .on('end', () => {
          if (response.statusCode !== 200) fail(`${response.statusCode} ${text}`);
          else answers[text] = (answers[text] ?? 0) + 1;
          resolve();
        });
    }).on('error', (error) => fail(error.message));
  });

process.once('SIGTERM', () => (isOver = true));
await Promise.all(
  Array.from({ length: 4 }, async () => {
    while (!isOver || started < Number(least)) {
      started++;
      await request();
      if (performance.now() > FLAT_OUT_MS && started >= Number(least)) await wait(PAUSE_MS);
    }
  }),
);
process.stdout.write(`${JSON.stringify({ answers, failures: failures.slice(0, 100) })}\n`);
agent.destroy();
