/**
 * An app can get settings before its first deployment. So in a command that adds some, `db` may mean
 * `blog-db` or a new app, and only the caller can tell which.
 */
import { existsSync } from 'node:fs';
import { shellWord } from '../../machines/kernel/shell-word.ts';
import type { OptionValue } from './command.ts';
import { cliError } from './errors.ts';

const CHANGES_SETTINGS = /^(?:env set|secret set|db add)$/;
/** In the order in which Compose looks for them. */
const COMPOSE_FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml'];

export interface TypedCommand {
  /** The command's name in the command table. */
  readonly name: string;
  readonly operands: readonly string[];
  readonly options: Readonly<Record<string, OptionValue>>;
}

/** The name of the app whose settings a command changes, unless `--exact` already says what it means. */
export const settingsTargetOf = (line: TypedCommand): string | undefined =>
  CHANGES_SETTINGS.test(line.name) && line.options['exact'] !== true ? targetOf(line) : undefined;

const targetOf = ({ name, operands, options }: TypedCommand): string | undefined =>
  name === 'db add' ? (options['for'] as string | undefined) : operands[0];

export const withTarget = ({ name, operands, options }: TypedCommand, app: string): TypedCommand =>
  name === 'db add'
    ? { name, operands, options: { ...options, for: app } }
    : { name, operands: operands.with(0, app), options };

/** The apps that the current folder describes, each with its project. */
async function appsInFolder(): Promise<ReadonlyMap<string, unknown>> {
  const { APPS_FILE, parseProject, readText } = await import('../deploy/apps-file.ts');
  const file = [APPS_FILE, ...COMPOSE_FILES].find((one) => existsSync(one));
  if (file === undefined) return new Map();

  const text = await readText(file);
  if (file === APPS_FILE)
    return new Map([...parseProject(text, file)].map(([app, { project }]) => [app, project]));
  const { draftProject } = await import('../deploy/compose-file.ts');
  const draft = draftProject(text, file, process.env, true);
  return new Map(draft.map(({ app, fields }) => [app, fields['project']]));
}

/**
 * Returns the app that the command means in this folder and environment. `matches` are the apps with
 * its short name, and `host` is the server. Rejects with MESH_ERR_CLI_USAGE unless there is one meaning.
 */
export async function chooseTarget(line: TypedCommand, matches: readonly string[], host?: string) {
  const name = targetOf(line) ?? '';
  let cause: unknown;
  const described = await appsInFolder().catch((error: unknown) => {
    cause = error;
    return new Map<string, unknown>();
  });
  if (described.has(name)) return name;

  const { appName } = await import('../deploy/compose/service.ts');
  const projects = [appName(process.env['COMPOSE_PROJECT_NAME'] ?? ''), ...described.values()];
  const [app, other] = matches.filter((one) => projects.includes(one.slice(0, -name.length - 1)));
  if (app !== undefined && other === undefined) return app;
  throw unclearTarget(line, matches, { host, cause });
}

export function unclearTarget(
  line: TypedCommand,
  matches: readonly string[],
  { host, cause }: { readonly host?: string | undefined; readonly cause?: unknown } = {},
): Error {
  const name = targetOf(line) ?? '';
  const program = host === undefined ? 'mesh' : `mesh --host ${shellWord(host)}`;
  const exact = { ...line, options: { ...line.options, exact: true } };
  const choices = [
    ...matches.map((app) => `For ${app}: ${program} ${formatCommand(withTarget(line, app))}`),
    `For a new app named ${name}: ${program} ${formatCommand(exact)}`,
  ];
  return cliError(
    'MESH_ERR_CLI_USAGE',
    `${name} may mean ${matches.join(', ')} or a new app. Nothing was changed.`,
    { hint: choices.join('\n        '), details: { app: name, matches }, cause },
  );
}

function formatCommand({ name, operands, options }: TypedCommand): string {
  const flags = Object.entries(options).flatMap(([key, value]) => {
    const flag = `--${key.replaceAll(/[A-Z]/g, '-$&').toLowerCase()}`;
    return typeof value === 'string' ? [flag, value] : value ? [flag] : [];
  });
  return `${name} ${[...operands, ...flags].map(shellWord).join(' ')}`;
}
