/** Reads, validates and writes `apps.toml`, which lists the apps of a project. */
import { createReadStream } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { domainToASCII } from 'node:url';
import { parse, stringify, TomlError } from 'smol-toml';
import { z } from 'zod';
import { CodedError } from '../../machines/kernel/coded-error.ts';
import { pasteHintFor } from '../../machines/kernel/pasted.ts';
import { shellWord } from '../../machines/kernel/shell-word.ts';
import { nearest } from '../../machines/kernel/did-you-mean.ts';
import { STRATEGIES, claimText, type HostClaim } from '../../machines/workload/plan.ts';
import { APP_INSTANCES_MAX } from '../mesh/control/operations.ts';
import { savedText } from '../system/saved-text.ts';
import { hostClaimSchema, nameSchema, variables } from '../workload/fabric/arguments.schema.ts';
import { APPS_MAX } from '../workload/fabric/limits.ts';
import { deployError } from './errors.ts';

export const APPS_FILE = 'apps.toml';
/** Allows 4 KiB for each app of a full mesh. */
const PROJECT_BYTES_MAX = 4 * 1024 * 1024;
/** An error lists at most this many faults. */
const PROBLEMS_MAX = 100;

/**
 * The mesh.json fields allowed in an app's table. They are validated with the rest of its manifest.
 */
export const MANIFEST_FIELDS = (
  'type port ports data dataName keep cache backup release schedule timeZone overlap stopSignal stopTimeoutMs ' +
  'jobTimeoutMs withoutMajority drainTimeoutMs health nutrients edge serve security identity onRenewal shmBytes mayExit'
).split(' ');

/** The keys of an app that do not affect its package. */
export const OUTSIDE_PACKAGE = (
  'source project projectFromFolder formerName once after hosts instances processes strategy ' +
  'env secrets secretFiles secretsFrom initialSecrets unconverted'
).split(' ');

export const formatHostClaim = (claim: HostClaim): string =>
  (claim.port === undefined ? '' : `${claim.port}=`) + claimText(claim);

const BEFORE_HOST = /^(?:([^=/]*)=)?(?:(http):\/\/)?/;

/** Strips `PORT=` and `http://`, leaving the host and path, which only one app can claim. */
export const withoutPort = (text: string): string => text.replace(BEFORE_HOST, '');

