/**
 * In a multi-server mesh, each server saves its options in its state directory, so that a plain
 * `mesh up` restarts it unchanged.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { writeFileAtomic } from '../../../system/durable.ts';
import { homePaths } from '../../../system/home.ts';
import type { Invocation } from '../../command.ts';
import { loadSettings } from '../../config.ts';
import { UP_OPTIONS } from '../../serving-options.ts';
import { SEVERAL_MACHINES } from './table.ts';

type Options = Readonly<Record<string, string | true>>;

/** Extracts `edge-threads` from `--edge-threads <count>`. */
export const flagOf = (flags: string): string => /--([\w-]+)/.exec(flags)?.[1] ?? '';
export const keyOf = (flag: string): string =>
  flag.replace(/-(\w)/g, (_, letter: string) => letter.toUpperCase());

/** The multi-server options are excluded: they are stored with the server's identity. */
const FLAGS = [
  'config',
  ...UP_OPTIONS.filter((one) => !SEVERAL_MACHINES.includes(one)).map(({ flags }) => flagOf(flags)),
];

const fileOf = (home: string): string => join(homePaths(home).machine, 'options.json');

/**
 * Fills in options that were not given from the previous start, and prints a note that lists them.
 */
export function withRemembered(invocation: Invocation, home = invocation.home): Invocation {
  const file = fileOf(home);
  const isKept = existsSync(file) && invocation.options['forgetOptions'] !== true;
  const before = isKept ? (JSON.parse(readFileSync(file, 'utf8')) as Options) : {};
  const added = FLAGS.flatMap((flag) => {
    const value = before[flag];
    const isMissing = value !== undefined && invocation.options[keyOf(flag)] === undefined;
    return isMissing ? [[flag, value] as const] : [];
  });
  if (added.length === 0) return invocation;
  const words = added.map(([flag, value]) => `--${flag}${value === true ? '' : ` ${value}`}`);
  invocation.out.note(
    `Reusing options from the previous start: ${words.join(' ')} (--forget-options discards them).`,
  );
  const options = {
    ...invocation.options,
    ...Object.fromEntries(added.map(([flag, value]) => [keyOf(flag), value])),
  };
  const { args, operands, out } = invocation;
  return {
    args,
    operands,
    out,
    options,
    get home() {
      return invocation.home;
    },
    settings: () => loadSettings({ ...options, home }, 'up'),
  };
}

/** Saves the options for the next start. Does nothing in a single-server mesh. */
export async function remember({ home, options }: Invocation): Promise<void> {
  if (!existsSync(homePaths(home).machine)) return;
  const typed = FLAGS.flatMap((flag) => {
    const value = options[keyOf(flag)];
    if (value === undefined || value === false) return [];
    return [[flag, value === true ? value : withFullPaths(flag, value)] as const];
  });
  const [file, text] = [fileOf(home), JSON.stringify(Object.fromEntries(typed))];
  if (existsSync(file) && readFileSync(file, 'utf8') === text) return;
  await writeFileAtomic(file, text, { mode: 0o600 });
}

/** Makes paths absolute, because the next start may use another working directory. */
function withFullPaths(flag: string, value: string): string {
  if (flag === 'config') return resolve(value);
  return flag === 'certificate' ? value.replace(/[^:,]+/g, (path) => resolve(path.trim())) : value;
}
