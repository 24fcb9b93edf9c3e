/** Hashes passwords on one thread for all apps, so that guessing cannot take more than a core. */
import type { WorkerPool, WorkerTask } from '../../../actors/pool/ports.ts';
import { workerModule } from '../../system/pool/worker-module.ts';
import type { PasswordCheck } from './htpasswd.worker.ts';

const WAITING_MAX = 32;
export const CHECK_TIMEOUT_MS = 30_000;
/** The limit for each table of clients or credentials. */
const REMEMBERED_MAX = 10_000;

/** Evicts the entry that has not been set for the longest time. */
export function remember<Value>(table: Map<string, Value>, key: string, value: Value): Value {
  table.delete(key);
  if (table.set(key, value).size > REMEMBERED_MAX) table.delete(table.keys().next().value ?? '');
  return value;
}

type Outcome = 'valid' | 'invalid' | 'throttled' | 'unchecked';

interface Waiting {
  readonly site: string;
  readonly check: PasswordCheck;
  readonly resolve: (outcome: Outcome) => void;
}

/** The thread exits when it is idle. */
let pool: Promise<WorkerPool> | undefined;
let isHashing = false;
const waiting: Waiting[] = [];
/** How many passwords each site has tried that were not found to be valid. */
const guesses = new Map<string, number>();

const guessesOf = (site: string): number => guesses.get(site) ?? 0;

/**
 * Sites with fewer guesses go first, and a full queue drops the site with the most. Guessers
 * therefore wait for other clients, and not the other way round. Never rejects.
 */
export function checkPassword(network: string, check: PasswordCheck): Promise<Outcome> {
  // An IPv6 site has a /48, and with it 65,536 networks.
  const site = network.replace(/:[^:]*$/, '');
  remember(guesses, site, guessesOf(site) + 1);

  const { promise, resolve } = Promise.withResolvers<Outcome>();
  waiting.push({ site, check, resolve });
  waiting.sort((one, other) => guessesOf(one.site) - guessesOf(other.site));
  if (waiting.length > WAITING_MAX) waiting.pop()?.resolve('throttled');
  if (!isHashing) void hashWaiting();
  return promise;
}

async function hashWaiting(): Promise<void> {
  isHashing = true;
  for (let next = waiting.shift(); next; next = waiting.shift()) {
    // The client and the access log get an error, and the next request tries again.
    const outcome = await hashOnThread(next.check).catch(() => 'unchecked' as const);
    if (outcome === 'valid') remember(guesses, next.site, guessesOf(next.site) - 1);
    next.resolve(outcome);
  }
  isHashing = false;
}

async function hashOnThread(check: PasswordCheck): Promise<Outcome> {
  pool ??= import('../../system/pool/worker-pool.piscina.ts').then(({ createWorkerPool }) =>
    createWorkerPool({ threads: 1 }),
  );
  const module = workerModule('./htpasswd', import.meta.url);
  const task: WorkerTask<PasswordCheck, boolean> = { name: 'htpasswd', module, idempotent: true };
  const signal = AbortSignal.timeout(CHECK_TIMEOUT_MS);
  return (await (await pool).run(task, check, { signal })) ? 'valid' : 'invalid';
}
