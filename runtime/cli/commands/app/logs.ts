import { existsSync } from 'node:fs';
import { statSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { isName } from '../../../../machines/kernel/ids.ts';
import { logLineText } from '../../../../machines/kernel/terminal-text.ts';
import { ACCESS_LINE_CHARS_MAX } from '../../../edge/telemetry.ts';
import { restrictedUser } from '../../../mesh/access/current-user.ts';
import { mayView } from '../../../mesh/access/permissions.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import { systemClock } from '../../../system/clock.system.ts';
import { homePaths } from '../../../system/home.ts';
import { isListening } from '../../../system/socket/is-listening.ts';
import { createLogFiles, type LogFilesOnDisk } from '../../../workload/logs/log-files.fs.ts';
import type { LogLine } from '../../../workload/logs/log-follow.ts';
import { TAIL_LINES_MAX } from '../../../workload/logs/log-lines.ts';
import { LogSecrets } from '../../../workload/logs/log-secrets.fs.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { EXIT, type ExitCode } from '../../exit-code.ts';
import { count, milliseconds, text } from '../../../library/commands/option-values.ts';
import { formatAccessEntry, parseAccessLine } from '../../output/access-text.ts';
import { logsOfAllServers } from '../../output/all-servers.ts';
import { paint, type Output } from '../../../library/commands/output/output.ts';
import { onSignals } from '../../../library/commands/signals.ts';

const LINES_DEFAULT = 50;
const SINCE_MS_MAX = 366 * 24 * 60 * 60 * 1_000;

/** A set of log files (`FOLDER/GROUP/NAME.log`) and the formatting of their lines. */
interface LogSource {
  readonly folder: string;
  readonly group: string;
  readonly files: Pick<LogFilesOnDisk, 'follow'>;
  /** Whether the line comes from a file that was requested and that the user may view. */
  readonly isShown: (line: LogLine) => boolean;
  readonly value: (line: LogLine) => unknown;
  readonly text: (line: LogLine) => string;
}

/** Reads the log files directly, so logs are available even if the mesh is not running. */
export const run: Run = async (invocation) => {
  const { args, options, home, out } = invocation;
  const isAccess = options['access'] === true;
  const app = args['app'] ?? (isAccess ? undefined : await onlyApp(home));
  if (app !== undefined && !isName(app))
    throw cliError('MESH_ERR_CLI_USAGE', `"${app}" is not a valid app name.`);
  const isFollowing = options['follow'] === true;
  const since = milliseconds(invocation, 'since', SINCE_MS_MAX);
  const linesMax = since === undefined ? LINES_DEFAULT : TAIL_LINES_MAX;
  const lines = count(invocation, 'lines', { min: 0, max: TAIL_LINES_MAX }) ?? linesMax;
  const own = isAccess
    ? accessLogs(home, app)
    : instanceLogs(home, app ?? '', text(options['instance']));
  const names = await logNames(own.folder, own.group);
  if (app !== undefined && names.length === 0) await connectControl(home).status(app);
  const sinceMs = since && Date.now() - since;
  const source = existsSync(homePaths(home).server)
    ? { ...own, files: logsOfAllServers(invocation, { app, isAccess, isFollowing }, own.files) }
    : own;
  if (isFollowing) return followLines(invocation, source, { lines, sinceMs });
  const all: LogLine[] = [];
  for await (const line of source.files.follow(source.group, { lines, sinceMs }))
    if (source.isShown(line)) all.push(line);
  if (isAccess) all.splice(0, all.length - lines);
  noteTruncated(all, lines, since === undefined ? undefined : out);
  if (all.length === 0) out.note(`The logs of ${app ?? 'all apps'} are empty.`);
  if (all.length > 0 || out.json)
    out.data(all.map(source.value), () => all.map(source.text).join('\n'));
  return EXIT.ok;
};

/**
 * Returns the only app. If there is not exactly one, throws MESH_ERR_CLI_USAGE and lists the apps.
 */
async function onlyApp(home: string): Promise<string> {
  const user = restrictedUser();
  const { logs, server, socket } = homePaths(home);
  // With multiple servers, the local logs cover only the apps that ran on this one.
  const all =
    existsSync(server) && (await isListening(socket))
      ? (await connectControl(home).apps()).map(({ app }) => app)
      : await readdir(logs).catch(() => []);
  const apps = all.filter((app) => user === undefined || mayView(user, app));
  const [only] = apps;
  if (only !== undefined && apps.length === 1) return only;
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    'Specify an app, or use --access to show the requests to all apps.',
    {
      ...(apps.length > 0 && { hint: `Available apps: ${apps.toSorted().join(', ')}.` }),
    },
  );
}

