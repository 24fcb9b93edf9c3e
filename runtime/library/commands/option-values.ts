import { isRecord } from '../../../machines/kernel/json.ts';
import {
  DURATION_EXAMPLES,
  durationMs,
  inUnitOf,
  orWithUnit,
} from '../../../machines/kernel/quantities.ts';
import type { Origin } from '../../../machines/workload/plan.ts';
import { cliError } from '../../cli/errors.ts';
import type { Invocation, OptionValue } from '../../cli/command.ts';
import { duration } from './output/format.ts';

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

/**
 * Parses an integer option; durations and sizes may have a unit. Returns undefined if the option is
 * absent. Throws MESH_ERR_CLI_USAGE.
 */
export function count(
  { options }: Pick<Invocation, 'options'>,
  name: string,
  range: { readonly min: number; readonly max: number },
): number | undefined {
  const value = options[name];
  if (value === undefined) return undefined;
  const digits = String(inUnitOf(name, value));
  const number = /^\d{1,16}$/.test(digits) ? Number(digits) : NaN;
  if (number >= range.min && number <= range.max) return number;
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    `--${kebab(name)} takes a whole number from ${String(range.min)} to ${String(range.max)}` +
      `${orWithUnit(name)}, not "${String(value)}".`,
  );
}

/**
 * Parses a duration option such as `30s`, `1h30m` or `7d` into milliseconds. A bare number means
 * seconds. Returns undefined if the option is absent. Throws MESH_ERR_CLI_USAGE.
 */
export function milliseconds(
  { options }: Pick<Invocation, 'options'>,
  name: string,
  max: number,
): number | undefined {
  const value = options[name];
  if (value === undefined) return undefined;
  const ms = durationMs(String(value)) ?? 0;
  if (ms > 0 && ms <= max) return ms;
  const wanted = ms > max ? `at most ${duration(max)}` : DURATION_EXAMPLES;
  throw cliError('MESH_ERR_CLI_USAGE', `--${kebab(name)} takes ${wanted}, not "${String(value)}".`);
}

export const text = (value: OptionValue): string | undefined =>
  typeof value === 'string' ? value : undefined;

/** Parses NAME=VALUE arguments. Throws MESH_ERR_CLI_USAGE. */
export function parseVariables(texts: readonly string[]): Record<string, string> {
  const found = texts.map((one) => {
    const at = one.indexOf('=');
    if (at > 0) return [one.slice(0, at), one.slice(at + 1)];
    throw cliError('MESH_ERR_CLI_USAGE', `"${one}" is not of the form NAME=VALUE.`);
  });
  return Object.fromEntries(found) as Record<string, string>;
}

/** Parses `--origin`, if it was given. Throws MESH_ERR_CLI_USAGE. */
export function originOption({ options }: Pick<Invocation, 'options'>): Origin | undefined {
  const given = text(options['origin']);
  if (given === undefined) return undefined;
  try {
    const found: unknown = JSON.parse(given);
    if (isRecord(found)) return found;
  } catch {
    // Invalid JSON gets the same error as JSON of another type.
  }
  throw cliError('MESH_ERR_CLI_USAGE', '--origin must be a JSON object such as {"by":"alice"}.');
}

const kebab = (name: string): string =>
  name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
