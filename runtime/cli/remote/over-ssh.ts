/**
 * `mesh --host USER@MACHINE COMMAND…`: runs `mesh COMMAND…` there, with the streams of this process. Files of here that it names are sent
 * first.
 */
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { cliError } from '../errors.ts';
import { EXIT, type ExitCode } from '../exit-code.ts';
import { onSignals } from '../signals.ts';
import { readFileOrStdin } from '../stdin.ts';
import { type CommandLine, parseCommandLine } from './command-line.ts';
import { type ThereOptions } from './named-files.ts';
import { type Target } from './host.ts';
import { meshCommand, startSsh } from './ssh.ts';
import { forgetUnderWay, noteUnderWay, reportEnds } from './under-way.ts';

/** About files or programs of the machine where somebody sits, or typed by programs there, unless `mesh --host` is typed. */
const STAYS_HERE =
  /^(build|complet(e|ion)|convert|dev|explain|help|init|inspect open|keygen|machine .*|(coordinator|peer|relay) start|up|version|access shell|git (deploy|receive-pack)|receive)$/;
/** Has the other machine as its `--host`, and runs here. */
const ABOUT_HOST = 'setup';

/** The exit code is that of the command. MESH_ERR_CLI_HOST where it could not be started. Else what is to be run on this machine. */
export async function runOverSsh(target: Target): Promise<ExitCode | readonly string[]> {
  const { host, from, args } = target;
  const line = parseCommandLine(args);
  if (from !== undefined) {
    if (line === undefined || STAYS_HERE.test(line.name)) return args;
    process.stderr.write(`On ${host}, as ${from} says:\n`);
  }
  // It needs no mesh, and its file may have secrets.
  if (line?.name === 'convert') return args;
  if (line?.name === ABOUT_HOST) return line.with(line.operands, { host });
  if (line !== undefined) await reportEnds(host, line.out);
  if (line?.name === 'inspect') return (await import('./tunnel.ts')).inspectThere(host, line);
  if (line !== undefined && /^(run|up)$/.test(line.name) && existsSync(line.operands[1] ?? ''))
    return deploy(host, line);
  if (line?.name === 'apply') return apply(host, line);
  // What it prints is for the SSH of this machine.
  if (line?.name === 'git create' && line.options['machine'] === undefined)
    return runThere(host, line.with(line.operands, { machine: host }));
  const { runWithFiles } = await import('./named-files.ts');
  const withFiles =
    line && (await runWithFiles(host, line, (given, options) => runThere(host, given, options)));
  // Only a terminal there can hide what is typed.
  const isTyped = /^(secret set|backup|restore)/.test(line?.name ?? '') && process.stdin.isTTY;
  return withFiles ?? runThere(host, args, isTyped ? { isTerminal: true } : {});
}

async function deploy(host: string, line: CommandLine): Promise<ExitCode> {
  const { publishThere } = await import('./publish.ts');
  const [app = '', source = ''] = line.operands;
  const signals = onSignals();
  const publishing = publishThere(host, line, { app, source });
  const published = await Promise.race([publishing, signals.first]).finally(signals.release);
  if (typeof published === 'string') {
    // It fails with the connection, or ends with this process.
    publishing.catch(() => undefined);
    line.out.note(`Interrupted while ${app} was packed and sent: nothing was deployed.`);
    return signals.exitCode();
  }
  const { digest, path, atMs, isNew, origin } = published;
  if (line.name === 'up') return runThere(host, line.with([app, path], {}));
  noteUnderWay({ host, app, digest, sinceMs: atMs });
  const options = {
    process: undefined,
    origin,
    // What is packed here is what its user has now; see `mesh run`.
    ...(isNew && { older: true }),
    ...(!hasTerminal() && process.stderr.isTTY && { progress: line.out.progress }),
  };
  const exitCode = await runThere(host, line.with([app, digest], options)).catch(
    (cause: unknown) => {
      if (codeOf(cause) !== 'MESH_ERR_CLI_HOST') throw cause;
      throw cliError(
        'MESH_ERR_CLI_HOST',
        `The connection to ${host} ended while ${app} was deployed.`,
        {
          cause,
          hint: `It goes on there. See how it ended with \`mesh --host ${host} status ${app}\`.`,
        },
      );
    },
  );
  if (!GOES_ON.has(exitCode)) forgetUnderWay({ host, app });
  // A command with a terminal has said so itself.
  else if (exitCode !== EXIT.timedOut && !hasTerminal())
    line.out.note(
      `Detached: the deployment of ${app} continues. See the result with \`mesh --host ${host} status ${app}\`.`,
    );
  return exitCode;
}

/** Sends the packages of a project, and then the project with their digests. */
async function apply(host: string, line: CommandLine): Promise<ExitCode> {
  const { APPS_FILE, parseProject, projectText, readText } =
    await import('../../deploy/apps-file.ts');
  const { publishProject } = await import('../../deploy/sources.ts');
  const { publishThere } = await import('./publish.ts');
  const { originOf } = await import('../../deploy/origin.ts');
  const [file = APPS_FILE] = line.operands;
  const written = parseProject(await readText(file, readFileOrStdin), file);
  const project = await publishProject(written, file, async ({ app, path, start }) => {
    const { digest } = await publishThere(host, line, { app, source: path, start });
    return digest;
  });
  const origin = JSON.stringify(await originOf(dirname(file)));
  const input = projectText([...project].map(([app, fields]) => ({ app, fields })));
  const exitCode = await runThere(host, line.with(['-'], { origin }), { input });
  if (GOES_ON.has(exitCode))
    line.out.note(
      `Detached: it continues there. See the result with \`mesh --host ${host} status\`.`,
    );
  return exitCode;
}

/** Of a command that has left its deployment alone. */
const GOES_ON: ReadonlySet<ExitCode> = new Set([
  EXIT.timedOut,
  EXIT.hungUp,
  EXIT.interrupted,
  EXIT.terminated,
]);

/** Then the command there has one, too. */
const hasTerminal = (): boolean => process.stdin.isTTY && process.stdout.isTTY;

async function runThere(
  host: string,
  args: readonly string[],
  options: ThereOptions & { readonly isTerminal?: boolean; readonly input?: string } = {},
): Promise<ExitCode> {
  const { rewrite, input } = options;
  const stdin = input === undefined ? options.stdin : 'pipe';
  const isOwn = rewrite === undefined && stdin === undefined;
  const signals = onSignals();
  try {
    const { child, ended } = await startSsh(host, meshCommand(args), {
      isTerminal: options.isTerminal ?? (isOwn && hasTerminal()),
      stdio: [stdin ?? 'inherit', rewrite ? 'pipe' : 'inherit'],
      ...(rewrite && { rewrite }),
    });
    // A command that ends before it has read this says why itself.
    child.stdin?.on('error', () => undefined).end(input);
    child.stdout?.on('data', (text: Buffer) =>
      process.stdout.write(rewrite?.(text.toString()) ?? text),
    );
    signals.signal.addEventListener('abort', () => child.kill(), { once: true });
    const status = await ended.catch((error: unknown) => {
      if (signals.signal.aborted) return EXIT.ok;
      throw error;
    });
    return signals.signal.aborted ? signals.exitCode() : (status as ExitCode);
  } finally {
    signals.release();
  }
}
