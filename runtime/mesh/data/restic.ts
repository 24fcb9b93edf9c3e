/**
 * A wrapper around restic (0.14 or newer), which encrypts and deduplicates backups.
 * https://restic.readthedocs.io
 */
import { readFileSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { pause } from '../../../machines/kernel/clock.ts';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { systemClock } from '../../system/clock.system.ts';
import { dataError } from '../../workload/data/errors.ts';
import { orNull } from '../../workload/process/proc.ts';
import { TRANSFER_TIMEOUT_MS } from './data-control.ts';

/** Without a timeout, restic retries an unreachable target for many minutes. */
const RESPONSE_TIMEOUT_MS = 90_000;
/** restic never gives up on a stalled connection or mount, so it is stopped after this long without progress. */
const STALL_MS = 120_000;
/** Keep-alive messages and the Go runtime's wake-ups stay below this. */
const PROGRESS_BYTES_MIN = 32 * 1024;
const WATCH_MS = 500;
/**
 * The variables inherited from this process. The target and the passphrase are never among them.
 */
const INHERITED = /^(?:PATH|HOME|TMPDIR|SSH_AUTH_SOCK|SSL_CERT_(?:FILE|DIR)|(?:HTTPS?|NO)_PROXY)$/i;
const ALLOWED_VARIABLES = /^(?:RESTIC_PASSWORD|(?:AWS|B2|AZURE|GOOGLE|OS|RESTIC_REST)_\w+)$/;
const TAG = 'mycelium-mesh';
const PARTIAL_TAG = 'mycelium-mesh-partial';
const ALL_TAGS = [`--tag=${TAG}`, `--tag=${PARTIAL_TAG}`];
const RETENTION = ['--keep-last=10', '--keep-daily=7', '--keep-weekly=4', '--keep-monthly=12'];
const UNREADABLE = /Load\(<(?:data|index).*retrying.*(?:EOF|no such file)/;

const VANISHED = /Load\(<(?:data|index).*(?:not exist|no such file)/;

/**
 * Reads take no lock, so the removal of old backups can delete a file that restic is about to read.
 * A second attempt sees the files that replace it.
 */
async function retryIfVanished<Result>(read: () => Promise<Result>): Promise<Result> {
  try {
    return await read();
  } catch (error) {
    const isDamaged = error instanceof CodedError && error.details?.['isDamaged'] === true;
    if (!isDamaged && !VANISHED.test(String(error))) throw error;
    return read();
  }
}

export interface Backup {
  readonly id: string;
  /** When the backup was made (RFC 3339). */
  readonly at: string;
  /** See `meshIdOf`. */
  readonly mesh: string;
  readonly release: string;
  /** The format versions of the backup and of the fabric database in it. */
  readonly format: number;
  readonly fabric: number;
  /** Set if an app's data or package is missing from the backup. */
  readonly isPartial?: true;
  /** The volumes that are missing. The partial backups of 0.6.0 do not list them. */
  readonly lacks?: readonly string[];
}

/** Formats a target for display, without any embedded password. */
export const formatTarget = (target: string): string =>
  target.replace(/(\/\/[^/:@]*):[^/]*@/, '$1@');

/**
 * Resolves to true once a process has read and written almost nothing for `stallMs`, or to false when
 * it has exited.
 */
async function stalls(pid: number, stallMs: number, ended: AbortSignal, onWritten?: OnWritten) {
  for (let mark = 0, idleMs = 0; idleMs < stallMs; idleMs += WATCH_MS) {
    await pause(systemClock, WATCH_MS, ended);
    const counters = orNull(() => readFileSync(`/proc/${pid}/io`, 'latin1')) ?? '';
    const [, read, written] = /rchar: (\d+)\nwchar: (\d+)/.exec(counters) ?? [];
    if (ended.aborted || written === undefined) return false;
    onWritten?.(Number(written));
    const total = Number(read) + Number(written);
    if (total - mark >= PROGRESS_BYTES_MIN) [mark, idleMs] = [total, 0];
  }
  return true;
}

export type OnWritten = (bytes: number) => void;

/** All methods reject with MESH_ERR_BACKUP_TARGET. */
export class Restic {
  readonly target: string;
  stallMs = STALL_MS;
  readonly #env: Readonly<Record<string, string | undefined>>;
  readonly #signal: AbortSignal | undefined;

  /** Throws MESH_ERR_BACKUP_REFUSED if a variable is missing or unknown. */
  constructor(target: string, variables: Readonly<Record<string, string>>, signal?: AbortSignal) {
    this.target = formatTarget(target);
    const keys = target.startsWith('s3:') ? ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY'] : [];
    const needed = ['RESTIC_PASSWORD', ...keys];
    const missing = needed.filter((name) => !variables[name]);
    const unknown = Object.keys(variables).find((name) => !ALLOWED_VARIABLES.test(name));
    if (missing.length > 0 || unknown !== undefined)
      throw dataError(
        'MESH_ERR_BACKUP_REFUSED',
        `${this.target} ${unknown === undefined ? `needs ${missing.join(' and ')}` : `does not accept ${unknown}`}.`,
        { hint: `Pass these lines on stdin: ${needed.map((name) => `${name}=…`).join(', ')}.` },
      );
    const inherited = Object.entries(process.env).filter(([name]) => INHERITED.test(name));
    this.#env = { ...Object.fromEntries(inherited), ...variables, RESTIC_REPOSITORY: target };
    this.#signal = signal;
  }

  /**
   * Lists the backups, newest first. With `mayCreate`, initializes the repository if there is none.
   */
  list(mayCreate = false): Promise<readonly Backup[]> {
    return retryIfVanished(() => this.#list(mayCreate));
  }

  async #list(mayCreate: boolean): Promise<readonly Backup[]> {
    const quick = { timeout: RESPONSE_TIMEOUT_MS };
    const args = ['snapshots', '--json', '--no-lock', ...ALL_TAGS];
    const { stdout, stderr } = await this.#run('Opening', args, quick).catch(
      async (error: unknown) => {
        if (!mayCreate || !/unable to open config file/.test(String(error))) throw error;
        await this.#run('Creating', ['init'], quick);
        return { stdout: '[]', stderr: '' };
      },
    );
    // restic skips a damaged snapshot, which would make an older backup look like the newest.
    const damaged = /^.*(?:could not|failed to) load snapshot.*$|^Ignoring .*$/m.exec(stderr);
    if (damaged)
      throw dataError(
        'MESH_ERR_BACKUP_TARGET',
        `A backup in ${this.target} is damaged: ${damaged[0]}.`,
        {
          hint: "Remove its file from the target's `snapshots` directory to use the other backups.",
          details: { isDamaged: true },
        },
      );
    const found = JSON.parse(stdout) as { short_id: string; time: string; tags: string[] }[] | null;
    return (found ?? [])
      .map(({ short_id: id, time, tags }) => {
        const about = new URLSearchParams(tags.join('&'));
        const { mesh = '', release = '', format, fabric } = Object.fromEntries(about);
        return {
          id,
          at: new Date(time).toISOString(),
          mesh,
          release,
          format: Number(format),
          fabric: Number(fabric),
          ...(tags.includes(PARTIAL_TAG) && { isPartial: true as const }),
          ...(about.has('lacks') && { lacks: about.getAll('lacks') }),
        };
      })
      .toSorted((a, b) => b.at.localeCompare(a.at));
  }

  /**
   * Saves a directory as a backup. Resolves after checking that the target holds every blob its
   * backups refer to.
   */
  async save(folder: string, { isPartial, lacks = [], ...about }: Omit<Backup, 'id' | 'at'>) {
    const tags = [
      isPartial ? PARTIAL_TAG : TAG,
      ...Object.entries(about).map((pair) => pair.join('=')),
      ...lacks.map((volume) => `lacks=${volume}`),
    ].join(',');
    // Removes only the stale locks of processes that have exited.
    await this.#run('Opening', ['unlock']);
    const { stdout } = await this.#run(
      'Writing to',
      ['backup', '--json', '--quiet', '--force', `--tag=${tags}`, '.'],
      { cwd: folder },
    );
    const summary = JSON.parse(
      stdout.split('\n').findLast((line) => line.includes('"summary"')) ?? '',
    ) as {
      snapshot_id: string;
      total_bytes_processed: number;
      data_added: number;
    };
    await this.#run('Checking', ['check', '--quiet']);
    return {
      id: summary.snapshot_id.slice(0, 8),
      bytes: summary.total_bytes_processed,
      addedBytes: summary.data_added,
    };
  }

  /**
   * Removes the locks if all of them belong to these hosts, which are gone. restic itself waits
   * 30 minutes before it considers the lock of another host stale, and cannot remove single locks.
   */
  async removeLocksOf(hosts: readonly string[]): Promise<void> {
    if (hosts.length === 0) return;
    const read = async (...args: string[]): Promise<string> =>
      (await this.#run('Opening', [...args, '--no-lock'], { timeout: RESPONSE_TIMEOUT_MS })).stdout;
    await this.#run('Opening', ['unlock']);
    const locks = (await read('list', 'locks')).match(/^[0-9a-f]{64}$/gm) ?? [];
    for (const id of locks) {
      // A lock that cannot be read was probably just released by a live process.
      const text = await read('cat', 'lock', id).catch(() => '{}');
      if (!hosts.includes((JSON.parse(text) as { hostname?: string }).hostname ?? '')) return;
    }
    if (locks.length > 0) await this.#run('Unlocking', ['unlock', '--remove-all']);
  }

  /** The first of `backups` that has this volume. */
  async firstWith(volume: string, backups: readonly Backup[]): Promise<Backup | undefined> {
    for (const backup of backups.filter(({ lacks }) => !lacks?.includes(volume))) {
      // A complete backup has no volume that was created later, or deleted before.
      const args = ['ls', '--no-lock', backup.id, '/data'];
      const { stdout } = await retryIfVanished(() => this.#run('Opening', args));
      if (stdout.split('\n').includes(`/data/${volume}`)) return backup;
    }
    return undefined;
  }

  /**
   * Applies the retention policy. However long an app fails, the last complete backup stays, and so
   * does the last copy of each volume that the newest backup lacks.
   */
  async removeOld(): Promise<void> {
    const attempt = 'Removing old backups from';
    const policy = ['forget', '--dry-run', '--json', '--group-by=', ...ALL_TAGS, ...RETENTION];
    const { stdout } = await this.#run(attempt, policy);
    const groups = JSON.parse(stdout) as { remove: { short_id: string }[] | null }[];
    const old = groups.flatMap(({ remove }) => remove ?? []).map(({ short_id: id }) => id);
    if (old.length === 0) return;

    const backups = await this.list();
    const needed = [backups.find(({ isPartial }) => !isPartial)];
    for (const volume of backups[0]?.lacks ?? [])
      needed.push(await this.firstWith(volume, backups));
    const unneeded = old.filter((id) => needed.every((backup) => backup?.id !== id));
    if (unneeded.length > 0)
      await this.#run(attempt, ['forget', '--quiet', '--prune', ...unneeded]);
  }

  /** Replaces `folder` with the whole backup, or only the given paths, and verifies each file. */
  async restore(
    id: string,
    folder: string,
    only: readonly string[] = [],
    onWritten?: OnWritten,
  ): Promise<void> {
    const args = ['restore', id, '--no-lock', '--verify', `--target=${folder}`];
    await retryIfVanished(async () => {
      await rm(folder, { recursive: true, force: true });
      await mkdir(folder, { mode: 0o700 });
      await this.#run(
        `Reading the backup ${id} from`,
        [...args, ...only.map((path) => `--include=${path}`)],
        { onWritten },
      );
    });
  }

  async #run(
    attempt: string,
    args: readonly string[],
    {
      onWritten,
      ...options
    }: { cwd?: string; timeout?: number; onWritten?: OnWritten | undefined } = {},
  ) {
    const { execa } = await import('execa');
    // A cache would hide data that the target has lost.
    const running = execa('restic', ['--no-cache', ...args], {
      env: this.#env,
      extendEnv: false,
      stdin: 'ignore',
      reject: false,
      timeout: TRANSFER_TIMEOUT_MS,
      // On SIGINT, restic removes its lock before exiting.
      killSignal: 'SIGINT',
      ...(this.#signal && { cancelSignal: this.#signal }),
      ...options,
    });
    // For a local target, restic would spend a minute retrying a truncated or missing file.
    running.stderr.on('data', (text: Buffer) => {
      if (this.target.startsWith('/') && UNREADABLE.test(text.toString())) running.kill();
    });
    const ended = new AbortController();
    const stalled = stalls(running.pid ?? 0, this.stallMs, ended.signal, onWritten).then(
      (isStalled) => isStalled && running.kill(),
    );
    const { failed, cause, timedOut, isCanceled, stdout, stderr } = await running;
    ended.abort();
    const isStalled = await stalled;
    if (!failed && !running.nodeChildProcess.killed) return { stdout, stderr };
    if (codeOf(cause) === 'ENOENT')
      throw dataError('MESH_ERR_BACKUP_TARGET', 'Backups require restic, which is not installed.', {
        hint: 'Install it: apt-get install restic',
      });
    const lines =
      stderr
        .split(/\nIs there a repository|\ngithub\.com/)[0]
        ?.split('\n')
        .filter(Boolean) ?? [];
    const reasons = lines
      .filter((_, at) => at === 0 || at === lines.length - 1)
      .map((line) =>
        formatTarget(line)
          .replace(/^Fatal: /, '')
          .trim(),
      );
    if (isStalled) reasons.unshift(`the target stopped responding for ${this.stallMs / 1_000} s`);
    if (timedOut) reasons.unshift('the target did not respond');
    const why = isCanceled ? 'it was interrupted' : reasons.join('; ');
    const hint = HINTS.find(([pattern]) => pattern.test(stderr))?.[1];
    throw dataError(
      'MESH_ERR_BACKUP_TARGET',
      `${attempt} ${this.target} failed: ${why}.`,
      hint === undefined ? {} : { hint },
    );
  }
}

const HINTS: readonly (readonly [said: RegExp, hint: string])[] = [
  [/wrong password/, 'Use the passphrase of the first backup made to this target.'],
  [/no space left/, 'Free up space on that disk and try again.'],
  [
    /Host key|Permission denied \(/,
    'Make sure that the system user of the mesh can `ssh` to the target without a prompt.',
  ],
  [
    /contains errors|There were \d+ errors|ciphertext|Load\(<(?:data|index)/,
    'The target is damaged. Restore an earlier backup with --id (see `mesh backup ls`), and use another target for new backups.',
  ],
];
