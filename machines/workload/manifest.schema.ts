/**
 * The spore manifest, version 1, in two forms: the source form that a user writes, and the built
 * form inside a spore, which has all defaults filled in plus `integrity`. It is stored as strict
 * JSON. The signature covers the RFC 8785 encoding of the built manifest without
 * `integrity.signature`.
 */
import { z } from 'zod';
import { orWithUnit, withUnits } from '../kernel/quantities.ts';
import type { CodedError } from '../kernel/coded-error.ts';
import { withoutValues } from '../kernel/secrets.ts';
import { checkDockerSyntax } from './docker-syntax.ts';
import { gateFields } from './gate.schema.ts';
import { checkImage, imageSchema } from './image.schema.ts';
import { BINARY_PLACEHOLDER, SOCKET_PLACEHOLDER } from './placeholders.ts';
import { builtLimitsSchema, sourceLimitsSchema } from './resource-limits.schema.ts';
import { sporeError } from './spore-errors.ts';
import { BINARY_BYTES_FORMAT_MAX, FILES_MAX } from './spore-limits.ts';
import { suggestKeys } from '../kernel/unknown-keys.ts';

const HOUR_MS = 3_600_000;
/** A duration in whole milliseconds, up to an hour. */
const milliseconds = (min: number) => z.int().min(min).max(HOUR_MS);

const path = z
  .string()
  .max(1024)
  .regex(/^\/[\x21\x22\x24-\x7e]*$/, 'must be an absolute path in printable ASCII without "#"');

/** A program and its arguments; it runs in the folder of the package. */
const commandLine = z
  .array(
    z
      .string()
      // oxlint-disable-next-line no-control-regex -- NUL would end the text for the operating system.
      .regex(/^[^\0]*$/, 'contains a NUL character')
      .max(4096),
  )
  .min(1)
  .max(64);

/** Fields of `health`, shared by the source and built forms. */
const health = {
  path,
  startTimeoutMs: milliseconds(1),
  intervalMs: milliseconds(10),
  failuresMax: z.int().min(1).max(1000),
  warmupMs: milliseconds(0),
  replaceAfterMs: milliseconds(0).exactOptional(),
  stableMs: milliseconds(0).exactOptional(),
  /**
   * A health check command; exit code 0 means healthy. Also works for apps that serve no requests.
   */
  command: commandLine.exactOptional(),
  /** The readiness check path, if it differs from the liveness path. Default: `path`. */
  readyPath: path.exactOptional(),
  /** Headers for the health check request, such as `host`. */
  headers: z
    .record(
      z.string().regex(/^[A-Za-z0-9-]{1,64}$/, 'is not a valid header name'),
      z
        .string()
        .max(1024)
        .regex(/^[\x20-\x7e]*$/, 'must be printable ASCII'),
    )
    .refine((record) => Object.keys(record).length <= 16, 'has more than 16 headers')
    .exactOptional(),
  /** Default: the port of the instance. */
  port: z.int().min(1).max(65_535).exactOptional(),
};

/** DSSE payload type of a signed manifest. */
export const SPORE_PAYLOAD_TYPE = 'application/vnd.mycelium.spore.v1+json';

/** Findings listed in one error; the rest are counted. */
const FINDINGS_MAX = 20;

// oxlint-disable-next-line no-control-regex -- NUL would end the text for the operating system.
const withoutNul = z.string().regex(/^[^\0]*$/, 'contains a NUL character');

/** The regular expression suggested by semver.org 2.0.0, split into named parts. */
const NUMBER = String.raw`(?:0|[1-9]\d*)`;
const PRE_RELEASE = String.raw`(?:0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*)`;
const BUILD = '[0-9a-zA-Z-]+';
const SEMVER = new RegExp(
  String.raw`^${NUMBER}\.${NUMBER}\.${NUMBER}` +
    String.raw`(?:-${PRE_RELEASE}(?:\.${PRE_RELEASE})*)?(?:\+${BUILD}(?:\.${BUILD})*)?$`,
);

const name = z
  .string()
  .regex(/^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/, 'must be a lower-case DNS label');
