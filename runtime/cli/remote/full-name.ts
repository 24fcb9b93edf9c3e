/** Resolves a short name on the client, because the server sees neither its folder nor its environment. */
import { shortNameOf } from '../../../machines/workload/related-apps.ts';
import type { AppStatus } from '../../workload/mesh-status.ts';
import { EXIT } from '../exit-code.ts';
import { chooseTarget, settingsTargetOf, withTarget } from '../settings-target.ts';
import type { CommandLine } from './command-line.ts';
import { jsonAfterGreeting } from './login-shell.ts';
import { meshCommand, outputOf } from './ssh.ts';

/**
 * Returns new arguments if the command changes settings by a short name. Rejects with
 * MESH_ERR_CLI_USAGE if its meaning is unclear.
 */
export async function withFullName(host: string, line: CommandLine): Promise<string[] | undefined> {
  const name = settingsTargetOf(line);
  if (name === undefined) return undefined;

  const { home, config } = line.options;
  const where = Object.entries({ home, config }).flatMap(([key, path]) =>
    path === undefined ? [] : `--${key}=${path}`,
  );
  const { output, status } = await outputOf(host, meshCommand(['status', '--json', ...where]));
  // The command itself reports why the mesh does not respond.
  if (status !== EXIT.ok) return undefined;
  const apps = jsonAfterGreeting(output, host) as readonly AppStatus[];
  const matches = apps.flatMap(({ app, deployments }) =>
    shortNameOf(app, deployments[0]?.origin?.project) === name ? app : [],
  );
  if (matches.length === 0 || apps.some(({ app }) => app === name)) return undefined;

  const app = await chooseTarget(line, matches.toSorted(), host);
  if (app === name) return line.with(line.operands, { exact: true });
  line.out.note(`Using the app ${app} for ${name}.`);
  const { operands, options } = withTarget(line, app);
  if (line.name !== 'db add') return line.with(operands, options);

  // A database is named after the name that was typed.
  const { PRESETS } = await import('../../deploy/database-presets.ts');
  const preset = PRESETS.get(operands[0]?.split(':')[0] ?? '');
  return line.with(operands, { name: preset && `${name}-${preset.suffix}`, ...options });
}
