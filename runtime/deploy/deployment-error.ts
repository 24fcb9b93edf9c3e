import type { CodedError } from '../../machines/kernel/coded-error.ts';
import { plainText } from '../../machines/kernel/terminal-text.ts';
import type { Outcome, Plan, Reason } from '../../machines/workload/plan.ts';
import type { DeploymentProgress } from '../mesh/control/mesh-control.ts';
import { missingDataHint } from '../workload/data/errors.ts';
import { DEPLOY_ERRORS, deployError } from './errors.ts';

const CODES: Readonly<Record<Outcome, keyof typeof DEPLOY_ERRORS>> = {
  // If the stream ends without an outcome, a later plan removed the app.
  pending: 'MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN',
  succeeded: 'MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN',
  superseded: 'MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN',
  stopped: 'MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN',
  reverted: 'MESH_ERR_CLI_DEPLOYMENT_REVERTED',
  failed: 'MESH_ERR_CLI_DEPLOYMENT_FAILED',
};

const ENDS: Readonly<Record<Outcome, string>> = {
  pending: 'was cancelled',
  succeeded: 'was replaced',
  superseded: 'was replaced by a newer one',
  stopped: 'was stopped',
  reverted: 'was reverted',
  failed: 'failed',
};

const ENDED_BY_HAND: readonly Outcome[] = ['pending', 'stopped'];
const RUN_AGAIN = 'The app was stopped or removed meanwhile. Run it again if it is wanted.';

/** Hints for common first-deployment failures, matched against the app's log. */
const HINTS: readonly (readonly [RegExp, string])[] = [
  [
    /listen EACCES|bind[^\n]*permission denied/i,
    'The program has to listen at the port in PORT; those below 1024 are not for apps.',
  ],
  [
    /^(?:\S*sh|env): .*: Permission denied$/m,
    'That program may not be executed. Give it its x bit, and run the app again: chmod +x FILE',
  ],
  [
    /\$'[^'\n]*\\r'|\^M: bad interpreter|\\r['’]: No such file/,
    String.raw`That script has Windows line ends (CRLF). Save it with LF, or: sed -i 's/\r$//' FILE`,
  ],
  [
    /NODE_MODULE_VERSION/,
    'A package was compiled for another Node. Name the one that installed it in package.json: "engines": { "node": "VERSION" }',
  ],
  [
    /Could not locate the bindings file|Cannot find module '[^']*\.node'/,
    'The machine code of a package is not built. Let its install script run, in the folder: npm rebuild, or pnpm approve-builds',
  ],
  [
    /Missing staticfiles manifest entry/,
    'Collect them first, in the folder, where they are packed: .venv/bin/python manage.py collectstatic',
  ],
  [
    /Cannot find module '\/[^']*\/(?:dist|build|out|lib)\/|Could not find a production build/,
    'Build it first, in the folder, where it is packed: npm run build',
  ],
  [
    /: No module named |(?:[a-z]+corn|flask|streamlit|celery): not found/,
    'Install the packages in the folder, where they are packed: python3 -m venv .venv && .venv/bin/pip install NAME',
  ],
  [
    /Bundler::(?:GemNotFound|ProductionError)|bundler: command not found|Could not find .* in locally installed gems/,
    'Install the gems in the folder, where they are packed: env BUNDLE_PATH=vendor/bundle bundle install',
  ],
  [
    /vendor\/autoload\.php.*(?:No such file|Failed to open)/,
    'Install the packages in the folder, where they are packed: composer install --no-dev',
  ],
  [
    /Cannot find (?:module|package) '[^./']/,
    'Install the packages in the folder, where they are packed: npm install',
  ],
  [
    /(?:error|fail|unable|cannot|could not).*\b(?:load|open|read).*(?<![\w.])\.env\b(?!\.)|\.env: no such/i,
    'The program wants a file .env, which is never packed. Give it an empty one in a Procfile (web: touch .env && exec PROGRAM), and its variables by: mesh secret set APP --env-file .env',
  ],
  [
    /^(?=.*refused).*\b(?:5432|3306|27017|6379)\b|Mongo\w*ServerSelectionError/im,
    'The app finds no database. Run one, and give the app its address in the variable that it reads: mesh secret set APP DATABASE_URL',
  ],
  [
    /no such table|(?:relation|Table) \S+ does(?: not|n't) exist|PendingMigrationError/,
    'Its database has no tables. Let the Procfile make them first: web: COMMAND-THAT-MIGRATES && exec PROGRAM',
  ],
];