const version = z.string().max(128).regex(SEMVER, 'is not a semantic version');

const command = z
  .string()
  .max(255)
  .regex(/^(?:\{binary\}|\{dir\}\/[^\0]+|[A-Za-z0-9_+][A-Za-z0-9._+-]*)$/, {
    error: ({ input }) =>
      'must be {binary}, a program name or {dir}/PATH' +
      (/\s/.test(String(input)) ? ': it contains a space, but arguments belong in "args"' : '') +
      (/[^\s!-~]/.test(String(input)) ? ': it contains a non-ASCII character' : ''),
  });
const args = z.array(withoutNul.max(4096)).max(64);
const env = z
  .record(
    z
      .string()
      .max(128)
      .regex(/^[A-Za-z_][\w.-]*$/, 'is not a valid environment variable name')
      .regex(/^(?!MESH_)/, 'is set by the mesh itself'),
    withoutNul.max(32_768),
  )
  .refine(({ PORT = SOCKET_PLACEHOLDER }) => PORT === SOCKET_PLACEHOLDER, {
    message: `is set by the mesh itself, unless it is ${SOCKET_PLACEHOLDER}`,
    path: ['PORT'],
  })
  .refine((record) => Object.keys(record).length <= 128, 'has more than 128 variables');

const provides = z
  .array(z.string().regex(/^[a-z0-9](?:[a-z0-9./_-]{0,62})$/, 'is not a capability name'))
  .max(32)
  .refine((list) => new Set(list).size === list.length, 'lists a capability twice');
const slo = z.strictObject({ p99_budget_ms: milliseconds(1) });
/** Whether an instance may start without a mesh certificate. Default: `optional`. */
const identity = z.enum(['none', 'optional', 'required']);
/**
 * How an instance is notified of a renewed certificate. By default it is restarted if it keeps
 * serving the old one.
 */
const onRenewal = z.union(
  [
    z.enum(['restart', 'none']),
    z.strictObject({ signal: z.enum(['SIGHUP', 'SIGUSR1', 'SIGUSR2']) }),
    z.strictObject({ command: z.array(z.string().min(1).max(4_096)).min(1).max(64) }),
  ],
  'must be "restart", "none", { "signal": "SIGHUP" } (or SIGUSR1, SIGUSR2) or { "command": ["…"] }',
);
/** The protocol on the instance's port, if it is not plain HTTP/1.1. */
const serve = z
  .strictObject({
    /** Mutual TLS with the mesh certificate. */
    tls: z.literal('mesh').exactOptional(),
    /** HTTP/2 without TLS, as gRPC servers do. */
    protocol: z.literal('h2c').exactOptional(),
  })
  .refine(({ tls, protocol }) => (tls === undefined) !== (protocol === undefined), {
    message: 'must set exactly one of tls and protocol',
  });
