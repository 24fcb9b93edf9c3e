/** Parses the options and arguments that describe an app. */
import { isRecord } from '../../machines/kernel/json.ts';
import type { Origin } from '../../machines/workload/plan.ts';
import { text } from '../library/commands/option-values.ts';
import type { Invocation } from './command.ts';
import { cliError } from './errors.ts';

/** The options of `mesh run` that apply only to images, or undefined if none is given. */
export function imageOptions({ options }: Pick<Invocation, 'options'>) {
  const volumes = text(options['volume'])?.split('\0');
  const port = text(options['imagePort']);
  if (volumes === undefined && port === undefined) return undefined;
  if (port !== undefined && /[:/]/.test(port))
    throw cliError('MESH_ERR_CLI_USAGE', `--image-port takes one TCP port, not "${port}".`, {
      hint: 'Give only the port in the container, such as 80. To publish the app, use --host.',
    });
  return { volumes, manifest: port === undefined ? {} : { port: Number(port) } };
}

/** Parses NAME=VALUE arguments. Throws MESH_ERR_CLI_USAGE. */
export function parseVariables(texts: readonly string[]): Record<string, string> {
  const entries = texts.map((pair) => {
    const at = pair.indexOf('=');
    if (at > 0) return [pair.slice(0, at), pair.slice(at + 1)];
    throw cliError('MESH_ERR_CLI_USAGE', `"${pair}" is not of the form NAME=VALUE.`);
  });
  return Object.fromEntries(entries) as Record<string, string>;
}

/** Parses `--origin`, if it was given. Throws MESH_ERR_CLI_USAGE. */
export function originOption({ options }: Pick<Invocation, 'options'>): Origin | undefined {
  const json = text(options['origin']);
  if (json === undefined) return undefined;
  try {
    const origin: unknown = JSON.parse(json);
    if (isRecord(origin)) return origin;
  } catch {
    // Invalid JSON gets the same error as JSON of another type.
  }
  throw cliError('MESH_ERR_CLI_USAGE', '--origin must be a JSON object such as {"by":"alice"}.');
}