/** Parses `shop.example.com`, `http://shop.example.com/api` or `console=admin.example.com`. */
export function parseHostClaim(text: string): HostClaim {
  const [, port, scheme] = BEFORE_HOST.exec(text) ?? [];
  const [name = '', ...path] = withoutPort(text).replace(/\/$/, '').split('/');
  const host = /[\\?#]/.test(name) ? name : domainToASCII(name) || name;
  return {
    host: host.replace(/\.$/, ''),
    path: `/${path.join('/')}`,
    ...(port !== undefined && { port }),
    ...(scheme !== undefined && { scheme: 'http' }),
  };
}

const count = z.int().min(0).max(APP_INSTANCES_MAX);
const host = z
  .preprocess((text) => parseHostClaim(String(text)), hostClaimSchema)
  .transform(formatHostClaim);
const UNQUOTED = 'must be quoted';
const value = z.union([z.string(), z.int(UNQUOTED), z.boolean()], UNQUOTED).transform(String);
const instances = z
  .union(
    [count, z.strictObject({ min: count, max: count })],
    'must be an unquoted number, or { min = 1, max = 3 }',
  )
  .transform((given) => (typeof given === 'number' ? { min: given, max: given } : given))
  .refine(({ min, max }) => min <= max, 'min must not be greater than max')
  .optional();
const env = z.record(z.string(), value).pipe(variables).default({});
const secrets = z
  .array(z.string().regex(/^[A-Za-z_][\w.-]*$/, 'must be a name, without a value'))
  .default([]);
const PROCESSES_FORM =
  'must be counts such as { worker = 2 }, or tables with instances, env and secrets';

const line = z.union([z.string(), z.array(z.string())], 'must be a string or a list of strings');

export const appSchema = z.looseObject({
  source: z.string('must be the path of a folder, a program or a package, or an image').min(1),
  project: nameSchema.optional(),
  projectFromFolder: z.string().optional(),
  formerName: nameSchema.optional(),
  once: z.boolean().optional(),
  process: z.string().min(1).optional(),
  command: z
    .union([z.string().trim().min(1), z.array(z.string())], 'must be a command line')
    .optional(),
  entrypoint: line.optional(),
  user: z.union([z.string(), z.int()], 'must be USER or USER:GROUP').transform(String).optional(),
  volumes: z.array(z.string(), 'must be a list of paths in the image').optional(),
  files: z
    .record(z.string(), z.string(), 'must be a table such as { "/etc/app.conf" = "./app.conf" }')
    .optional(),
  links: z
    .record(z.string(), z.string(), 'must be a table such as { "db:5432" = "shop-db" }')
    .optional(),
  after: z.array(z.string()).default([]),
  hosts: z.array(host).default([]),
  instances,
  processes: z
    .record(
      nameSchema,
      z.union([count, z.strictObject({ instances, env, secrets })], PROCESSES_FORM),
      PROCESSES_FORM,
    )
    .optional(),
  strategy: z.enum(STRATEGIES).optional(),
  env,
  secrets,
  /** Those of `secrets` that the app gets as files. */
  secretFiles: z.array(z.string(), 'must be a list of names').optional(),
  secretsFrom: z
    .string()
    .regex(/^[^#]+#[^#]+$/, 'must be a compose file and a service, such as compose.yaml#db')
    .optional(),
  /** The values that `secretsFrom` gave, as `mesh --host` sends them to the server on stdin. */
  initialSecrets: variables.optional(),
  /** What `mesh convert` could not keep. The user must delete it before the app is deployed. */
  unconverted: z.array(z.string(), 'must be a list of strings').optional(),
});
const fileSchema = z.strictObject({
  project: nameSchema.optional(),
  apps: z.record(nameSchema, appSchema, 'must be tables such as [apps.shop]'),
});
const KEYS = [...Object.keys(appSchema.shape), ...MANIFEST_FIELDS];

export type ProjectApp = z.output<typeof appSchema>;
/** The apps by name, in file order. */
export type Project = ReadonlyMap<string, ProjectApp>;

/** The command that sets a secret. `files` is the app's `secretFiles`. */
export const secretCommand = (app: string, name: string, files: readonly string[] = []): string =>
  `mesh secret set ${app} ${name}${files.includes(name) ? ' --from-file FILE --as-file' : ''}`;

export function projectError(attempt: string, all: readonly string[], hint?: string): Error {
  const problems = all.slice(0, PROBLEMS_MAX);
  const more = all.length > PROBLEMS_MAX ? '; and more' : '';
  return deployError('MESH_ERR_CLI_PROJECT_INVALID', `${attempt}: ${problems.join('; ')}${more}.`, {
    details: { faults: problems },
    ...(hint && { hint }),
  });
}

/** Throws MESH_ERR_CLI_PROJECT_INVALID if `file` has more than `max` of `unit`. */
export function assertLimit(file: string, amount: number, max: number, unit: string): void {
  if (amount > max)
    throw projectError(`Reading ${file}`, [`it exceeds the limit of ${max} ${unit}`]);
}

/** Also reads the encodings of Windows editors and shells. Rejects with MESH_ERR_CLI_INPUT, MESH_ERR_FILE_ENCODING or MESH_ERR_CLI_PROJECT_INVALID. */
export async function readText(
  file: string,
  readStdin?: (bytesMax: number) => Promise<Buffer>,
): Promise<string> {
  let bytes: Buffer;
  try {
    // `end` is inclusive, so one byte beyond the limit is read.
    bytes = await (file === '-' && readStdin
      ? readStdin(PROJECT_BYTES_MAX)
      : buffer(createReadStream(file, { end: PROJECT_BYTES_MAX })));
  } catch (cause) {
    if (cause instanceof CodedError) throw cause;
    throw deployError('MESH_ERR_CLI_INPUT', `${file} cannot be read.`, { cause });
  }
  assertLimit(file, bytes.length, PROJECT_BYTES_MAX, 'bytes');
  return savedText(bytes, file === '-' ? 'stdin' : file);
}

/** Parses and validates a project file. Throws MESH_ERR_CLI_PROJECT_INVALID. */
export function parseProject(text: string, file: string): Project {
  assertLimit(file, Buffer.byteLength(text), PROJECT_BYTES_MAX, 'bytes');
  const tables = parseToml(text, file);
  // This also limits a chain of `after`, and with it the recursion in `startOrder`.
  assertLimit(file, Object.keys(tables['apps'] ?? {}).length, APPS_MAX, 'apps');
  const parsed = fileSchema.safeParse(tables);
  if (!parsed.success) {
    const problems = parsed.error.issues.map((issue) => {
      const { message } = (issue.code === 'invalid_key' && issue.issues[0]) || issue;
      return `${issue.path.join('.') || 'the file'}: ${message}`;
    });
    throw projectError(`Reading ${file}`, problems);
  }
  const { apps, ...shared } = parsed.data;
  const project = new Map(
    Object.entries(apps).map(([app, entry]) => [app, { ...shared, ...entry }]),
  );
  const problems = [...findProblems(project).take(PROBLEMS_MAX + 1)];
  if (problems.length > 0) throw projectError(`Reading ${file}`, problems);
  startOrder(new Map([...project].map(([app, { after }]) => [app, after])), `Reading ${file}`);
  return project;
}

function parseToml(text: string, file: string): Readonly<Record<string, unknown>> {
  try {
    return parse(text);
  } catch (error) {
    if (!(error instanceof TomlError)) throw error;
    // Use only the first line of the message, because the rest quotes the file.
    const problem = /^services:/m.test(text)
      ? `this is a compose file; convert it with \`mesh convert ${shellWord(file)} > ${APPS_FILE}\``
      : `line ${error.line}: ${error.message.split('\n')[0]}${pasteHintFor(text, error.line)}`;
    throw projectError(`Reading ${file}`, [problem]);
  }
}

function* findProblems(project: Project): Generator<string> {
  const owners = new Map<string, string>();
  for (const [app, entry] of project) {
    for (const key of Object.keys(entry))
      if (!KEYS.includes(key)) yield `${app} has the unknown key ${withSuggestion(key, KEYS)}`;
    for (const other of entry.after)
      if (!project.has(other))
        yield `${app} depends on the unknown app ${withSuggestion(other, [...project.keys()])}`;
    for (const one of entry.hosts.map(withoutPort)) {
      if (owners.has(one)) yield `${one} is claimed by both ${owners.get(one)} and ${app}`;
      owners.set(one, app);
    }
    for (const name of entry.secrets)
      if (Object.hasOwn(entry.env, name)) yield `${app} has ${name} in both env and secrets`;
    for (const name of entry.secretFiles ?? [])
      if (!entry.secrets.includes(name))
        yield `${app} has ${name} in secretFiles, but not in secrets`;
    if (entry.command !== undefined && entry.process !== undefined)
      yield `${app} has both a command and a process`;
  }
}

function withSuggestion(word: string, known: readonly string[]): string {
  const suggestion = /^(?:needs|depends_on)$/.test(word) ? 'after' : nearest(word, known);
  return suggestion === undefined ? `"${word}"` : `"${word}" (did you mean ${suggestion}?)`;
}

/**
 * Sorts apps after their dependencies, and otherwise keeps the given order. Throws
 * MESH_ERR_CLI_PROJECT_INVALID for a cycle.
 */
export function startOrder(
  waitsFor: ReadonlyMap<string, readonly string[]>,
  attempt: string,
): readonly string[] {
  const order = new Set<string>();
  const visit = (app: string, path: readonly string[]): void => {
    if (order.has(app)) return;
    if (path.includes(app)) {
      const circle = [...path.slice(path.indexOf(app)), app].join(' after ');
      throw projectError(attempt, [`circular dependency: ${circle}`]);
    }
    for (const other of waitsFor.get(app) ?? []) visit(other, [...path, app]);
    order.add(app);
  };
  for (const app of waitsFor.keys()) visit(app, []);
  return [...order];
}

export interface WrittenApp {
  readonly app: string;
  readonly fields: Readonly<Record<string, unknown>>;
  readonly comments?: readonly string[];
}

const isEmpty = (field: unknown): boolean =>
  field === undefined || (typeof field === 'object' && Object.keys(field ?? {}).length === 0);

/** Formats apps as TOML, omitting empty fields. */
export function serializeProject(apps: readonly WrittenApp[]): string {
  const tables = apps.map(({ app, fields, comments = [] }) => {
    const nonEmpty = Object.fromEntries(Object.entries(fields).filter(([, one]) => !isEmpty(one)));
    const lines = comments.map((comment) => `# ${comment.replaceAll(/\p{Cc}/gu, ' ')}`);
    return [...lines, stringify({ apps: { [app]: nonEmpty } }).trim()].join('\n');
  });
  return `${tables.join('\n\n') || '[apps]'}\n`;
}
