/**
 * Lets `mesh exec` find the programs that a Procfile can call. A Procfile line is rewritten when it
 * is packed. A command may start a shell, so it gets small wrapper scripts on its PATH instead.
 */
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  realpathSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import type { ProcessSpec } from '../../../actors/workload/ports/process.ts';
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import { PATH_DEFAULT, isIn } from '../process/program.ts';
import { readStart } from '../spore/file-identity.ts';

const SCRIPTS_MAX = 500;
const HEAD_BYTES = 1_000;

/** Lists the Python scripts of a virtual environment. Their shebang points to its original place. */
function scriptsIn(bin: string, readable: readonly string[]): readonly string[] {
  if (!existsSync(`${bin}/.`)) return [];
  // The app chooses this path, and must not learn about directories that it cannot read.
  const real = realpathSync(bin);
  if (!readable.some((one) => existsSync(one) && isIn(realpathSync(one), real))) return [];
  return readdirSync(bin, { withFileTypes: true })
    .filter((entry) => entry.isFile())
    .slice(0, SCRIPTS_MAX)
    .map(({ name }) => name)
    .filter((name) =>
      /^#!.*(?:python|\/sh\n'''exec)/.test(
        readStart(join(bin, name), HEAD_BYTES).toString('latin1'),
      ),
    );
}

export function withAppPrograms(spec: ProcessSpec): ProcessSpec {
  const { cwd, env, confinement } = spec;
  if (confinement === undefined || confinement.image) return spec;
  const [, venv, python = 'python3'] =
    /(?:^|:)([^:]*\/\.?venv)\/lib\/(python3[^/]*)\/site-packages/.exec(env['PYTHONPATH'] ?? '') ??
    [];
  const wrappers = new Map([['python', [python]]]);
  if (venv !== undefined) {
    wrappers.set('python3', [python]);
    for (const name of scriptsIn(join(venv, 'bin'), confinement.readable))
      wrappers.set(name, [python, join(venv, 'bin', name)]);
  }
  // A wrapper with the interpreter's name would call itself.
  wrappers.delete(python);
  // The temporary directory is new, and no process of the app has run in it yet.
  const bin = join(confinement.temp, '.mesh-bin');
  mkdirSync(bin);
  chmodSync(bin, 0o755);
  for (const [name, words] of wrappers) {
    writeFileSync(join(bin, name), `#!/bin/sh\nexec ${words.map(shellWord).join(' ')} "$@"\n`);
    chmodSync(join(bin, name), 0o755);
  }
  const own = (env['PATH'] ?? PATH_DEFAULT).split(':');
  const modules = [join(cwd, 'node_modules/.bin')].filter((one) => existsSync(one));
  const folders = venv === undefined ? [...own, ...modules, bin] : [bin, ...own, ...modules];
  const [, name = ''] = /^(?:\.\/)?\.?venv\/bin\/([^/]+)$/.exec(spec.command) ?? [];
  return {
    ...spec,
    command: venv !== undefined && wrappers.has(name) ? name : spec.command,
    env: { ...env, PATH: [...new Set(folders)].join(':') },
  };
}