/** Patterns for "variable is not set" errors. Each captures the variable name. */
const NO_VARIABLE = [
  /(?:KeyError: |key not found: |[Ee]nvironment [Vv]ariables?:? |[Mm]issing(?: required)?(?: env\w*)?:? |Set the )\W?([A-Z][A-Z\d]*_[A-Z\d_]+)\b/,
  /\b([A-Z][A-Z\d]*_[A-Z\d_]+)\W? (?:(?:environment |env )?(?:variable|var|setting) )?(?:is |was )?(?:not (?:set|defined|found)|required|missing|undefined|must (?:be (?:set|defined)|not be empty))/,
  /Missing \W?(secret_key_base)/,
];

const NO_FILE = /no such file or directory|Cannot find module '\.\.?\//i;
const NOT_PACKED =
  'The program misses a file or folder. Make it, or pack it if it was left out: a .meshignore counts in place of .gitignore, and a folder needs a file in it.';

/** The hint for a program that exited for an unrecognized reason. */
const ENDED =
  'Fix the error above. Arguments for the program go into a Procfile (web: PROGRAM ARGUMENTS), variables into `mesh secret set APP NAME`.';
const NOT_SERVING =
  'The program has ended instead of serving. Write the command that serves into a Procfile: web: PROGRAM ARGUMENTS';

/**
 * Node reports ENOENT for a folder that it may not create. PostgreSQL's "permission denied for" is
 * about tables, not files.
 */
const CANNOT_WRITE =
  /^.*(?:read-?only (?:file system|database)|EROFS|EACCES|ENOENT.* mkdir|permission denied(?! for| to)|unable to open database file).*$/im;

const WRITABLE =
  'An app writes to its own folder, which is temporary, and with "data": true in mesh.json to one that stays: MESH_DATA_DIR.';