/** Per-app proxy settings. Absent fields use the proxy's defaults. */
const edge = z.strictObject({
  /** Request body size limit; 0 means no limit. */
  bodyBytesMax: z.int().min(0).exactOptional(),
  headBytesMax: z.int().min(1_024).max(1_048_576).exactOptional(),
  fieldsMax: z.int().min(8).max(10_000).exactOptional(),
  /** Time from the end of the request to the response headers. */
  responseTimeoutMs: milliseconds(1).exactOptional(),
  /** How long an upload may pause. */
  bodyIdleTimeoutMs: milliseconds(1).exactOptional(),
  /**
   * How long requests wait while the app has no instance. Default: `health.startTimeoutMs` plus 30
   * s, plus any `stopTimeoutMs` beyond 10 s.
   */
  waitMs: milliseconds(0).exactOptional(),
  /** `stream` forwards requests as they arrive. By default they are buffered until complete. */
  requests: z.enum(['stream', 'complete']).exactOptional(),
  /** Rate limit per client address, averaged over ten seconds. Default: no limit. */
  requestsPerSecond: z.int().min(1).max(1_000_000).exactOptional(),
  /**
   * `cookie` enables sticky sessions: a browser keeps its first instance for as long as that
   * instance runs.
   */
  sessions: z.literal('cookie').exactOptional(),
  /** Whether the proxy compresses uncompressed text responses. Default: true. */
  compress: z.boolean().exactOptional(),
  /** With `--path /api`, whether the app sees `/api/users` instead of `/users`. Default: false. */
  keepPath: z.boolean().exactOptional(),
  /** Whether the app's other hosts redirect to its first host. Default: false. */
  redirectToFirstHost: z.boolean().exactOptional(),
  ...gateFields,
});
const stopSignal = z.enum(['SIGTERM', 'SIGINT', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2', 'SIGWINCH']);
export const STOP_SIGNALS = stopSignal.options;
export type StopSignal = z.output<typeof stopSignal>;

const ownPaths = z
  .array(
    z
      .string()
      .max(255)
      .regex(
        /^(?!\/)(?:(?!\.{1,2}(?:\/|$))[^\0/]+(?:\/|$))+$/,
        'must be a relative path such as uploads or db/shop.sqlite',
      ),
  )
  .min(1)
  .max(32);

/** Fields without a schema default. If the user omits one, it is absent from the built form too. */
const optional = {
  /**
   * `web` (the default) serves HTTP. `tcp` accepts TCP connections, and other apps find it through
   * MESH_SERVICE_APP. A `worker` has no port.
   */
  type: z.enum(['web', 'tcp', 'worker']).exactOptional(),
  /** A fixed port, for programs that do not read PORT. Default: a free port, passed in PORT. */
  port: z.int().min(1).max(65_535).exactOptional(),
  /**
   * Additional HTTP ports by name: a number, or `auto` for a free port. Each is passed in
   * PORT_NAME.
   */
  ports: z
    .record(
      name,
      z.union([z.int().min(1).max(65_535), z.literal('auto')], 'must be a port number or "auto"'),
    )
    .refine((record) => Object.keys(record).length <= 8, 'has more than 8 ports')
    .exactOptional(),
  /** The other Procfile entries. Each is deployed with the app, as the worker APP-NAME. */
  processes: z
    .record(name, z.strictObject({ command, args, env }))
    .refine((record) => Object.keys(record).length <= 32, 'has more than 32 processes')
    .exactOptional(),
  /** The volume's name. Apps with the same `dataName` share a volume. Default: the app's name. */
  dataName: name.exactOptional(),
  /** Gives the app a persistent volume, whose path is passed in MESH_DATA_DIR. */
  data: z.boolean().exactOptional(),
  /**
   * Paths in the app's directory that also persist across versions. Directories may end with a
   * slash.
   */
  keep: ownPaths.exactOptional(),
  /** SQLite databases, or their directories, that the app can rebuild and that need no volume. */
  cache: ownPaths.exactOptional(),
  /**
   * A command that backs up the running app. The files it writes to MESH_BACKUP_DIR become the
   * volume after a restore.
   */
  backup: commandLine.exactOptional(),
  /**
   * A command that runs once before a new version starts. If it fails, the version is not deployed.
   */
  release: commandLine.exactOptional(),
  /** Environment variables that must be set with `mesh env` or `mesh secret`. */
  needs: z
    .array(z.string().regex(/^[A-Za-z_][\w.-]{0,127}$/, 'is not a valid environment variable name'))
    .max(64)
    .exactOptional(),
  /**
   * A five-field cron expression, which makes the app a cron job instead of a long-running service.
   */
  schedule: z.string().max(256).exactOptional(),
  /** The time zone of `schedule`, such as `Europe/Berlin`. Default: UTC. */
  timeZone: z.string().max(64).exactOptional(),
  /**
   * Whether a run may start while the previous one is still going. By default the run is skipped.
   */
  overlap: z.boolean().exactOptional(),
  /**
   * A job run that takes longer is stopped and counts as failed. At most a week. Default: no limit.
   */
  jobTimeoutMs: z
    .int()
    .min(1)
    .max(168 * HOUR_MS)
    .exactOptional(),
  /**
   * Behaviour of a job or worker on a server without quorum. Default: `stop`. With `run`, it may
   * run twice.
   */
  withoutMajority: z.enum(['stop', 'run']).exactOptional(),
  /** The signal for a graceful stop, such as SIGINT for PostgreSQL. Default: SIGTERM. */
  stopSignal: stopSignal.exactOptional(),
  stopTimeoutMs: milliseconds(0).exactOptional(),
  /** If the app's only instance exits with 0, the app has finished and is scaled to zero. */
  mayExit: z.boolean().exactOptional(),
  /** Set by the mesh when it packs a container image. */
  image: imageSchema.exactOptional(),
  /** The size of /dev/shm in an image. Default: 64 MiB. */
  shmBytes: z.int().min(1).exactOptional(),
  slo: slo.exactOptional(),
  identity: identity.exactOptional(),
  onRenewal: onRenewal.exactOptional(),
  serve: serve.exactOptional(),
  edge: edge.exactOptional(),
};
/** Runs the app as root, if the runtime is root and the operator lists the app in `allow_root`. */
const root = z.boolean().exactOptional();
const lsmProfile = z.string().regex(/^[A-Za-z0-9._/-]{0,128}$/, 'is not a valid profile name');

/**
 * A single-program spore must refer to `{binary}`, or the binary would never run. A folder spore
 * has no binary and must not refer to it.
 */
function usesBinary({
  runtime: { command, args },
  integrity,
}: {
  readonly runtime: { readonly command: string; readonly args: readonly string[] };
  readonly integrity?: { readonly files?: number };
}): boolean {
  const hasBinary =
    command === BINARY_PLACEHOLDER || args.some((arg) => arg.includes(BINARY_PLACEHOLDER));
  return (integrity?.files !== undefined) !== hasBinary;
}
/** Serving TLS requires a mesh certificate. */
const hasIdentity = (manifest: {
  readonly identity?: z.output<typeof identity>;
  readonly serve?: z.output<typeof serve>;
}): boolean => manifest.serve?.tls === undefined || manifest.identity === 'required';
const HAS_IDENTITY = {
  message: 'must be "required" if serve.tls is "mesh"',
  path: ['identity'],
};
interface Started {
  readonly runtime: {
    readonly args: readonly string[];
    readonly env: Readonly<Record<string, string>>;
  };
}
/** Whether the instance listens on a Unix socket. */
export const usesSocket = ({ runtime: { args, env } }: Started): boolean =>
  [...args, ...Object.values(env)].some((text) => text.includes(SOCKET_PLACEHOLDER));
/**
 * Unix sockets work only for plain HTTP/1.1: TCP services, TLS and HTTP/2 are all reached by port.
 */
const allowsSocket = (
  manifest: Started & {
    readonly type?: string;
    readonly serve?: object;
    readonly port?: number;
    readonly health: { readonly port?: number };
  },
): boolean =>
  !usesSocket(manifest) ||
  ((manifest.type ?? 'web') === 'web' &&
    manifest.serve === undefined &&
    manifest.port === undefined &&
    manifest.health.port === undefined);
const ALLOWS_SOCKET = {
  message: `uses ${SOCKET_PLACEHOLDER}, which cannot be combined with "port", "serve", "health.port" or a type other than "web"`,
  path: ['runtime'],
};
const hasDataToKeep = (manifest: {
  readonly keep?: readonly string[];
  readonly data?: boolean;
  readonly security: { readonly read_only_fs: boolean };
}): boolean =>
  manifest.keep === undefined || (manifest.data === true && !manifest.security.read_only_fs);
const HAS_DATA = {
  message: 'requires "data": true, and cannot be combined with "read_only_fs"',
  path: ['keep'],
};
const hasNamedData = (manifest: { readonly dataName?: string; readonly data?: boolean }): boolean =>
  manifest.dataName === undefined || manifest.data === true;
const HAS_NAMED_DATA = { message: 'needs "data": true', path: ['dataName'] };
const USES_BINARY = {
  message: 'must use {binary} as the command or in its args',
  path: ['runtime'],
};
const USES_FOLDER = {
  message: 'uses {binary}, but a folder package has no binary',
  path: ['runtime'],
};

const DRAIN_TIMEOUT_MS = 10_000;

/** The source form. All defaults are defined here. */
export const sourceSchema = z
  .strictObject({
    kind: z.literal('Spore').default('Spore'),
    name,
    version,
    runtime: z
      .strictObject({
        command: command.default(BINARY_PLACEHOLDER),
        args: args.default([]),
        env: env.default({}),
      })
      .prefault({}),
    health: z
      .strictObject({
        path: health.path.default('/health'),
        startTimeoutMs: health.startTimeoutMs.default(30_000),
        intervalMs: health.intervalMs.exactOptional(),
        failuresMax: health.failuresMax.default(3),
        warmupMs: health.warmupMs.default(200),
        replaceAfterMs: health.replaceAfterMs,
        stableMs: health.stableMs,
        readyPath: health.readyPath,
        headers: health.headers,
        port: health.port,
        command: health.command,
      })
      .prefault({})
      // A command spawns a process for every check, so it runs less often.
      .transform(({ intervalMs, ...one }) => ({
        ...one,
        intervalMs: intervalMs ?? (one.command ? 10_000 : 1_000),
      })),
    drainTimeoutMs: milliseconds(0).default(DRAIN_TIMEOUT_MS),
    provides: provides.default([]),
    nutrients: sourceLimitsSchema,
    ...optional,
    security: z
      .strictObject({
        lsm_profile: lsmProfile.default(''),
        read_only_fs: z.boolean().default(false),
        root,
      })
      .prefault({}),
  })
  .refine(hasIdentity, HAS_IDENTITY)
  .refine(hasDataToKeep, HAS_DATA)
  .refine(hasNamedData, HAS_NAMED_DATA)
  .refine(allowsSocket, ALLOWS_SOCKET)
  .superRefine(checkImage)
  .superRefine(checkDockerSyntax);

/** The source form for a single program. */
const sporeManifestSourceSchema = sourceSchema.refine(usesBinary, USES_BINARY);
const folderManifestSourceSchema = sourceSchema.refine(
  (source) => !usesBinary(source),
  USES_FOLDER,
);

const integrity = z.strictObject({
  /** The number of files in a folder spore; absent for a single program. */
  files: z.int().min(1).max(FILES_MAX).exactOptional(),
  /** The program's hash, or for a folder, the hash of its file list (`spore/layout.ts`). */
  binary_sha256: z.string().regex(/^[0-9a-f]{64}$/, 'is not a SHA-256 in lower-case hex'),
  /** For a folder, the total size of all files. */
  binary_size: z.int().min(1).max(BINARY_BYTES_FORMAT_MAX),
  created_at: z.iso.datetime({
    precision: 0,
    error: 'must be an RFC 3339 UTC time in whole seconds',
  }),
  public_key: z
    .string()
    .regex(/^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/, 'is not canonical base64 of 32 bytes'),
  signature: z.string().regex(/^[A-Za-z0-9+/]{85}[AQgw]==$/, 'is not canonical base64 of 64 bytes'),
});

/**
 * The built form. Defaults are filled in so that the signature covers them. Fields without a schema
 * default (`health.replaceAfterMs`, `health.stableMs` and those in `optional`) stay absent unless
 * the user set them.
 */
const sporeManifestSchema = z
  .strictObject({
    kind: z.literal('Spore'),
    name,
    version,
    runtime: z.strictObject({ command, args, env }),
    health: z.strictObject(health),
    drainTimeoutMs: milliseconds(0),
    provides,
    nutrients: builtLimitsSchema,
    ...optional,
    security: z.strictObject({ lsm_profile: lsmProfile, read_only_fs: z.boolean(), root }),
    integrity,
  })
  .refine(usesBinary, USES_BINARY)
  .refine(hasIdentity, HAS_IDENTITY)
  .refine(hasDataToKeep, HAS_DATA)
  .refine(hasNamedData, HAS_NAMED_DATA)
  .refine(allowsSocket, ALLOWS_SOCKET)
  .superRefine(checkImage);

/** The manifest as a user writes it. */
export type SporeManifestSource = z.input<typeof sporeManifestSourceSchema>;

/** The manifest of a packed spore. */
export type SporeManifest = z.output<typeof sporeManifestSchema>;

/** Whether an instance may start without a mesh certificate. */
export type IdentityPolicy = NonNullable<SporeManifest['identity']>;

/** The signed facts about a spore's binary. */
type SporeIntegrity = SporeManifest['integrity'];

/** A built manifest before it is signed. */
export type UnsignedSporeManifest = Omit<SporeManifest, 'integrity'> & {
  readonly integrity: Omit<SporeIntegrity, 'signature'>;
};

/**
 * Validates a source manifest and fills in the defaults. Throws MESH_ERR_SPORE_MANIFEST, listing
 * the violations. The result is not valid input for this function.
 */
export function parseManifestSource(
  value: unknown,
  packed: 'program' | 'folder' = 'program',
): z.output<typeof sporeManifestSourceSchema> {
  const schema = packed === 'folder' ? folderManifestSourceSchema : sporeManifestSourceSchema;
  const parsed = schema.safeParse(withUnits(value), { error: suggestKeys });
  if (!parsed.success) throw manifestError('manifest', parsed.error);
  const { drainTimeoutMs, type = 'web', schedule } = parsed.data;
  // One more millisecond tells an explicit value from the default. Signed packages store it this way.
  const isDrainExplicit =
    drainTimeoutMs === DRAIN_TIMEOUT_MS &&
    type === 'web' &&
    schedule === undefined &&
    (value as SporeManifestSource).drainTimeoutMs !== undefined;
  return isDrainExplicit ? { ...parsed.data, drainTimeoutMs: DRAIN_TIMEOUT_MS + 1 } : parsed.data;
}

/** Open streams get the whole drain time if the user has set it, even if other requests must wait. */
export const drainsStreams = ({ drainTimeoutMs }: SporeManifest): boolean =>
  drainTimeoutMs !== DRAIN_TIMEOUT_MS;

/** Validates a built manifest. Throws MESH_ERR_SPORE_MANIFEST, listing the violations. */
export function parseSporeManifest(value: unknown): SporeManifest {
  const parsed = sporeManifestSchema.safeParse(value);
  if (!parsed.success) throw manifestError('packed manifest', parsed.error);
  return parsed.data;
}

function manifestError(what: string, error: z.ZodError): CodedError {
  const findings = error.issues.map((issue) => {
    const fieldPath = issue.path.map(String).join('.') || 'the manifest';
    const or = issue.code === 'invalid_type' ? orWithUnit(String(issue.path.at(-1))) : '';
    return `${fieldPath}: ${issue.message}${or}`;
  });
  const more = findings.length - FINDINGS_MAX;
  const listed = findings.slice(0, FINDINGS_MAX).join('; ') + (more > 0 ? `; ${more} more` : '');
  return sporeError('MESH_ERR_SPORE_MANIFEST', `Invalid ${what}: ${listed}.`, {
    details: { findings: findings.slice(0, FINDINGS_MAX) },
  });
}

/** A manifest that is safe to display: argument and environment values are redacted. */
export function manifestView(manifest: SporeManifest): SporeManifest {
  const view = ({ args, env, ...rest }: SporeManifest['runtime']): SporeManifest['runtime'] => ({
    ...rest,
    args: withoutValues(args),
    env: withoutValues(env),
  });
  const others = Object.entries(manifest.processes ?? {}).map(([name, one]) => [name, view(one)]);
  return {
    ...manifest,
    runtime: view(manifest.runtime),
    ...(manifest.image && {
      image: { ...manifest.image, entrypoint: withoutValues(manifest.image.entrypoint) },
    }),
    ...(manifest.edge?.basicAuth && {
      edge: { ...manifest.edge, basicAuth: withoutValues(manifest.edge.basicAuth) },
    }),
    ...(manifest.processes && { processes: Object.fromEntries(others) }),
  };
}
