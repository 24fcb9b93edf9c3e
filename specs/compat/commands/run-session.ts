/** Runs the commands of a session, and collects their JSON and exit codes. */
import { spawn } from 'node:child_process';
import { chmodSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../../support/mesh/free-port.ts';
import { openLab } from '../../support/mesh/lab.ts';
import { minimalEnv } from '../../support/run-folder.ts';
import { put, scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';
import type { Results } from '../recording.ts';
import { ROOT, dependOn } from '../releases.ts';
import type { Session, Step } from './sessions.ts';

/** One value, or a list with one value per line. Output that is not JSON is returned as text. */
function parse(text: string): unknown {
  for (const json of [text, `[${text.trim().replaceAll('\n', ',')}]`])
    try {
      return text.trim() === '' ? null : JSON.parse(json);
    } catch {
      // Try the next format.
    }
  return text;
}

function start(command: readonly string[], options, stdio = []) {
  const child = spawn(command[0], command.slice(1), {
    ...options,
    stdio: ['pipe', 'pipe', 'pipe', ...stdio],
  });
  const running = { child, stdout: '', stderr: '', hasEnded: false };
  for (const name of ['stdout', 'stderr'])
    child[name].setEncoding('utf8').on('data', (text) => (running[name] += text));
  child.on('exit', () => setImmediate(() => (running.hasEnded = true)));
  child.stdin.on('error', () => undefined);
  return running;
}

async function stop(running): Promise<void> {
  running.child.kill('SIGTERM');
  await until(() => running.hasEnded, `${running.child.spawnargs} ends`);
}

/** Starts a process that runs one `mesh` command after the other. */
export function startCommandLoop(checkout: string, options) {
  const program = join(import.meta.dirname, 'command-loop.ts');
  const loop = start([process.execPath, program, checkout], options, ['ipc']);

  async function run(args: readonly string[]) {
    loop.stdout = loop.stderr = '';
    loop.child.send(args);
    await until(
      () => /\0\d+\n$/.test(loop.stdout) || loop.hasEnded,
      () => `mesh ${args.join(' ')}: ${loop.stderr}`,
    );
    const [stdout, exitCode] = loop.stdout.split('\0');
    return { exitCode: Number(exitCode), stdout, stderr: loop.stderr };
  }
  return { run, [Symbol.asyncDispose]: () => stop(loop) };
}

/** `problems` lists the steps that failed or succeeded unexpectedly. */
export async function runSession(session: Session) {
  await using stack = new AsyncDisposableStack();
  const folder = stack.use(scratch());
  chmodSync(folder.path, 0o755);
  dependOn(ROOT, folder.path);
  put(folder.path, session.files ?? {});
  const lab = session.servers && stack.use(openLab(session.servers));
  const env = {
    ...minimalEnv(),
    PATH: `${folder.file('bin')}:${process.env['PATH']}`,
    HOME: folder.path,
    MESH_HOME: folder.file('home'),
    MESH_APPS_DIR: folder.file('apps'),
    MESH_AUTHORIZED_KEYS: folder.file('authorized_keys'),
  };
  const options = { cwd: folder.path, env };
  const variables = { HERE: folder.path, PORT: await freePort() };
  const loop = stack.use(startCommandLoop(ROOT, options));
  const services = new Map();

  async function inLoop(args) {
    const { exitCode, stdout } = await loop.run(args);
    return { exitCode, json: parse(stdout) };
  }

  async function inProcess(args, { input, service, server, inside = [] }: Step) {
    const before = server
      ? [
          ...lab.machines[server - 1].inside,
          'env',
          `MESH_HOME=home-${server}`,
          `MESH_APPS_DIR=${env.MESH_APPS_DIR}-${server}`,
        ]
      : inside;
    const running = start(
      [...before, process.execPath, join(ROOT, 'runtime/cli/main.ts'), ...args],
      options,
    );
    stack.defer(() => stop(running));
    services.set(service, running);
    running.child.stdin.end(input);
    const hasReported = () => {
      const json = service && running.stdout.endsWith('\n') && parse(running.stdout);
      return typeof json === 'object' && !json?.error;
    };
    await until(
      () => running.hasEnded || hasReported(),
      () => `mesh ${args.join(' ')}: ${running.stdout}${running.stderr}`,
    );
    return { exitCode: running.child.exitCode ?? 0, json: parse(running.stdout) };
  }

  const results: Results = new Map();
  const problems: string[] = [];
  const counts = new Map<string, number>();
  for (const entry of session.steps) {
    if (typeof entry === 'function') {
      const stopService = (name) => stop(services.get(name));
      try {
        await entry({ ...options, stack, variables, stop: stopService });
      } catch (cause) {
        // A command that failed earlier is the likely reason.
        throw new Error([cause.message, ...problems].join('\n'), { cause });
      }
      continue;
    }
    const [line, step = {}] = [entry].flat() as [string, Step?];
    counts.set(line, (counts.get(line) ?? 0) + 1);
    const words = line
      .split(' ')
      .map((word) => word.replaceAll(/\$([A-Z]+)/g, (_, name) => variables[name]));
    const run = step.input || step.service || step.server || step.inside ? inProcess : inLoop;
    let result;
    await until(
      async () => {
        result = await run(['--json', ...words], step);
        // After a failed step, the condition may never hold.
        return (
          !step.until || problems.length > 0 || (result.exitCode === 0 && step.until(result.json))
        );
      },
      () => `mesh ${line}: ${JSON.stringify(result)}`,
    );
    const { exitCode, json } = result;
    if ((exitCode !== 0) !== (step.fails === true)) {
      problems.push(`mesh ${line} exits with ${exitCode}: ${JSON.stringify(json)}`);
      continue;
    }
    Object.assign(variables, step.save?.(json));
    const label = counts.get(line) === 1 ? line : `${line} (${counts.get(line)})`;
    // The details and causes of an error are for people.
    const value = json?.error?.code
      ? { error: { ...json.error, details: undefined, cause: undefined } }
      : (step.pick?.(json) ?? json);
    results.set(label, JSON.parse(JSON.stringify({ exitCode, json: value })));
  }
  return { results, problems };
}
