/** Lets commands take an app's name without the prefix of its project: `db` for `blog-db`. */
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import { restrictedUser } from '../mesh/access/current-user.ts';
import { mayView } from '../mesh/access/permissions.ts';
import { homePaths } from '../system/home.ts';
import { readShortNames } from '../workload/fabric/app-names.sqlite.ts';
import type { Invocation } from './command.ts';
import {
  chooseTarget,
  settingsTargetOf,
  unclearTarget,
  type TypedCommand,
} from './settings-target.ts';

/** These commands create or delete an app, or refer to the name in a package. */
const TAKES_EXACT_NAME = /^(?:run|rm|up|receive|verify|git .*)$/;
/** A grant can be for an app that does not exist yet, and must not open another one instead. */
const GRANTS_RIGHTS = /^(?:access|trust) /;
/** These commands also take the name of a volume that is shared, or whose app was removed. */
const TAKES_VOLUME = /^(?:data |restore$)/;

type Caller = Pick<Invocation, 'home' | 'out'>;

/** Lists the apps that have a short name. Users learn nothing about apps that they may not view. */
function appsNamed({ home, out }: Caller, command: string, name: string, user = restrictedUser()) {
  let matches: readonly string[] = [];
  try {
    matches = readShortNames(homePaths(home).fabric, TAKES_VOLUME.test(command)).get(name) ?? [];
  } catch (error) {
    // Logs and volumes must stay available if the database is damaged.
    out.warn(`Only exact names work, because the apps cannot be listed: ${errorMessage(error)}`);
  }
  return { matches, visible: matches.filter((app) => user === undefined || mayView(user, app)) };
}

/**
 * Returns the app that `name` refers to in a command, or else `name` itself. Throws MESH_ERR_CLI_USAGE
 * for a short name in a command that changes settings.
 */
export function findApp(
  caller: Caller,
  line: TypedCommand,
  name: string,
  user = restrictedUser(),
): string {
  if (TAKES_EXACT_NAME.test(line.name) || line.options['exact'] === true) return name;

  const { out } = caller;
  const { matches, visible } = appsNamed(caller, line.name, name, user);
  const [app] = visible;
  if (app === undefined) return name;
  if (settingsTargetOf(line) !== undefined) throw unclearTarget(line, visible);
  if (matches.length > 1 || GRANTS_RIGHTS.test(line.name)) {
    out.warn(`No app is named ${name}. If you mean ${visible.join(' or ')}, use its full name.`);
    return name;
  }

  out.note(`Using the app ${app} for ${name}.`);
  return app;
}

/** Like `findApp`, but the current folder or the environment may say which app is meant. */
async function findSettingsTarget(caller: Caller, line: TypedCommand, name: string) {
  const { visible } = appsNamed(caller, line.name, name);
  const app = visible.length === 0 ? name : await chooseTarget(line, visible);
  if (app !== name) caller.out.note(`Using the app ${app} for ${name}.`);
  return app;
}

/** A short name in `env rm` has a second meaning only if a new app of that name already has settings. */
async function preparedApp(caller: Caller, { name, operands: [app = ''], options }: TypedCommand) {
  if (name !== 'env rm' || options['exact'] === true) return undefined;
  if (appsNamed(caller, name, app).visible.length === 0) return undefined;

  const { connectControl } = await import('../mesh/control/client.ts');
  const settings = await connectControl(caller.home)
    .settings(app)
    .catch(() => {
      // The command itself reports a mesh that is down, and a user cannot mean settings that they may not see.
      return undefined;
    });
  return settings && Object.keys(settings.env).length + settings.secrets.length > 0
    ? app
    : undefined;
}

/** Replaces the short names in a command's first argument, `--app` and `--for`. */
export async function withFullNames(command: string, invocation: Invocation): Promise<Invocation> {
  const line = { name: command, operands: invocation.operands, options: invocation.options };
  const typed = settingsTargetOf(line) ?? (await preparedApp(invocation, line));
  const target = typed === undefined ? typed : await findSettingsTarget(invocation, line, typed);
  const find = (name: string): string => target ?? findApp(invocation, line, name);
  const args = { ...invocation.args };
  const operands = [...invocation.operands];
  const options = { ...invocation.options };

  const key = command === 'cert revoke' ? 'what' : 'app';
  const operand = args[key];
  if (operand !== undefined) args[key] = operands[0] = find(operand);
  for (const option of ['app', 'for']) {
    const names = options[option];
    if (typeof names === 'string') options[option] = target ?? names.split(',').map(find).join(',');
  }

  // A copy would read `home`, which throws if the state directory is unsafe.
  const typedApp = operand ?? invocation.options['for'];
  return Object.assign(invocation, { args, operands, options, typedApp });
}
