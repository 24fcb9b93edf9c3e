import { execFileSync, execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdir, writeFile } from 'node:fs/promises';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { statSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import type { WorkerPool } from '../../actors/pool/ports.ts';
import type { WorkerPoolFact } from '../../machines/pool/worker-pool.machine.ts';
import {
  createWorkerPool,
  createSupervisedWorkerPool,
  type WorkerPoolOptions,
} from '../../runtime/system/pool/worker-pool.piscina.ts';
import { TaskQueue, type Job } from '../../runtime/system/pool/task-queue.ts';
import { createWorkerThreads } from '../../runtime/system/pool/worker-threads.piscina.ts';
import { ONCE, REPEATABLE, checksOf, createCells } from '../support/pool-world.ts';
import { until } from '../support/until.ts';
import { VirtualClock } from '../support/virtual-clock.ts';
import type { PoolTask } from '../support/pool-tasks.worker.ts';
import { scratchPerSpec } from '../support/scratch-per-spec.ts';

const folder = scratchPerSpec();
/** Each run of a task leaves one byte in its log. */
const runsIn = (log: string): number => statSync(folder.file(log)).size;

/** A pool that is closed with its scope, and what it told. */
function createWorld(options: WorkerPoolOptions = {}) {
  const facts: WorkerPoolFact[] = [];
  const pool: WorkerPool = createWorkerPool({ ...options, onFact: (fact) => facts.push(fact) });
  return { pool, facts, [Symbol.asyncDispose]: () => pool.close() };
}

describe('WorkerPool.hashFile', () => {
  it.each([0, 1, 512 * 1024, 512 * 1024 + 1, 3_000_000])('hashes %i bytes', async (size) => {
    await using world = createWorld({ threads: 1 });
    const bytes = Buffer.alloc(size, 'mesh');
    await writeFile(folder.file('file'), bytes);
    const digest = createHash('sha256').update(bytes).digest('hex');
    expect(await world.pool.hashFile(folder.file('file'))).toEqual({ digest, bytes: size });
  });

  it('refuses a missing file, a folder, and a FIFO without a writer', async () => {
    await using world = createWorld({ threads: 1 });
    await mkdir(folder.file('folder'));
    execFileSync('mkfifo', [folder.file('fifo')]);
    for (const [name, reason] of [
      ['missing', 'ENOENT'],
      ['folder', 'not a regular file'],
      ['fifo', 'not a regular file'],
    ] as const)
      await expect(world.pool.hashFile(folder.file(name))).rejects.toMatchObject({
        code: 'MESH_ERR_POOL_FILE_UNREADABLE',
        details: { path: folder.file(name), reason },
      });
  });
});

describe('WorkerPool.verifySignatures', () => {
  it('returns one result per check, in order, even if callers share a batch', async () => {
    await using world = createWorld();
    const calls = [1, 15, 16, 64, 65, 300].map((count) => ({ count, bad: [0, count - 1] }));
    const verdicts = await Promise.all(
      calls.map(({ count, bad }) => world.pool.verifySignatures(checksOf(count, bad))),
    );
    for (const [index, { count, bad }] of calls.entries())
      expect(verdicts[index]).toEqual(
        Array.from({ length: count }, (_, check) => !bad.includes(check)),
      );
  });

  it('treats malformed keys and signatures as invalid, and accepts empty messages and calls', async () => {
    await using world = createWorld();
    const [good] = checksOf(1);
    if (!good) throw new Error('One check was made.');
    const checks = [
      { ...good, publicKey: new Uint8Array(31) },
      { ...good, signature: new Uint8Array(0) },
      { ...good, message: new Uint8Array(0) },
      good,
    ];
    expect(await world.pool.verifySignatures(checks)).toEqual([false, false, false, true]);
    expect(await world.pool.verifySignatures([])).toEqual([]);
  });
});

describe('WorkerPool.run', () => {
  it('returns the result, or a coded error with its code and details', async () => {
    await using world = createWorld({ threads: 1 });
    const value = { text: 'ä', list: [1, new Uint8Array([2])] };
    expect(await world.pool.run(ONCE, { do: 'echo', value })).toEqual(value);
    await expect(world.pool.run(ONCE, { do: 'failCoded' })).rejects.toMatchObject({
      code: 'MESH_ERR_SPEC_TASK',
      details: { at: 7 },
    });
  });

  it('fails with MESH_ERR_POOL_TASK_FAILED for uncoded errors and values that cannot be cloned', async () => {
    await using world = createWorld({ threads: 1 });
    const failed = { code: 'MESH_ERR_POOL_TASK_FAILED' };
    await expect(world.pool.run(ONCE, { do: 'failPlain' })).rejects.toMatchObject({
      ...failed,
      cause: { message: 'No code.' },
    });
    const value = (): void => {};
    await expect(world.pool.run(REPEATABLE, { do: 'echo', value })).rejects.toMatchObject(failed);
    await expect(world.pool.run(REPEATABLE, { do: 'failUnclonable' })).rejects.toMatchObject(
      failed,
    );
    expect(await world.pool.run(ONCE, { do: 'echo', value: 1 })).toBe(1);
    expect(world.pool.stats().retries).toBe(0);
  });

  it('moves buffers to a worker instead of copying them', async () => {
    await using world = createWorld({ threads: 1 });
    const bytes = new Uint8Array(1024);
    const transfer = [bytes.buffer];
    const filled = await world.pool.run(ONCE, { do: 'fill', bytes }, { transfer });
    expect(bytes.byteLength).toBe(0);
    expect(filled).toEqual(new Uint8Array(1024).fill(7));
  });

  it('reports progress at most every 50 ms', async () => {
    await using world = createWorld({ threads: 1 });
    const seen: number[] = [];
    const calls = await world.pool.run(
      ONCE,
      { do: 'report', forMs: 300 },
      { onProgress: (done) => seen.push(done) },
    );
    expect(calls).toBeGreaterThan(100);
    expect(seen.length).toBeGreaterThan(0);
    expect(seen.length).toBeLessThanOrEqual(7);
    expect(seen).toEqual(seen.toSorted((a, b) => a - b));
  });

  it("fails with the progress listener's error, and stops the task", async () => {
    await using world = createWorld({ threads: 1 });
    const onProgress = (): void => {
      throw new Error('Listener broke.');
    };
    const work = world.pool.run(ONCE, { do: 'report', forMs: 60_000 }, { onProgress });
    await expect(work).rejects.toThrow('Listener broke.');
    await until(() => world.pool.stats().running === 0, 'the work has ended');
  });
});

describe('cancelling', () => {
  const cancelled = { code: 'MESH_ERR_POOL_CANCELLED' };

  it('refuses work whose signal is aborted already', async () => {
    await using world = createWorld();
    const signal = AbortSignal.abort();
    await expect(world.pool.hashFile('/', { signal })).rejects.toMatchObject(cancelled);
    await expect(world.pool.verifySignatures(checksOf(1), { signal })).rejects.toMatchObject(
      cancelled,
    );
  });

  it('stops a running task, and a new worker takes the next task', async () => {
    await using world = createWorld({ threads: 1 });
    const cells = createCells();
    const stop = new AbortController();
    const work = world.pool.run(ONCE, { do: 'spin', cells }, { signal: stop.signal });
    await until(() => Atomics.load(cells, 0) > 0, 'the task spins');
    stop.abort();
    await expect(work).rejects.toMatchObject(cancelled);
    await until(() => world.pool.stats().workers === 0, 'its worker is gone');
    const count = Atomics.load(cells, 0);
    expect(await world.pool.run(ONCE, { do: 'echo', value: 'next' })).toBe('next');
    expect(Atomics.load(cells, 0)).toBe(count);
    expect(world.facts).toEqual([]);
  });

  it('removes a waiting task from the queue', async () => {
    await using world = createWorld({ threads: 1 });
    const cells = createCells();
    const first = world.pool.run(ONCE, { do: 'spin', cells });
    const stop = new AbortController();
    const second = world.pool.run(ONCE, { do: 'echo', value: 2 }, { signal: stop.signal });
    expect(world.pool.stats()).toMatchObject({ waitingTasks: 1, running: 1 });
    stop.abort();
    await expect(second).rejects.toMatchObject(cancelled);
    expect(world.pool.stats().waitingTasks).toBe(0);
    Atomics.store(cells, 1, 1);
    await first;
  });

  it('drops queued signatures without affecting other callers in the batch', async () => {
    await using world = createWorld();
    const stop = new AbortController();
    const dropped = world.pool.verifySignatures(checksOf(3), { signal: stop.signal });
    const kept = world.pool.verifySignatures(checksOf(2));
    stop.abort();
    await expect(dropped).rejects.toMatchObject(cancelled);
    expect(await kept).toEqual([true, true]);
  });
});

describe('task statistics', () => {
  it('include the outcomes and the queue time of each kind of task', async () => {
    const clock = new VirtualClock();
    await using world = createWorld({ threads: 1, clock });
    const [cells, stop] = [createCells(), new AbortController()];
    const ended = Promise.allSettled([
      world.pool.run(ONCE, { do: 'spin', cells }),
      world.pool.run(REPEATABLE, { do: 'failCoded' }),
      world.pool.run(ONCE, { do: 'echo', value: 1 }, { signal: stop.signal }),
      world.pool.verifySignatures(checksOf(2)),
    ]);
    await clock.advance(100);
    stop.abort();
    Atomics.store(cells, 1, 1);
    await ended;
    expect(world.pool.stats().tasks).toMatchObject({
      once: {
        outcomes: { succeeded: 1, failed: 0, cancelled: 1 },
        queueTime: { counts: [1, 0, 0, 0, 0, 0, 0, 0], sumMs: 0 },
      },
      repeatable: {
        outcomes: { succeeded: 0, failed: 1, cancelled: 0 },
        queueTime: { counts: [0, 0, 0, 1, 0, 0, 0, 0], sumMs: 100 },
      },
      'verify-signatures': { outcomes: { succeeded: 1 }, queueTime: { sumMs: 1 } },
    });
  });
});

describe('a small task', () => {
  it.each([
    [false, 1],
    [true, 0],
  ])('with runsSmallTasksInline %s starts %i threads', async (runsSmallTasksInline, workers) => {
    await using world = createWorld({ runsSmallTasksInline });
    expect(await world.pool.run({ ...ONCE, isSmall: true }, { do: 'echo', value: 7 })).toBe(7);
    expect(world.pool.stats().workers).toBe(workers);
  });
});

describe('a full queue', () => {
  const busy = { code: 'MESH_ERR_POOL_BUSY', retryable: true };

  it('refuses the next task, and reports when it fills and when it drains', async () => {
    await using world = createWorld({ threads: 1, waitingTasksMax: 2 });
    const cells = createCells();
    const echo = (value: number) => world.pool.run(ONCE, { do: 'echo', value });
    const accepted = [world.pool.run(ONCE, { do: 'spin', cells }), echo(1), echo(2)];
    await expect(echo(3)).rejects.toMatchObject(busy);
    await expect(echo(4)).rejects.toMatchObject(busy);
    expect(world.pool.stats()).toMatchObject({ waitingTasks: 2, refusals: 2 });
    Atomics.store(cells, 1, 1);
    expect((await Promise.all(accepted)).slice(1)).toEqual([1, 2]);
    expect(world.facts).toEqual([{ type: 'queue.filled', waiting: 2 }, { type: 'queue.drained' }]);
  });
});

const closed = { code: 'MESH_ERR_POOL_CLOSED' };

/** Prints the value of `expression` in a process that makes a pool and does not close it. */
async function runScript(expression: string): Promise<string> {
  const url = new URL('../../runtime/system/pool/worker-pool.piscina.ts', import.meta.url).href;
  const script = `
    import { enableCompileCache } from 'node:module';
    import { createWorkerPool } from ${JSON.stringify(url)};
    enableCompileCache('cache');
    const pool = createWorkerPool();
    console.log(${expression});`;
  const { stdout } = await promisify(execFile)(
    process.execPath,
    ['--input-type=module', '-e', script],
    // The run's own compile cache would take precedence.
    { cwd: folder.file('.'), env: { ...process.env, NODE_COMPILE_CACHE: undefined } },
  );
  return stdout;
}

describe('closing a pool', () => {
  it('waits for accepted tasks, leaves no thread, and refuses later tasks', async () => {
    const pool = createWorkerPool({ threads: 1 });
    const cells = createCells();
    const work = [
      pool.run(ONCE, { do: 'spin', cells }),
      pool.run(ONCE, { do: 'echo', value: 'waited' }),
      pool.verifySignatures(checksOf(3)),
    ];
    const closing = pool.close();
    await expect(pool.hashFile('/etc/hostname')).rejects.toMatchObject(closed);
    await expect(pool.verifySignatures(checksOf(1))).rejects.toMatchObject(closed);
    Atomics.store(cells, 1, 1);
    await closing;
    expect((await Promise.all(work)).slice(1)).toEqual(['waited', [true, true, true]]);
    expect(pool.stats()).toMatchObject({ workers: 0, running: 0, waitingTasks: 0 });
    expect(pool.close()).toBe(pool.close());
  });

  it('stops unfinished tasks at the deadline', async () => {
    const pool = createWorkerPool({ threads: 1, closeTimeoutMs: 30 });
    const [first, second] = [createCells(), createCells()];
    const work = [
      pool.run(ONCE, { do: 'spin', cells: first }),
      pool.run(ONCE, { do: 'spin', cells: second }),
    ].map((task) => expect(task).rejects.toMatchObject(closed));
    await until(() => Atomics.load(first, 0) > 0, 'the first spins');
    await pool.close();
    await Promise.all(work);
    const count = Atomics.load(first, 0);
    expect(pool.stats().workers).toBe(0);
    expect([Atomics.load(first, 0), Atomics.load(second, 0)]).toEqual([count, 0]);
  });

  it('refuses to start threads again', async () => {
    const { pool, threads } = createSupervisedWorkerPool();
    await pool.close();
    await expect(threads.start(never)).rejects.toMatchObject(closed);
  });
});

describe('threads', () => {
  it('start with the first task and exit when idle', async () => {
    const pool = createWorkerPool({ idleTimeoutMs: 20 });
    expect(pool.stats().workers).toBe(0);
    await pool.run(ONCE, { do: 'echo', value: 1 });
    await pool.verifySignatures(checksOf(1));
    await until(() => pool.stats().workers === 0, 'the idle threads are gone');
    expect(await pool.run(ONCE, { do: 'echo', value: 2 })).toBe(2);
    expect(pool.stats().workerDeaths).toBe(0);
    await pool.close();
  });

  it('do not keep a process alive that forgot to close its pool', async () => {
    const stdout = await runScript('(await pool.hashFile(process.execPath)).bytes');
    expect(Number(stdout)).toBeGreaterThan(1_000_000);
  });

  it('share the compile cache of a main thread that enabled one', async () => {
    const task = `{ name: 'find', module: new URL(${JSON.stringify(ONCE.module)}) }`;
    const stdout = await runScript(`await pool.run(${task}, { do: 'findCompileCache' })`);
    expect(stdout.trim()).toMatch(/^\/.*\/cache(\/|$)/);
  });
});

describe('signature batches', () => {
  it('are sent after 1 ms, or immediately at 16 checks', async () => {
    const clock = new VirtualClock();
    const pool = createWorkerPool({ clock });
    const few = pool.verifySignatures(checksOf(15));
    expect(pool.stats()).toMatchObject({ waitingChecks: 15, running: 0 });
    await clock.advance(0.9);
    expect(pool.stats()).toMatchObject({ waitingChecks: 15, running: 0 });
    await clock.advance(0.1);
    expect(pool.stats()).toMatchObject({ waitingChecks: 0 });
    expect(await few).toHaveLength(15);
    const many = pool.verifySignatures(checksOf(16));
    expect(pool.stats()).toMatchObject({ waitingChecks: 0, running: 1 });
    expect(await many).toHaveLength(16);
    expect(clock.pending).toBe(0);
    await pool.close();
  });

  it('hold at most 64 checks and about 1 MiB of messages', async () => {
    const pool = createWorkerPool({ clock: new VirtualClock(), threads: 2 });
    const checks = pool.verifySignatures(checksOf(130));
    expect(pool.stats()).toMatchObject({ waitingChecks: 2, running: 2 });
    const message = new Uint8Array(700_000);
    const large = pool.verifySignatures(checksOf(20).map((check) => ({ ...check, message })));
    expect(pool.stats()).toMatchObject({ waitingChecks: 18, running: 4 });
    await pool.close();
    expect(await checks).toHaveLength(130);
    expect(await large).toEqual(Array.from({ length: 20 }, () => false));
  });
});

describe('a pool without threads', () => {
  it('queues tasks for its outage time, then rejects them with MESH_ERR_POOL_UNAVAILABLE', async () => {
    const clock = new VirtualClock();
    const { pool } = createSupervisedWorkerPool({ clock, outageMs: 1000, waitingTasksMax: 2 });
    const gone = { code: 'MESH_ERR_POOL_UNAVAILABLE', retryable: true };
    const work = [
      pool.run(ONCE, { do: 'echo', value: 1 }),
      pool.hashFile('/etc/hostname'),
      pool.verifySignatures(checksOf(2)),
    ].map((task) => expect(task).rejects.toMatchObject(gone));
    await expect(pool.hashFile('/')).rejects.toMatchObject({ code: 'MESH_ERR_POOL_BUSY' });
    await clock.advance(999);
    expect(pool.stats()).toMatchObject({ waitingTasks: 2, waitingChecks: 2 });
    await clock.advance(1);
    await Promise.all(work);
    expect(clock.pending).toBe(0);
    await pool.close();
  });

  it('limits the queued signatures, but accepts one large call if the queue is empty', async () => {
    const { pool } = createSupervisedWorkerPool({
      clock: new VirtualClock(),
      waitingChecksMax: 10,
    });
    const accepted = expect(pool.verifySignatures(checksOf(12))).rejects.toMatchObject(closed);
    const refused = pool.verifySignatures(checksOf(1));
    await expect(refused).rejects.toMatchObject({ code: 'MESH_ERR_POOL_BUSY' });
    await pool.close();
    await accepted;
  });
});

const died = { code: 'MESH_ERR_POOL_WORKER_DIED', retryable: true };
const never = new AbortController().signal;

describe('a worker that dies under its task', () => {
  it('is replaced, and a repeatable task is retried once', async () => {
    await using world = createWorld({ threads: 1 });
    const log = folder.file('runs');
    expect(await world.pool.run(REPEATABLE, { do: 'exit', log, deaths: 1 })).toBe(2);
    expect(world.facts).toEqual([{ type: 'worker.died', reason: 'exit code 3' }]);
    expect(world.pool.stats()).toMatchObject({ workerDeaths: 1, retries: 1 });
  });

  it.each([
    { name: 'exits', task: { do: 'exit', deaths: 9 } },
    { name: 'runs out of memory', task: { do: 'exhaustMemory' } },
    { name: 'throws out of band', task: { do: 'throwLater' } },
  ] as const)('fails the task if it $name twice, and the pool keeps working', async ({ task }) => {
    await using world = createWorld({ threads: 1, heapMibMax: 32 });
    const work = world.pool.run(REPEATABLE, { ...task, log: folder.file('runs') });
    await expect(work).rejects.toMatchObject(died);
    expect(runsIn('runs')).toBe(2);
    expect(world.facts.map(({ type }) => type)).toEqual(['worker.died', 'worker.died']);
    expect(await world.pool.run(ONCE, { do: 'echo', value: 1 })).toBe(1);
  });

  it('immediately fails a task that is not repeatable or whose buffers were transferred', async () => {
    await using world = createWorld({ threads: 1 });
    const task = (name: string) => ({ do: 'exit', log: folder.file(name), deaths: 9 }) as const;
    await expect(world.pool.run(ONCE, task('once'))).rejects.toMatchObject(died);
    const transfer = [new ArrayBuffer(8)];
    await expect(world.pool.run(REPEATABLE, task('moved'), { transfer })).rejects.toMatchObject(
      died,
    );
    expect([runsIn('once'), runsIn('moved')]).toEqual([1, 1]);
  });

  it('does not fail the tasks that shared the worker: each is retried alone', async () => {
    const threads = createWorkerThreads({ threads: 1 }, () => {});
    const nothing = (): void => {};
    const queue = new TaskQueue({
      clock: new VirtualClock(),
      waitingMax: 9,
      onRoom: nothing,
      onFilled: nothing,
      onDrained: nothing,
    });
    queue.attach(threads);
    const begin = (payload: PoolTask): Promise<unknown> =>
      new Promise((resolve, reject) => {
        const order = () => ({ module: ONCE.module, payload, transfer: [] });
        const job: Job = {
          name: 'job',
          kind: 'job',
          queuedAtMs: 0,
          lane: 'verify',
          isRepeatable: true,
          toMessage: order,
          resolve,
          reject,
        };
        queue.begin(job);
      });
    const innocent = begin({ do: 'throwLater', log: folder.file('innocent') });
    const poison = begin({ do: 'exit', log: folder.file('poison'), deaths: 9 });
    await Promise.all([innocent, poison].map((work) => expect(work).rejects.toMatchObject(died)));
    expect([runsIn('poison'), runsIn('innocent')]).toEqual([2, 2]);
    await threads.end();
  });
});

describe('threads that exit or break', () => {
  it('retry repeatable tasks, keep queued tasks, and fail the rest', async () => {
    const { pool, threads } = createSupervisedWorkerPool({ threads: 2 });
    await threads.start(never);
    const [repeatable, once] = [createCells(), createCells()];
    const again = pool.run(REPEATABLE, { do: 'spin', cells: repeatable });
    const lost = expect(pool.run(ONCE, { do: 'spin', cells: once })).rejects.toMatchObject(died);
    const waiting = pool.run(ONCE, { do: 'echo', value: 'waited' });
    const verdicts = pool.verifySignatures(checksOf(40));
    await until(() => Atomics.load(once, 0) > 0 && Atomics.load(repeatable, 0) > 0, 'both spin');
    await threads.end();
    await lost;
    Atomics.store(repeatable, 1, 1);
    await threads.start(never);
    expect(await again).toBeGreaterThan(0);
    expect(await waiting).toBe('waited');
    expect(await verdicts).toHaveLength(40);
    await pool.close();
  });

  it('report that they are broken when no worker can start, and leave no task pending', async () => {
    const entry = new URL('./no-such-module.ts', import.meta.url);
    const facts: WorkerPoolFact[] = [];
    const onFact = (fact: WorkerPoolFact): void => void facts.push(fact);
    const { pool, threads } = createSupervisedWorkerPool({ entry, onFact, outageMs: 20 });
    await threads.start(never);
    const hash = pool.hashFile('/etc/hostname');
    await expect(hash).rejects.toMatchObject({ code: 'MESH_ERR_POOL_UNAVAILABLE' });
    expect(facts).toMatchObject([
      { type: 'pool.broken', cause: { code: 'MESH_ERR_POOL_BROKEN', cause: {} } },
    ]);
    const broken = { code: 'MESH_ERR_POOL_BROKEN', retryable: true };
    await expect(threads.start(never)).rejects.toMatchObject(broken);
    await pool.close();
  });

  it('can fail only the tasks while no worker can start, and then run the next ones', async () => {
    const entry = pathToFileURL(folder.file('installed-later.mjs'));
    const { pool, threads } = createSupervisedWorkerPool({ entry, replacesBrokenThreads: true });
    const reported: WorkerPoolFact[] = [];
    threads.watch((fact) => reported.push(fact));
    await threads.start(never);
    const cause = { message: expect.stringContaining('installed-later.mjs') };
    await expect(pool.hashFile(import.meta.filename)).rejects.toMatchObject({ cause });
    await expect(pool.verifySignatures(checksOf(1))).rejects.toMatchObject({ cause });
    const worker = import.meta.resolve('../../runtime/system/pool/task.worker.ts');
    await writeFile(entry, `export { default } from '${worker}';`);
    expect(await pool.verifySignatures(checksOf(1))).toEqual([true]);
    expect(reported).toEqual([]);
    await pool.close();
  });
});
