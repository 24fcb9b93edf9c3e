/** Lets commands take an app's name without the prefix of its project: `db` for `blog-db`. */
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import { restrictedUser } from '../mesh/access/current-user.ts';
import { mayView } from '../mesh/access/permissions.ts';
import { homePaths } from '../system/home.ts';
import { readShortNames } from '../workload/fabric/app-names.sqlite.ts';
import type { Invocation } from './command.ts';

/** These commands create or delete an app, or refer to the name in a package. */
const TAKES_EXACT_NAME = /^(?:run|rm|up|receive|verify|git .*)$/;
/** A grant can be for an app that does not exist yet, and must not open another one instead. */
const GRANTS_RIGHTS = /^(?:access|trust) /;
/** These commands also take the name of a volume that is shared, or whose app was removed. */
const TAKES_VOLUME = /^(?:data |restore$)/;

/**
 * Returns the app that `name` refers to in a command, or else `name` itself. Users learn nothing
 * about apps that they may not view.
 */
export function findApp(
  invocation: Pick<Invocation, 'home' | 'out'>,
  command: string,
  name: string,
  user = restrictedUser(),
): string {
  if (TAKES_EXACT_NAME.test(command)) return name;

  const { home, out } = invocation;
  let matches: readonly string[] = [];
  try {
    matches = readShortNames(homePaths(home).fabric, TAKES_VOLUME.test(command)).get(name) ?? [];
  } catch (error) {
    // Logs and volumes must stay available if the database is damaged.
    out.warn(`Only exact names work, because the apps cannot be listed: ${errorMessage(error)}`);
  }

  const visible = matches.filter((app) => user === undefined || mayView(user, app));
  const [app] = visible;
  if (app === undefined) return name;
  if (matches.length > 1 || GRANTS_RIGHTS.test(command)) {
    out.warn(`No app is named ${name}. If you mean ${visible.join(' or ')}, use its full name.`);
    return name;
  }

  out.note(`Using the app ${app} for ${name}.`);
  return app;
}

/** Replaces the short names in a command's first argument, `--app` and `--for`. */
export function withFullNames(command: string, invocation: Invocation): Invocation {
  const find = (name: string): string => findApp(invocation, command, name);
  const args = { ...invocation.args };
  const operands = [...invocation.operands];
  const options = { ...invocation.options };

  const key = command === 'cert revoke' ? 'what' : 'app';
  const operand = args[key];
  if (operand !== undefined) args[key] = operands[0] = find(operand);
  for (const option of ['app', 'for']) {
    const names = options[option];
    if (typeof names === 'string') options[option] = names.split(',').map(find).join(',');
  }

  // A copy would read `home`, which throws if the state directory is unsafe.
  const typedApp = operand ?? invocation.options['for'];
  return Object.assign(invocation, { args, operands, options, typedApp });
}
