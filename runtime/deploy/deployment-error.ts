import type { CodedError } from '../../machines/kernel/coded-error.ts';
import { plainText } from '../../machines/kernel/terminal-text.ts';
import { RELEASE_REFUSED, WORKLOAD_ERRORS } from '../../machines/workload/errors.ts';
import { IMAGE_ERRORS } from '../../machines/workload/image-errors.ts';
import type { Deployment, Outcome, Plan, Reason } from '../../machines/workload/plan.ts';
import type { DeploymentProgress } from '../mesh/control/mesh-control.ts';
import { missingDataHint } from '../workload/data/errors.ts';
import { TLS_ONLY } from '../workload/process/tls-only.ts';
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

const OUTCOME_TEXTS: Readonly<Record<Outcome, string>> = {
  pending: 'was cancelled',
  succeeded: 'was replaced',
  superseded: 'was replaced by a newer one',
  stopped: 'was stopped',
  reverted: 'was reverted',
  failed: 'failed',
};

const CANCELLED_OUTCOMES: readonly Outcome[] = ['pending', 'stopped'];
const RUN_AGAIN =
  'The app was stopped or removed during the deployment. Run it again if you still need it.';

const NOT_EXECUTABLE =
  'The program is not executable. Make it executable, then run the app again: chmod +x FILE';
/** The exit code of a shell for a file that it cannot execute. */
const CANNOT_EXECUTE = 126;

