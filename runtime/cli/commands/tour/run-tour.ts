/** `mesh tour` runs or copies tour.mjs, which imports the package by its name as any user's script does. */
import { constants, copyFileSync, existsSync, mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { codeOf, errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';

const SCRIPT = fileURLToPath(new URL('tour.mjs', import.meta.url));
const PACKAGE = resolve(dirname(SCRIPT), '../../../..');
/** In a clone, dist/ may be missing or out of date, so the script imports the sources. */
const NODE = [
  process.execPath,
  ...(import.meta.url.endsWith('.ts') ? ['-C', 'mycelium-source'] : []),
];

export const run: Run = async ({ options, out }) => {
  const folder = text(options['write']);
  const isCheck = options['check'] === true;
  const shouldRun = folder === undefined || isCheck;
  if (out.json && shouldRun)
    throw cliError('MESH_ERR_CLI_USAGE', 'The tour has no JSON output. Run it without --json.');
  if (folder === '') throw cliError('MESH_ERR_CLI_USAGE', '--write needs the path of a folder.');
  const script = folder === undefined ? SCRIPT : writeCopy(resolve(folder));
  if (folder !== undefined) {
    const command = [...NODE, script].map(shellWord).join(' ');
    out.data({ script, command }, () => `Wrote ${script}. Run it with:\n  ${command}`);
  }
  // The script replaces this process, so it gets the terminal and the signals directly.
  if (shouldRun)
    process.execve?.(
      process.execPath,
      [...NODE, script, ...(isCheck ? ['--check'] : [])],
      process.env,
    );
};

/** Copies the script, and links this package beside it so that its imports resolve. Throws MESH_ERR_CLI_OUTPUT. */
function writeCopy(folder: string): string {
  const script = join(folder, 'tour.mjs');
  const link = join(folder, 'node_modules', 'mycelium-mesh');
  let isCopied = false;
  try {
    mkdirSync(folder, { recursive: true });
    copyFileSync(SCRIPT, script, constants.COPYFILE_EXCL);
    isCopied = true;
    mkdirSync(dirname(link), { recursive: true });
    if (!existsSync(link)) symlinkSync(PACKAGE, link);
    return script;
  } catch (cause) {
    if (isCopied) rmSync(script);
    const exists = !isCopied && codeOf(cause) === 'EEXIST' && existsSync(script);
    const reason = exists ? 'it already exists' : errorMessage(cause);
    throw cliError('MESH_ERR_CLI_OUTPUT', `Cannot write ${script}: ${reason}.`, {
      cause,
      hint: 'Specify a new folder that you can write to.',
    });
  }
}