/** Chooses a hint based on the path in the log line. */
function writingHint(line: string): string {
  const [, path = ''] = /(?:^|[\s'"‘(])(\.{0,2}\/[^\s'"’:),]+)/.exec(line) ?? [];
  const [, packages] = /\b(node_modules|\.?venv|vendor)\//.exec(line) ?? [];
  if (packages !== undefined)
    return `Installed packages are read-only, and the program writes into ${packages}. Let it write elsewhere in its folder or to TMPDIR, or make those files before you run it.`;
  // Matches a version's unpacked files or an instance's folder.
  const isOwn =
    !path.startsWith('/') || /\/[0-9a-f]{64}-[^/]+\/app\b|-[0-9a-f]{8}\/files\b/.test(path);
  if (!isOwn)
    return `${plainText(path)} is outside of the app, which may not write there. Give the program a path in its own folder, in TMPDIR or, for what has to stay, in MESH_DATA_DIR.`;
  if (/EROFS|read-only file system/i.test(line))
    return 'That place is read-only: mesh.json says "read_only_fs", or it is a large file, which all instances share. Let the program write to TMPDIR or MESH_DATA_DIR.';
  return WRITABLE;
}

/**
 * Hints matched against the result of the last health check (see
 * `workload/process/health.http.ts`).
 */
const STATUS_HINTS: readonly (readonly [RegExp, string])[] = [
  [
    /^HTTP 30\d/,
    'The health path redirects. If it leads to HTTPS or to its own host, send what the app expects by health.headers in mesh.json: "health": { "headers": { "x-forwarded-proto": "https", "host": "HOST" } }. Else name where it leads in health.path.',
  ],
  [
    /^HTTP (?:40[013]|421)/,
    'The app refuses the health check. Send the host or the login that it expects by health.headers in mesh.json, or name an open path in health.path.',
  ],
  [
    /^HTTP 40[45]/,
    'The app has no such health path. Name one that it has in health.path of mesh.json.',
  ],
  [
    /^HTTP \d+, and the body did not end/,
    'Its answer at the health path does not end. Name a path with a short answer in mesh.json: "health": { "path": "/PATH" }. Where there is none: "type": "tcp"',
  ],
  [
    /^(?:no valid answer|connection reset before)/,
    'The port speaks no plain HTTP. Turn off the TLS of the app, as the mesh does that; for another protocol say in mesh.json: "type": "tcp"',
  ],
];

const PORT_TAKEN = 'End the process that has the port: `ss -ltnp` names it.';

const NO_COORDINATOR =
  'If `mesh coordinator init` made one here, run `mesh coordinator start`, and give `mesh up` its address by --coordinator. Else start the mesh without `coordinator = "none"`.';

const NO_NETWORK =
  'Let the program listen at the port in PORT. Or install passt, with which each app gets the port that it wants: apt-get install passt';

const OTHER_PORT = /^connection refused: it listens on port (\d+)/;

const NOT_LISTENING =
  'The program has to listen on 127.0.0.1 at the port in PORT. In mesh.json, "type": "worker" is for one that has no port, and health.startTimeoutMs for one that needs longer.';

/**
 * True if the instance exited by itself. The exit code cannot show this, because an instance
 * stopped for failing health checks also has one.
 */
const hasEnded = (reason: Reason | null): boolean => reason?.code === 'MESH_ERR_INSTANCE_EXITED';

/** Returns a hint for the failure, if one is known. */
export function hintFor(reason: Reason | null): { readonly hint?: string } {
  const [, withoutData] = /The data of (\S+) is missing/.exec(reason?.message ?? '') ?? [];
  if (withoutData !== undefined) return { hint: missingDataHint(withoutData) };
  if (reason?.message.includes('cannot have a network of its own')) return { hint: NO_NETWORK };
  if (reason?.message.endsWith('this mesh has no Coordinator.')) return { hint: NO_COORDINATOR };
  if (reason?.code === 'MESH_ERR_INSTANCE_PORT_HIJACKED') return { hint: PORT_TAKEN };
  if (reason?.code === 'MESH_ERR_INSTANCE_NOT_HEALTHY') {
    const { lastProbe } = reason;
    if (lastProbe === 'connection refused') return { hint: NOT_LISTENING };
    const [, hint] = STATUS_HINTS.find(([status]) => status.test(lastProbe ?? '')) ?? [];
    if (hint !== undefined) return { hint };
    const [, port] = OTHER_PORT.exec(lastProbe ?? '') ?? [];
    if (port !== undefined)
      return {
        hint: `Port ${port} answers no HTTP on 127.0.0.1. Let it listen there at the port in PORT; for another protocol say in mesh.json: "type": "tcp", "port": ${port}`,
      };
  }
  const text = reason?.logTail?.join('\n') ?? '';
  const found = HINTS.find(([pattern]) => pattern.test(text));
  if (found !== undefined) return { hint: found[1] };
  const name = NO_VARIABLE.map((pattern) => pattern.exec(text)?.[1]).find(Boolean);
  if (name !== undefined)
    return { hint: `The app needs a variable: mesh secret set APP ${name.toUpperCase()}` };
  const [refusal] = CANNOT_WRITE.exec(text) ?? [];
  if (refusal !== undefined) return { hint: writingHint(refusal) };
  if (NO_FILE.test(text)) return { hint: NOT_PACKED };
  const isDone = hasEnded(reason) && (reason?.exitCode === 0 || /^\W*usage\b/im.test(text));
  return isDone ? { hint: NOT_SERVING } : {};
}

/** Builds the error for a deployment that did not succeed. */
export function deploymentError(
  plan: Pick<Plan, 'app' | 'generation'>,
  last: DeploymentProgress | undefined,
): CodedError {
  const outcome = last?.deployment.outcome ?? 'pending';
  const reason = last?.reason ?? last?.deployment.reason ?? null;
  const why = reason === null ? '' : `: ${reason.message.replace(/\.$/, '')}`;
  const isFirstEnd =
    outcome === 'failed' && hasEnded(reason) && typeof reason?.exitCode === 'number';
  const hint = ENDED_BY_HAND.includes(outcome)
    ? RUN_AGAIN
    : (hintFor(reason).hint ?? (isFirstEnd ? ENDED : DEPLOY_ERRORS[CODES[outcome]].hint));
  return deployError(
    CODES[outcome],
    `The deployment ${plan.app} generation ${String(plan.generation)} ${ENDS[outcome]}${why}.`,
    {
      hint: hint.replaceAll(/\bAPP\b/g, plan.app),
      details: { deployment: last?.deployment, serving: last?.servingDigests ?? [], reason },
    },
  );
}
