import {
  DURATION_EXAMPLES,
  durationMs,
  inUnitOf,
  orWithUnit,
} from '../../../machines/kernel/quantities.ts';
import { commandError } from './errors.ts';
import type { Invocation, OptionValue } from './command.ts';
import { duration } from './output/format.ts';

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
  throw commandError(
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
  throw commandError(
    'MESH_ERR_CLI_USAGE',
    `--${kebab(name)} takes ${wanted}, not "${String(value)}".`,
  );
}

export const text = (value: OptionValue): string | undefined =>
  typeof value === 'string' ? value : undefined;

const kebab = (name: string): string =>
  name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
