/**
 * Tracks remote deployments whose result was not seen because the connection closed or the command
 * exited first.
 */
import { hash } from 'node:crypto';
import { mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { type Output } from '../../library/commands/output/output.ts';
import { jsonAfterGreeting } from './login-shell.ts';
import { meshCommand, outputOf, userFolder } from './ssh.ts';

interface PendingDeployment {
  readonly host: string;
  readonly app: string;
  readonly digest: string;
  /** The start time, by the server's clock. */
  readonly sinceMs: number;
  /** The local process that follows the deployment. */
  readonly pid: number;
}

/** The relevant fields of a `mesh history --json` row. */
interface Deployment {
  readonly digest: string;
  readonly version: string;
  readonly outcome: string;
  readonly startedAtMs: number;
}

function folder(): string {
  const path = join(userFolder(), 'under-way');
  mkdirSync(path, { recursive: true, mode: 0o700 });
  return path;
}

const pathOf = ({ host, app }: Pick<PendingDeployment, 'host' | 'app'>): string =>
  join(folder(), hash('sha256', `${host} ${app}`).slice(0, 32));

/** Records a deployment before it starts. */
export const recordPending = (pending: Omit<PendingDeployment, 'pid'>): void =>
  writeFileSync(pathOf(pending), JSON.stringify({ ...pending, pid: process.pid }), { mode: 0o600 });

/** Removes the record once the result has been seen. */
export const forgetPending = (pending: Pick<PendingDeployment, 'host' | 'app'>): void =>
  rmSync(pathOf(pending), { force: true });

/** Prints one line with the result of each recorded deployment on that server. */
export async function reportOutcomes(host: string, out: Output): Promise<void> {
  for (const path of records()) {
    const found = read(path);
    if (found?.host !== host || isAlive(found.pid)) continue;
    const { app, digest, sinceMs } = found;
    const command = meshCommand(['history', app, '--json']);
    const { output, status } = await outputOf(host, command);
    // Forget it first, so that an unreadable response cannot fail every later command.
    forgetPending(found);
    const history = status === 0 ? (jsonAfterGreeting(output, host) as readonly Deployment[]) : [];
    const last = history.find((one) => one.digest === digest && one.startedAtMs >= sinceMs);
    if (last?.outcome === 'pending') {
      writeFileSync(path, JSON.stringify(found), { mode: 0o600 });
      out.note(`The earlier deployment of ${app} ${last.version} is still in progress.`);
      continue;
    }
    out.note(
      last === undefined
        ? `The last deployment of ${app} had not started when the connection closed.`
        : `The last deployment of ${app} (${last.version}) finished after you disconnected: ${last.outcome}.`,
    );
  }
}

function records(): readonly string[] {
  try {
    return readdirSync(folder()).map((name) => join(folder(), name));
  } catch {
    // The directory is not writable, so nothing was recorded.
    return [];
  }
}

/** Returns undefined if another command has removed the record. */
function read(path: string): PendingDeployment | undefined {
  try {
    return JSON.parse(readFileSync(path, 'utf8')) as PendingDeployment;
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') rmSync(path, { force: true });
    return undefined;
  }
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