/** Hints for common first-deployment failures, matched against the app's log. */
const HINTS: readonly (readonly [RegExp, string])[] = [
  [
    /listen EACCES|bind[^\n]*permission denied/i,
    'The program must listen on the port in PORT. Apps cannot use ports below 1024.',
  ],
  [
    /^(?:\S*sh|env): (?!.*(?:cannot (?:create|open)|can't (?:create|open))).*: Permission denied$|\bspawn(?:Sync)? \S+ EACCES|^\S+: (?:line )?\d+: (?:exec: )?\S+\.sh: Permission denied$/m,
    NOT_EXECUTABLE,
  ],
  [
    /\$'[^'\n]*\\r'|\^M: bad interpreter|\\r['’]: No such file/,
    String.raw`The script has Windows line endings (CRLF). Save it with LF, or run: sed -i 's/\r$//' FILE`,
  ],
  [
    /NODE_MODULE_VERSION/,
    'A package was compiled for a different Node version. Set the version that installed it in package.json: "engines": { "node": "VERSION" }',
  ],
  [
    /Could not locate the bindings file|Cannot find module '[^']*\.node'/,
    'A native addon is not built. Run its install script in the app folder: npm rebuild, or pnpm approve-builds',
  ],
  [
    /Missing staticfiles manifest entry/,
    'Collect the static files in the app folder first: .venv/bin/python manage.py collectstatic',
  ],
  [
    /Cannot find module '\/[^']*\/(?:dist|build|out|lib)\/|Could not find a production build/,
    'Build the app in its folder first: npm run build',
  ],
  [
    /: No module named |(?:[a-z]+corn|flask|streamlit|celery): not found/,
    'Install the packages in the app folder: python3 -m venv .venv && .venv/bin/pip install NAME',
  ],
  [
    /Bundler::(?:GemNotFound|ProductionError)|bundler: command not found|Could not find .* in locally installed gems/,
    'Install the gems in the app folder: env BUNDLE_PATH=vendor/bundle bundle install',
  ],
  [
    /vendor\/autoload\.php.*(?:No such file|Failed to open)/,
    'Install the packages in the app folder: composer install --no-dev',
  ],
  [/Cannot find (?:module|package) '[^./']/, 'Install the packages in the app folder: npm install'],
  [
    /^(?=(.*?(?:error|fail|unable|cannot|could not)))\1(?=(.*?\b(?:load|open|read)))\2.*(?<![\w.])\.env\b(?!\.)|\.env: no such/im,
    'The program needs a .env file, which is never packed. Create an empty one in a Procfile (web: touch .env && exec PROGRAM), and set its variables with: mesh secret set APP --env-file .env',
  ],
  [
    /^(?=.*refused).*\b(?:5432|3306|27017|6379)\b|Mongo\w*ServerSelectionError/im,
    'The app cannot connect to its database. Start the database, and set its address in the variable that the app reads: mesh secret set APP DATABASE_URL',
  ],
  [
    /no such table|(?:relation|Table) \S+ does(?: not|n't) exist|PendingMigrationError/,
    'The database has no tables. Run the migrations first in the Procfile: web: COMMAND-THAT-MIGRATES && exec PROGRAM',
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
  'The program cannot find a file or folder. Create it, or check whether it was excluded from the package: .meshignore takes precedence over .gitignore, and empty folders are not packed.';

/** The hint for a program that exited for an unrecognized reason. */
const EXITED =
  'Fix the error above. Put program arguments in a Procfile (web: PROGRAM ARGUMENTS), and set environment variables with `mesh secret set APP NAME`.';
const NOT_SERVING =
  'The program exited instead of serving. The start command must keep the server running in the foreground. Check it, or set it in a Procfile: web: PROGRAM ARGUMENTS';

/**
 * Node reports ENOENT for a folder that it may not create. PostgreSQL's "permission denied for" is
 * about tables, not files.
 */
const CANNOT_WRITE =
  /^.*(?:read-?only (?:file system|database)|EROFS|EACCES|ENOENT.* mkdir|permission denied(?! for| to)|unable to open database file).*$/im;

const WRITABLE =
  'An app can write to its own folder, which is temporary. For persistent files, set "data": true in mesh.json and write to MESH_DATA_DIR.';

/** Chooses a hint based on the path in the log line. */
function writingHint(line: string): string {
  const [, path = ''] = /(?:^|[\s'"‘(])(\.{0,2}\/[^\s'"’:),]+)/.exec(line) ?? [];
  const [, packages] = /\b(node_modules|\.?venv|vendor)\//.exec(line) ?? [];
  if (packages !== undefined)
    return `The program writes to ${packages}, but installed packages are read-only. Configure it to write elsewhere in its folder or to TMPDIR, or create those files before deploying.`;
  // Matches a version's unpacked files or an instance's folder.
  const isOwn =
    !path.startsWith('/') || /\/[0-9a-f]{64}-[^/]+\/app\b|-[0-9a-f]{8}\/files\b/.test(path);
  if (!isOwn)
    return `${plainText(path)} is outside the app, so the app cannot write there. Use a path in the app's folder or TMPDIR, or in MESH_DATA_DIR for persistent files.`;
  if (/EROFS|read-only file system/i.test(line))
    return 'The path is read-only, either because mesh.json sets "read_only_fs" or because it is a large file shared by all instances. Write to TMPDIR or MESH_DATA_DIR instead.';
  return WRITABLE;
}

/**
 * Hints matched against the result of the last health check (see
 * `workload/process/health.http.ts`).
 */
const STATUS_HINTS: readonly (readonly [RegExp, string])[] = [
  [
    new RegExp(`^${TLS_ONLY}`),
    'The proxy handles HTTPS. Turn TLS off in the app, or set port in mesh.json to its port for plain HTTP. If only other apps connect to it, set "type": "tcp".',
  ],
  [
    /^HTTP 30\d/,
    'The health path redirects. If it redirects to HTTPS or to its own host, send the headers that the app expects with health.headers in mesh.json: "health": { "headers": { "x-forwarded-proto": "https", "host": "HOST" } }. Otherwise, set health.path to the redirect target.',
  ],
  [
    /^HTTP (?:40[013]|421)/,
    'The app rejects the health check. Send the host or credentials that it expects with health.headers in mesh.json, or set health.path to a public path.',
  ],
  [
    /^HTTP 40[45]/,
    'The app does not serve the health path. Set health.path in mesh.json to a path that exists.',
  ],
  [
    /^HTTP \d+, (?:but the body was not complete|and the body did not end)/,
    'The health check response never finishes. Set a path with a short response in mesh.json: "health": { "path": "/PATH" }. If there is none, set "type": "tcp"',
  ],
  [
    /^no valid response \(ERR_SSL_\w*(?:PROTOCOL_VERSION|UNSUPPORTED_PROTOCOL)|^connection reset during the TLS/,
    'The mesh connects to apps with TLS 1.3 only. Enable TLS 1.3 in the app. For nginx, set: ssl_protocols TLSv1.3;',
  ],
  [
    /^no valid response \(ERR_SSL_(?:WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)/,
    'mesh.json sets serve.tls, but the port does not speak TLS. Serve HTTPS with the files in MESH_CERT_FILE and MESH_KEY_FILE, or remove serve.tls.',
  ],
  [
    /^no valid response \((?:ERR_SSL_|\w*(?:CERT|SIGNATURE))/,
    'The TLS handshake failed. The app must offer TLS 1.3, present the certificate in MESH_CERT_FILE, and trust the clients of MESH_CA_FILE.',
  ],
  [
    /^(?:no valid (?:response|answer)|connection reset before)/,
    'The port does not speak plain HTTP. Turn off TLS in the app, because the mesh terminates TLS. For another protocol, set in mesh.json: "type": "tcp"',
  ],
];

const PORT_TAKEN = 'Stop the process that is using the port. Find it with `ss -ltnp`.';

const NO_COORDINATOR =
  'If you created a Coordinator here with `mesh coordinator init`, run `mesh coordinator start` and pass its address to `mesh up` with --coordinator. Otherwise, start the mesh without `coordinator = "none"`.';

const NO_NETWORK =
  'Make the program listen on the port in PORT. Or install passt, which lets each app use any port: apt-get install passt';

const OTHER_PORT = /^connection refused: it listens on port (\d+)/;

const NOT_LISTENING =
  'The program must listen on 127.0.0.1 at the port in PORT. In mesh.json, set "type": "worker" if it has no port, or raise health.startTimeoutMs if it starts slowly.';

/**
 * True if the instance exited by itself. The exit code cannot show this, because an instance
 * stopped for failing health checks also has one.
 */
const hasExited = (reason: Reason | null): boolean => reason?.code === 'MESH_ERR_INSTANCE_EXITED';

/** Only the start of a log line is searched, because some hints take more than linear time. */
const SEARCHED_LENGTH_MAX = 1_000;

const REFUSED = {
  misfits:
    'Declare renamed states in `meta.renamed`, or add `migrate`. To deploy it anyway and suspend the actors that do not fit, add to `mesh run`: --env MESH_ACCEPT=misfits',
  stranded:
    'Give the actors a way to a final state. If they no longer need to finish, add to `mesh run`: --env MESH_ACCEPT=stranded',
  orphans:
    'Keep the actors with `formerPath`, or delete them with `drop`. To deploy it anyway and leave them in the journal, add to `mesh run`: --env MESH_ACCEPT=orphans',
};

/** The narrowest value of MESH_ACCEPT that overrides a refusal. An app reports only the message. */
function findingIn({ message }: Reason): keyof typeof REFUSED {
  if (message.includes('does not run the stored actors')) return 'orphans';
  return message.includes('MESH_ACCEPT=stranded') ? 'stranded' : 'misfits';
}

const IMAGE_EXITED =
  'Fix the error above. Set variables with `mesh secret set APP NAME`, and the command, user and volumes in apps.toml. For a command that is meant to exit, set there: mayExit = true';
const IMAGE_NOT_LISTENING =
  'The container does not accept connections on its port. In apps.toml, set the right port, or type = "worker" if it has none, or raise health.startTimeoutMs if it starts slowly.';
/** Marks the hints that only apply to an app from a folder. */
const FOLDER_ONLY = /Procfile|mesh\.json|package|folder|chmod|CRLF|TMPDIR|in PORT/;

/** Returns a hint for the failure, if one is known. */
export function hintFor(reason: Reason | null, isImage = false): { readonly hint?: string } {
  const { hint } = generalHint(reason);
  if (hint === undefined) return {};
  if (!isImage || !FOLDER_ONLY.test(hint) || reason?.code.startsWith('MESH_ERR_IMAGE_'))
    return { hint };
  if (!STATUS_HINTS.some(([, one]) => one === hint))
    return {
      hint:
        reason?.lastProbe?.startsWith('connection refused') && !hasExited(reason)
          ? IMAGE_NOT_LISTENING
          : IMAGE_EXITED,
    };
  return { hint: hint.replaceAll('mesh.json', 'apps.toml').replaceAll(/"([\w-]+)": /g, '$1 = ') };
}

function generalHint(reason: Reason | null): { readonly hint?: string } {
  if (reason?.code === RELEASE_REFUSED && reason.message.includes('to "keep" in mesh.json'))
    return { hint: 'To start without the actors, add to `mesh run`: --env MESH_ACCEPT=orphans' };
  if (reason?.code === RELEASE_REFUSED) return { hint: REFUSED[findingIn(reason)] };
  const [, withoutData] = /The data of (\S+) is missing/.exec(reason?.message ?? '') ?? [];
  if (withoutData !== undefined) return { hint: missingDataHint(withoutData) };
  if (/cannot have (?:its own network|a network of its own)/.test(reason?.message ?? ''))
    return { hint: NO_NETWORK };
  if (reason?.message.endsWith('this mesh has no Coordinator.')) return { hint: NO_COORDINATOR };
  const imageError = Object.entries(IMAGE_ERRORS).find(([code]) => code === reason?.code);
  if (imageError !== undefined) return { hint: imageError[1].hint };
  if (reason?.code === 'MESH_ERR_INSTANCE_PORT_HIJACKED') return { hint: PORT_TAKEN };
  if (reason?.code === 'MESH_ERR_INSTANCE_PORT_EXPOSED')
    return { hint: WORKLOAD_ERRORS[reason.code].hint };
  if (reason?.code === 'MESH_ERR_INSTANCE_NOT_HEALTHY') {
    const { lastProbe } = reason;
    if (lastProbe === 'connection refused') return { hint: NOT_LISTENING };
    const [, hint] = STATUS_HINTS.find(([status]) => status.test(lastProbe ?? '')) ?? [];
    if (hint !== undefined) return { hint };
    const [, port] = OTHER_PORT.exec(lastProbe ?? '') ?? [];
    if (port !== undefined)
      return {
        hint: `Port ${port} does not serve HTTP on 127.0.0.1. Listen on that address at the port in PORT. For another protocol, set in mesh.json: "type": "tcp", "port": ${port}`,
      };
  }
  const text = reason?.logTail?.map((line) => line.slice(0, SEARCHED_LENGTH_MAX)).join('\n') ?? '';
  const found = HINTS.find(([pattern]) => pattern.test(text));
  if (found !== undefined) return { hint: found[1] };
  if (reason?.exitCode === CANNOT_EXECUTE && /permission denied/i.test(text))
    return { hint: NOT_EXECUTABLE };
  const name = NO_VARIABLE.map((pattern) => pattern.exec(text)?.[1]).find(Boolean);
  if (name !== undefined)
    return {
      hint: `The app needs an environment variable: mesh secret set APP ${name.toUpperCase()}`,
    };
  const [inputError] = CANNOT_WRITE.exec(text) ?? [];
  if (inputError !== undefined) return { hint: writingHint(inputError) };
  if (NO_FILE.test(text)) return { hint: NOT_PACKED };
  const isDone = hasExited(reason) && (reason?.exitCode === 0 || /^[^\w\n]*usage\b/im.test(text));
  return isDone ? { hint: NOT_SERVING } : {};
}

/** An old package cannot be given a `migrate`, and `mesh rollback` has no `--env`. */
const rollbackHint = (deployment: Deployment | undefined, reason: Reason | null) =>
  reason?.code === RELEASE_REFUSED && deployment?.changes?.some(({ kind }) => kind === 'rollback')
    ? `Deploy the old code as a new release, with ${findingIn(reason) === 'orphans' ? 'a supervisor for' : 'a `version` and a `migrate` that fit'} the stored actors. To roll back anyway: mesh run APP ${deployment.digest.slice(0, 12)} --older --env MESH_ACCEPT=${findingIn(reason)}`
    : undefined;

/** Builds the error for a deployment that did not succeed. */
export function deploymentError(
  plan: Pick<Plan, 'app' | 'generation'>,
  last: DeploymentProgress | undefined,
): CodedError {
  const outcome = last?.deployment.outcome ?? 'pending';
  const reason = last?.reason ?? last?.deployment.reason ?? null;
  const why = reason === null ? '' : `: ${reason.message.replace(/\.$/, '')}`;
  const isFirstExit =
    outcome === 'failed' && hasExited(reason) && typeof reason?.exitCode === 'number';
  const ended = last?.isImage ? IMAGE_EXITED : EXITED;
  const hint = CANCELLED_OUTCOMES.includes(outcome)
    ? RUN_AGAIN
    : (rollbackHint(last?.deployment, reason) ??
      hintFor(reason, last?.isImage).hint ??
      (isFirstExit ? ended : DEPLOY_ERRORS[CODES[outcome]].hint));
  return deployError(
    CODES[outcome],
    `The deployment ${plan.app} generation ${String(plan.generation)} ${OUTCOME_TEXTS[outcome]}${why}.`,
    {
      hint: hint.replaceAll(/\bAPP\b/g, plan.app),
      details: { deployment: last?.deployment, serving: last?.servingDigests ?? [], reason },
    },
  );
}
