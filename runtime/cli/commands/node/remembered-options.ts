/**
 * In a multi-server mesh, each server saves its options in its state directory, so that a plain
 * `mesh up` restarts it unchanged. A single server saves them too, but reuses them only for the
 * start that makes it part of a multi-server mesh.
 */
import { existsSync, readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { writeFileAtomic } from '../../../system/durable.ts';
import { homePaths } from '../../../system/home.ts';
import type { Invocation } from '../../command.ts';
import { loadSettings } from '../../config.ts';
import { flagOf, keyOf, UP_OPTIONS } from '../../serving-options.ts';
import { MULTI_SERVER_OPTIONS } from './table.ts';

type Options = Readonly<Record<string, string | true>>;

/** The multi-server options are excluded: they are stored with the server's identity. */
const FLAGS = [
  'config',
  ...UP_OPTIONS.filter((one) => !MULTI_SERVER_OPTIONS.includes(one)).map(({ flags }) =>
    flagOf(flags),
  ),
];

const fileOf = (home: string): string => join(homePaths(home).server, 'options.json');
const singleFileOf = (home: string): string => join(home, 'options.json');

/**
 * Fills in options that were not given from the previous start, and prints a note that lists them.
 */
export function withRemembered(invocation: Invocation, home = invocation.home): Invocation {
  const { address, join: invitation, forgetOptions } = invocation.options;
  // The start that founded the mesh may have failed before it saved its options.
  const isMember = (address ?? invitation) !== undefined || existsSync(homePaths(home).server);
  const file = [fileOf(home), singleFileOf(home)].find(existsSync);
  const usesSaved = isMember && file !== undefined && forgetOptions !== true;
  const before = usesSaved ? (JSON.parse(readFileSync(file, 'utf8')) as Options) : {};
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
  const { args, operands, out, cli } = invocation;
  return {
    args,
    operands,
    out,
    cli,
    options,
    get home() {
      return invocation.home;
    },
    settings: () => loadSettings({ ...options, home }, 'up'),
  };
}

/** The options that were given, by flag name. */
export const optionsOf = ({ options }: Invocation): Options =>
  Object.fromEntries(
    FLAGS.flatMap((flag) => {
      const value = options[keyOf(flag)];
      if (value === undefined || value === false) return [];
      return [[flag, value === true ? value : withFullPaths(flag, value)] as const];
    }),
  );

/** Saves the options for the next start. A service that is a member has them in its unit instead. */
export async function remember(invocation: Invocation, isService = false): Promise<void> {
  const { home } = invocation;
  const isMember = existsSync(homePaths(home).server);
  const file = isMember ? fileOf(home) : singleFileOf(home);
  const text = JSON.stringify(optionsOf(invocation));
  const isWanted = isMember ? !isService : text !== '{}';
  if (isWanted && !(existsSync(file) && readFileSync(file, 'utf8') === text))
    await writeFileAtomic(file, text, { mode: 0o600 });
  if (isMember || !isWanted) await rm(singleFileOf(home), { force: true });
}

/** Makes paths absolute, because the next start may use another working directory. */
function withFullPaths(flag: string, value: string): string {
  if (flag === 'config') return resolve(value);
  return flag === 'certificate' ? value.replace(/[^:,]+/g, (path) => resolve(path.trim())) : value;
}
