/** Admits requests to an app by their client's address and by basic authentication (RFC 7617). */
import { hash } from 'node:crypto';
import type { BlockList } from 'node:net';
import type { WorkerPool, WorkerTask } from '../../../actors/pool/ports.ts';
import type { GateSettings } from '../../../machines/workload/gate.schema.ts';
import { workerModule } from '../../system/pool/worker-module.ts';
import { addressList, isListed, networkOf } from '../origin.ts';
import type { PasswordCheck } from './htpasswd.worker.ts';

/** A client may try this many new passwords at once, and then one in each interval. */
const GUESSES_AT_ONCE = 10;
const GUESS_INTERVAL_MS = 2_000;
/** The checks of one app that may wait for the thread, and for how long. */
const CHECKS_MAX = 32;
export const CHECK_TIMEOUT_MS = 30_000;
/** The limit for each of the tables of clients and credentials. */
const REMEMBERED_MAX = 10_000;
/** Allows for the longest user name and password of htpasswd, which have 255 bytes each. */
const CREDENTIALS = /^authorization: basic +([A-Za-z\d+/]{1,684})={0,2}$/im;

export const GATE_REFUSALS = {
  address: ['MESH_ERR_EDGE_ADDRESS_DENIED', 'This app does not accept requests from your address.'],
  password: ['MESH_ERR_EDGE_PASSWORD_REQUIRED', 'This app needs a valid user name and password.'],
  throttled: ['MESH_ERR_EDGE_RATE_LIMIT', 'Too many passwords were tried.'],
  unchecked: ['MESH_ERR_EDGE_NO_TARGET', 'The server could not check the password.'],
} as const;

export type Verdict = 'admitted' | keyof typeof GATE_REFUSALS;

/** One thread for all apps, so that guessing cannot take more than a core. It exits when idle. */
let pool: Promise<WorkerPool> | undefined;

async function isPassword(check: PasswordCheck): Promise<boolean> {
  pool ??= import('../../system/pool/worker-pool.piscina.ts').then(({ createWorkerPool }) =>
    createWorkerPool({ threads: 1 }),
  );
  const module = workerModule('./htpasswd', import.meta.url);
  const task: WorkerTask<PasswordCheck, boolean> = { name: 'htpasswd', module, idempotent: true };
  return (await pool).run(task, check, { signal: AbortSignal.timeout(CHECK_TIMEOUT_MS) });
}

/** Evicts the entry that has not been set for the longest time. */
function remember<Value>(table: Map<string, Value>, key: string, value: Value): Value {
  table.delete(key);
  if (table.set(key, value).size > REMEMBERED_MAX) table.delete(table.keys().next().value ?? '');
  return value;
}

function splitLogin(line: string): [user: string, secret: string] {
  const [user = '', ...rest] = line.split(':');
  return [user, rest.join(':')];
}

export class Gate {
  readonly #addresses: BlockList | undefined;
  readonly #hashes: ReadonlyMap<string, string> | undefined;
  /** By a digest of the credentials. Repeating a password, even a wrong one, is not a guess. */
  readonly #verdicts = new Map<string, Verdict | Promise<Verdict>>();
  /** When each client has all its guesses again, in monotonic milliseconds. */
  readonly #restedAtMs = new Map<string, number>();
  #checks = 0;

  constructor({ allowFrom, basicAuth }: GateSettings) {
    this.#addresses = allowFrom && addressList(allowFrom);
    this.#hashes = basicAuth && new Map(basicAuth.map(splitLogin));
  }

  /** Returns a promise only while the password is being hashed. It never rejects. */
  check(address: string, headerLines: string, nowMs: number): Verdict | Promise<Verdict> {
    if (this.#addresses && !isListed(this.#addresses, address)) return 'address';
    if (this.#hashes === undefined) return 'admitted';
    const [, credentials] = CREDENTIALS.exec(headerLines) ?? [];
    if (credentials === undefined) return 'password';

    // Known passwords are refused too. Otherwise a throttled client could still recognize one.
    const client = networkOf(address);
    const restedAtMs = Math.max(nowMs, this.#restedAtMs.get(client) ?? 0) + GUESS_INTERVAL_MS;
    if (restedAtMs > nowMs + GUESSES_AT_ONCE * GUESS_INTERVAL_MS) return 'throttled';

    const key = hash('sha256', credentials);
    const known = this.#verdicts.get(key);
    if (known !== undefined) return remember(this.#verdicts, key, known);

    remember(this.#restedAtMs, client, restedAtMs);
    if (this.#checks >= CHECKS_MAX) return 'throttled';
    return remember(this.#verdicts, key, this.#verify(this.#hashes, credentials, key));
  }

  async #verify(hashes: ReadonlyMap<string, string>, credentials: string, key: string) {
    const [user, password] = splitLogin(Buffer.from(credentials, 'base64').toString());
    // An unknown user takes as long as a known one.
    const stored = hashes.get(user) ?? hashes.values().next().value ?? '';

    this.#checks++;
    try {
      const isValid = (await isPassword({ password, stored })) && hashes.has(user);
      return await remember(this.#verdicts, key, isValid ? 'admitted' : 'password');
    } catch {
      // The client and the access log get an error, and the next request tries again.
      this.#verdicts.delete(key);
      return 'unchecked';
    } finally {
      this.#checks--;
    }
  }
}
