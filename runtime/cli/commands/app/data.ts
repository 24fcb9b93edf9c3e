import { existsSync, statSync } from 'node:fs';
import { isName } from '../../../../machines/kernel/ids.ts';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import type { Plan } from '../../../../machines/workload/plan.ts';
import {
  exportAppData,
  fromArchive,
  initAppData,
  moveAppData,
  replaceAppData,
  type FillData,
} from '../../../deploy/app-data.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { SavedData } from '../../../mesh/data/data-control.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { EXIT, type ExitCode } from '../../exit-code.ts';
import { text } from '../../../library/commands/option-values.ts';
import { eventPrinter } from '../../output/deploy-events.ts';
import { followDeployment } from '../../output/follow-deployment.ts';
import { duration, byteCount } from '../../../library/commands/output/format.ts';
import { formatAppState } from '../../output/status-text.ts';
import type { Output } from '../../../library/commands/output/output.ts';
import { createProgress } from '../../output/progress.ts';
import { table } from '../../../library/commands/output/table.ts';

export const exportData: Run = async ({ args, options, typedApp, home, out }) => {
  const app = args['app'] ?? '';
  const path = text(options['out']) ?? `${typedApp ?? app}-data.tar.gz`;
  noteSaved(out, await exportAppData(home, app, path));
  const { size } = statSync(path);
  out.data({ app, path, bytes: size }, () => path);
  out.note(
    `Exported the data of ${app} (${byteCount(size)}). Restore it with \`mesh data import ${app} ${shellWord(path)}\`.`,
  );
};

export function noteSaved(out: Output, { app, byCommand, pausedMs }: SavedData): void {
  if (byCommand) out.note(`${app} was saved by its backup command.`);
  if (pausedMs > 0) out.note(`${app} was paused for ${duration(pausedMs)}.`);
}

export const importData: Run = async (invocation) => {
  const { app = '', file = '' } = invocation.args;
  if (isName(app) && !existsSync(file))
    throw cliError('MESH_ERR_CLI_INPUT', `The file ${file} does not exist.`);
  return importWith(invocation, app, fromArchive(file), invocation.options['force'] !== true);
};

export const replaced: Run = async ({ args, home, out }) => {
  const { replaced: all } = await connectControl(home).describeData(args['app'] ?? '');
  out.data(all, () =>
    table(
      ['id', 'replaced', 'expires'],
      all.map(({ id, at, expires }) => [id, at, expires]),
    ),
  );
};

export const undo: Run = async (invocation) => {
  const app = invocation.args['app'] ?? '';
  const id = text(invocation.options['id']);
  const { replaced: all } = await connectControl(invocation.home).describeData(app);
  const found = all.find((one) => id === undefined || one.id === id);
  if (found !== undefined) return importWith(invocation, app, found.id);
  throw cliError(
    'MESH_ERR_CLI_INPUT',
    `${app} has no replaced data${id ? ` with the ID ${id}` : ''}.`,
    {
      hint: `List what is kept with: mesh data replaced ${app}`,
    },
  );
};

export const prune: Run = async ({ args, home, out }) => {
  const app = args['app'] ?? '';
  const control = connectControl(home);
  const deleted = (await control.describeData(app)).replaced.map(({ id }) => id);
  for (const id of deleted) await control.importData({ app, id, step: 'drop' });
  out.data({ app, deleted }, () => deleted.join('\n'));
  out.note(
    deleted.length > 0 ? `Deleted the replaced data of ${app}.` : `${app} has no replaced data.`,
  );
};

export async function importWith(
  invocation: Invocation,
  app: string,
  fill: FillData | string,
  isChecked = false,
): Promise<ExitCode> {
  const { home, out } = invocation;
  const exitCode = await replaceAppData(connectControl(home), app, {
    fill,
    isChecked,
    volume: text(invocation.options['volume']),
    follow: (plans) => followAll(invocation, plans),
    onProgress: eventPrinter(out),
  });
  if (exitCode !== undefined) return exitCode;
  out.data({ app, restored: true }, () => app);
  out.note(`The data of ${app} was replaced.`);
  return EXIT.ok;
}

export const init: Run = async (invocation) => {
  const { args, home, out } = invocation;
  const app = args['app'] ?? '';
  const plans = await initAppData(connectControl(home), app, { onProgress: eventPrinter(out) });
  if (plans.length === 0) out.data({ app }, () => app);
  return followAll(invocation, plans);
};

async function followAll(invocation: Invocation, plans: readonly Plan[]): Promise<ExitCode> {
  const control = connectControl(invocation.home);
  for (const plan of plans) {
    const exitCode = await followDeployment(invocation, control, plan);
    if (exitCode !== EXIT.ok) return exitCode;
  }
  return EXIT.ok;
}

/** Ctrl-C only stops the waiting; the move continues. */
export const move: Run = async ({ args, home, out }) => {
  const { app = '', machine: server = '' } = args;
  const progress = createProgress(out);
  const states = await moveAppData(connectControl(home), app, server, (name, from) =>
    progress.update(`${name} is stopped while its data moves from ${from} to ${server}.`),
  ).finally(() => progress.end());
  for (const [user, state] of states)
    out.note(
      `The data of ${user} is now stored on ${server}, and the app is ${formatAppState(state)}.`,
    );
  const [first = 'stopped'] = states.values();
  out.data({ app, machine: server, state: states.get(app) ?? first }, () => server);
};