/** Notes the instances whose output in the requested period was cut off by the line limit. */
function noteTruncated(all: readonly LogLine[], lines: number, out: Output | undefined): void {
  const found = new Map<string, number>();
  for (const { instance } of all) found.set(instance, (found.get(instance) ?? 0) + 1);
  for (const [instance, number] of found)
    if (number === lines) out?.note(`Only the last ${lines} lines of ${instance} are shown.`);
}

function instanceLogs(home: string, app: string, only: string | undefined): LogSource {
  const paths = homePaths(home);
  const folder = paths.logs;
  return {
    folder,
    group: app,
    files: new LogSecrets(paths).hiddenIn(createLogFiles({ folder, clock: systemClock })),
    isShown: ({ instance }) => only === undefined || only === instance,
    value: ({ atMs, ...line }) => ({ at: new Date(atMs).toISOString(), ...line }),
    text: ({ instance, line, atMs }) =>
      `${formatTime(atMs)} ${paint(process.stdout, 'cyan', instance)} ${logLineText(line)}`,
  };
}

function accessLogs(home: string, only: string | undefined): LogSource {
  const charsMax = ACCESS_LINE_CHARS_MAX;
  const user = restrictedUser();
  return {
    folder: home,
    group: 'access',
    files: createLogFiles({ folder: home, clock: systemClock, charsMax }),
    // Access log files are named after their app.
    isShown: ({ instance }) =>
      (only === undefined || only === instance) && (user === undefined || mayView(user, instance)),
    value: ({ line }) => parseAccessLine(line) ?? line,
    text: ({ instance, line }) => {
      const entry = parseAccessLine(line);
      const shown = logLineText(entry === null ? line : formatAccessEntry(entry));
      return only === undefined ? `${paint(process.stdout, 'cyan', instance)} ${shown}` : shown;
    },
  };
}

const pad = (number: number): string => String(number).padStart(2, '0');

/** Formats as `09:05:00`, or `12-24 09:05:00` if the time is not today. */
function formatTime(atMs: number): string {
  const at = new Date(atMs);
  const time = [at.getHours(), at.getMinutes(), at.getSeconds()].map(pad).join(':');
  const isToday = at.toDateString() === new Date().toDateString();
  return isToday ? time : `${pad(at.getMonth() + 1)}-${pad(at.getDate())} ${time}`;
}

async function followLines(
  { out }: Invocation,
  { files, group, isShown, value, text: shown }: LogSource,
  from: { readonly lines: number; readonly sinceMs: number | undefined },
): Promise<ExitCode> {
  const signals = onSignals();
  for await (const line of files.follow(group, { signal: signals.signal, ...from }))
    if (isShown(line)) out.data(value(line), () => shown(line));
  signals.release();
  return signals.exitCode();
}

const SUFFIX = '.log';

/** Lists the instances of an app that have a log, least recently written first. */
async function logNames(folder: string, app: string): Promise<readonly string[]> {
  let names: string[];
  try {
    names = await readdir(join(folder, app));
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return [];
    throw error;
  }
  // A log is missing for an instant while it is rotated.
  const changedMs = (name: string): number =>
    statSync(join(folder, app, name), { throwIfNoEntry: false })?.mtimeMs ?? Date.now();
  const logs = [...new Set(names.map((name) => name.replace(/\.1$/, '')))]
    .filter((name) => name.endsWith(SUFFIX))
    .map((name) => ({ name, atMs: changedMs(name) }));
  return logs.sort((a, b) => a.atMs - b.atMs).map(({ name }) => name.slice(0, -SUFFIX.length));
}
