/**
 * Detects how to start a Python program by inspecting its source, ignoring comments and strings.
 */
import { readdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import {
  FOLDER_PLACEHOLDER as DIR,
  PORT_PLACEHOLDER as PORT,
} from '../../../machines/workload/placeholders.ts';
import { pythonEnv, pythonFor } from '../start-line.ts';
import { has, kindOf, matches, only, textIn, type Found } from './found.ts';
import { checkInstalled, sitePackagesOf } from './packages.ts';

/** File names that always identify the entry point. */
const PROGRAMS = ['manage.py', 'app.py', 'main.py', 'server.py', 'wsgi.py', 'worker.py'];
/** File names that identify the entry point unless exactly one file defines an app. */
const STARTERS = ['streamlit_app.py', 'Home.py', 'run.py', 'start.py', 'application.py', 'asgi.py'];
/** Locations of an app in subfolders. */
const NESTED = ['{app,src,api}/{main,app}.py', 'src/*/{main,app}.py', '*/__init__.py'];
/** The file that `python3 -m PACKAGE` runs. */
const RUNNABLE = '{.,src}/*/__main__.py';

const STRINGS_AND_COMMENTS =
  /"""[^]*?"""|'''[^]*?'''|(?<!\\)(?:"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*')|#.*/g;

/** Returns the source with comments removed and strings emptied. */
const codeIn = (folder: string, file: string): string =>
  textIn(folder, file).replaceAll(STRINGS_AND_COMMENTS, (one) => (one.startsWith('#') ? '' : '""'));

const STREAMLIT = /^[ \t]*(?:import(?: [\w. ]+,)*|from) +streamlit\b/m;
const APP = /^(\w+) *(?::.*)?= *(?:\w+\.)?(Flask|FastAPI|Starlette|Litestar)\(/m;
const FACTORY = /^def (?:create|make)_app\([^]*\bFlask\(/m;

/**
 * Matches a final `__main__` block that only serves the app on a fixed address or with a debugger.
 */
const ONLY_SERVES =
  /^if __name__ *== *"" *:\s*(?:import uvicorn\s+)?(?:uvicorn\.run\(|\w+\.run\((?!\s*\w+\s*[,)]))(?:\s*(?:\w+|""|(?:host|port|debug|reload|threaded) *= *(?:""|\d+|True|False))\s*(?:,|(?=\))))*\s*\)\s*(?![^])/m;

const SERVES = /(?<!subprocess)\.run(?:_app)?\(|\bserve(?:_forever)?\(/;

const definesApp = (code: string): boolean =>
  [STREAMLIT, APP, FACTORY].some((pattern) => pattern.test(code));

function mainOf(folder: string): string | undefined {
  const names = readdirSync(folder).filter((name) => /^(?!(?:setup|conf)\.py).*\.py$/.test(name));
  const withApp = (files: readonly string[]): string[] =>
    files.filter((file) => definesApp(codeIn(folder, file)));
  const isInPackage = (file: string): boolean => has(folder, `${dirname(file)}/__init__.py`);
  const lone = only(names);
  // Next to an index.html, a lone script is a helper tool unless it starts a server.
  const isTool =
    has(folder, 'index.html') && !/(?<!ob|re)serve|\.run\(/i.test(codeIn(folder, lone ?? ''));
  const runnable = only(matches(folder, RUNNABLE).filter((path) => !path.startsWith('test')));
  return (
    PROGRAMS.find((name) => names.includes(name)) ??
    only(withApp(names)) ??
    STARTERS.find((name) => names.includes(name)) ??
    (runnable !== undefined && SERVES.test(codeIn(folder, runnable)) ? runnable : undefined) ??
    withApp(matches(folder, ...NESTED))[0] ??
    withApp(matches(folder, '*/{main,app,server,wsgi}.py').filter(isInPackage))[0] ??
    (has(folder, 'index.html') ? undefined : runnable) ??
    (isTool ? undefined : lone)
  );
}

export function fromPython(folder: string): Found | undefined {
  const main = mainOf(folder);
  if (main === undefined) return undefined;
  const notes = checkInstalled(folder, 'python');
  const packages = sitePackagesOf(folder);
  const args = main === 'manage.py' ? djangoArgs(folder, packages) : argsOf(folder, main);
  const env = pythonEnv(packages);
  // Modules under `src` import each other without the `src` prefix.
  const paths = [env['PYTHONPATH'], has(folder, 'src') && `${DIR}/src`].filter(Boolean);
  const command = pythonFor(packages);
  const migrates = main === 'manage.py' && hasOwnDatabase(folder);
  return {
    from: `${main}: ${[command, ...args].join(' ').replaceAll(`${DIR}/`, '')}`,
    runtime: {
      ...(migrates ? afterMigrating(command, args) : { command, args }),
      env: { ...env, ...(paths.length > 0 && { PYTHONPATH: paths.join(':') }) },
    },
    notes,
    ...kindOf(main),
  };
}

/**
 * True if Django's only database is a SQLite file in the folder. That file is rarely in Git, and
 * only the instance itself can create its tables.
 */
function hasOwnDatabase(folder: string): boolean {
  const settings = matches(folder, '*/settings.py', '*/settings/*.py')
    .map((file) => textIn(folder, file).replaceAll(/^[ \t]*#.*/gm, ''))
    .join('\n');
  return (
    settings.includes('backends.sqlite3') &&
    !/db\.backends\.(?!sqlite3)|database_url|\benv\.db|MESH_DATA_DIR/i.test(settings)
  );
}

/**
 * Starts the app even if the migration fails, because the file may have been packed with its
 * tables.
 */
const afterMigrating = (python: string, args: readonly string[]) => ({
  command: 'sh',
  args: [
    '-c',
    `${shellWord(python)} manage.py migrate --noinput; exec "$@"`,
    'sh',
    python,
    ...args,
  ],
});

function djangoArgs(folder: string, packages = ''): string[] {
  const address = `127.0.0.1:${PORT}`;
  const [, site] =
    /(?:^|\n)[^#\n]*DJANGO_SETTINGS_MODULE['"],\s*['"]([\w.]+?)\.settings/.exec(
      textIn(folder, 'manage.py'),
    ) ?? [];
  return site !== undefined && has(folder, `${packages}/gunicorn`)
    ? ['-m', 'gunicorn', `${site}.wsgi`, '--bind', address]
    : [`${DIR}/manage.py`, 'runserver', '--noreload', address];
}

/** A module that only defines an app is served with its framework's own server. */
function argsOf(folder: string, main: string): string[] {
  const code = codeIn(folder, main);
  if (STREAMLIT.test(code)) {
    const server = ['--server.port', PORT, '--server.address', '127.0.0.1'];
    return ['-m', 'streamlit', 'run', `${DIR}/${main}`, ...server, '--server.headless', 'true'];
  }
  const module = main.replace(/(?:\/__init__)?\.py$/, '').replaceAll('/', '.');
  if (main.endsWith('/__main__.py')) return ['-m', module.replaceAll(/^src\.|\.__main__$/g, '')];
  const [, app, framework] = APP.exec(code) ?? findIndirectApp(folder, code);
  const serves = String.raw`(?:\b(?:${app ?? 'app'}|uvicorn|server)|\))\.run\(|\.run\(\s*${app ?? 'app'}\b`;
  const servesItself = new RegExp(String.raw`${serves}|serve_forever|(?<!def )\bserve\(`).test(
    code.replace(ONLY_SERVES, ''),
  );
  if (framework === undefined || servesItself)
    return dirname(main) === '.' ? [`${DIR}/${main}`] : ['-m', module];
  const named = app === undefined ? module : `${module}:${app}`;
  return framework === 'Flask'
    ? ['-m', 'flask', '--app', named, 'run', '--port', PORT]
    : ['-m', 'uvicorn', named, '--port', PORT];
}

/**
 * Finds an app created by a factory or another module, and returns it in the shape of an `APP`
 * match. Flask calls a factory itself.
 */
function findIndirectApp(folder: string, code: string): readonly (string | undefined)[] {
  const [, app] =
    /^(\w+) *(?::.*)?= *(?:\w+\.)?(?:create|make|get)_app\w*\(/m.exec(code) ??
    /^from [\w.]+ import (?:\w+, *)*(app|application)\b(?! as)/m.exec(code) ??
    [];
  if (app === undefined) return FACTORY.test(code) ? ['', undefined, 'Flask'] : [];
  const imported = [...code.matchAll(/^(?:from|import) ([\w.]+)/gm)].flatMap(([, module = '']) =>
    ['.py', '/__init__.py'].map((end) => codeIn(folder, module.replaceAll('.', '/') + end)),
  );
  return ['', app, /\b(Flask|FastAPI)\(/.exec([code, ...imported].join('\n'))?.[1]];
}
