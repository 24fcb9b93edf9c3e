/**
 * The manifest of a spore, version 1: what a user writes (source) and what a packed spore carries
 * (built: every field present, plus `integrity`). On disk it is strict JSON; the signature covers
 * the RFC 8785 form of the built manifest without `integrity.signature`.
 *
 * Version history: 1 is the first.
 */
import { z } from 'zod';
import { orWithUnit, withUnits } from '../kernel/quantities.ts';
import type { CodedError } from '../kernel/coded-error.ts';
import { withoutValues } from '../kernel/secrets.ts';
import { nutrients, writtenNutrients } from './nutrients.schema.ts';
import { sporeError } from './spore-errors.ts';
import { BINARY_BYTES_FORMAT_MAX, FILES_MAX } from './spore-limits.ts';

const HOUR_MS = 3_600_000;
/** A time of a manifest, in whole milliseconds, at most an hour. */
const milliseconds = (min: number) => z.int().min(min).max(HOUR_MS);

const path = z
  .string()
  .max(1024)
  .regex(/^\/[\x21\x22\x24-\x7e]*$/, 'is not an absolute path in visible ASCII without "#"');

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

/** Fields of `health`, in what is written as in what is packed. */
const health = {
  path,
  startTimeoutMs: milliseconds(1),
  intervalMs: milliseconds(10),
  failuresMax: z.int().min(1).max(1000),
  warmupMs: milliseconds(0),
  replaceAfterMs: milliseconds(0).exactOptional(),
  stableMs: milliseconds(0).exactOptional(),
  /** Healthy is its exit code 0; also of what answers no requests. */
  command: commandLine.exactOptional(),
  /** Where it says whether it may get requests, apart from whether it lives. Default: `path`. */
  readyPath: path.exactOptional(),
  /** Of the request, such as `host`. */
  headers: z
    .record(
      z.string().regex(/^[A-Za-z0-9-]{1,64}$/, 'is not the name of a header'),
      z
        .string()
        .max(1024)
        .regex(/^[\x20-\x7e]*$/, 'is not visible ASCII'),
    )
    .refine((record) => Object.keys(record).length <= 16, 'has more than 16 headers')
    .exactOptional(),
  /** Default: the port of the instance. */
  port: z.int().min(1).max(65_535).exactOptional(),
};

/** DSSE payload type of a signed manifest. */
export const SPORE_PAYLOAD_TYPE = 'application/vnd.mycelium.spore.v1+json';

/** Stands for the path of the extracted binary in `runtime.command`, `args` and `env` values. */
export const BINARY_PLACEHOLDER = '{binary}';

/** Stands for the unpacked folder of a spore, in the same places. */
export const FOLDER_PLACEHOLDER = '{dir}';

/** Stands for the port of the instance in `runtime.args` and `env` values. */
export const PORT_PLACEHOLDER = '{port}';

/** Stands for the path of a Unix socket, in the same places: the instance listens there and not on its port. */
export const SOCKET_PLACEHOLDER = '{socket}';

/** Stands for the folder of an app with `"data": true`, in the same places as `{dir}`. */
export const DATA_PLACEHOLDER = '{data}';

/** Stands for the mesh's own server of static files, which takes their folder as its argument. */
export const SITE_PLACEHOLDER = '{static_site}';

/** Findings listed in one error; the rest are counted. */
const FINDINGS_MAX = 20;

// oxlint-disable-next-line no-control-regex -- NUL would end the text for the operating system.
const withoutNul = z.string().regex(/^[^\0]*$/, 'contains a NUL character');

/** Source: semver.org 2.0.0, "Is there a suggested regular expression"; its parts by name. */
const NUMBER = String.raw`(?:0|[1-9]\d*)`;
const PRE_RELEASE = String.raw`(?:0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*)`;
const BUILD = '[0-9a-zA-Z-]+';
const SEMVER = new RegExp(
  String.raw`^${NUMBER}\.${NUMBER}\.${NUMBER}` +
    String.raw`(?:-${PRE_RELEASE}(?:\.${PRE_RELEASE})*)?(?:\+${BUILD}(?:\.${BUILD})*)?$`,
);

const name = z
  .string()
  .regex(/^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/, 'is not a DNS label in lower case');
const version = z.string().max(128).regex(SEMVER, 'is not a semantic version');

const command = z
  .string()
  .max(255)
  .regex(/^(?:\{binary\}|\{dir\}\/[^\0]+|[A-Za-z0-9_+][A-Za-z0-9._+-]*)$/, {
    error: ({ input }) =>
      'is neither {binary}, a program name, nor {dir}/PATH' +
      (/\s/.test(String(input)) ? ': it has a space, and arguments go into "args"' : '') +
      (/[^\s!-~]/.test(String(input)) ? ': it has a character that is not ASCII' : ''),
  });
const args = z.array(withoutNul.max(4096)).max(64);
const env = z
  .record(
    z
      .string()
      .max(128)
      .regex(/^[A-Za-z_][A-Za-z0-9_]*$/, 'is not the name of an environment variable')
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
  .refine((list) => new Set(list).size === list.length, 'names a capability twice');
const slo = z.strictObject({ p99_budget_ms: milliseconds(1) });
/** Whether an instance may start without a mesh certificate; absent: `optional`. */
const identity = z.enum(['none', 'optional', 'required']);
/** How an instance hears of its renewed certificate; absent: it is restarted if it goes on serving the old one. */
const onRenewal = z.union(
  [
    z.enum(['restart', 'none']),
    z.strictObject({ signal: z.enum(['SIGHUP', 'SIGUSR1', 'SIGUSR2']) }),
    z.strictObject({ command: z.array(z.string().min(1).max(4_096)).min(1).max(64) }),
  ],
  'is none of "restart", "none", { "signal": "SIGHUP" } (or SIGUSR1, SIGUSR2), { "command": ["…"] }',
);
/** What its port speaks instead of HTTP/1.1. */
const serve = z
  .strictObject({
    /** TLS with the mesh certificate, to clients that show one of their own. */
    tls: z.literal('mesh').exactOptional(),
    /** HTTP/2 without TLS, as gRPC servers do. */
    protocol: z.literal('h2c').exactOptional(),
  })
  .refine(({ tls, protocol }) => (tls === undefined) !== (protocol === undefined), {
    message: 'has to name either tls or protocol',
  });
/** What the edge allows this app; absent: what it allows all. */
const edge = z.strictObject({
  /** Of a request body; 0 = no limit. */
  bodyBytesMax: z.int().min(0).exactOptional(),
  headBytesMax: z.int().min(1_024).max(1_048_576).exactOptional(),
  fieldsMax: z.int().min(8).max(10_000).exactOptional(),
  /** From the whole request to the head of the response. */
  responseTimeoutMs: milliseconds(1).exactOptional(),
  /** How long an upload may pause. */
  bodyIdleTimeoutMs: milliseconds(1).exactOptional(),
  /** How long requests wait while the app has no instance; default: `health.startTimeoutMs` and 30 s. */
  waitMs: milliseconds(0).exactOptional(),
  /** `stream`: requests are passed while they arrive; default: when they are complete. */
  requests: z.enum(['stream', 'complete']).exactOptional(),
  /** Of one client address, as an average over ten seconds; absent: no limit. */
  requestsPerSecond: z.int().min(1).max(1_000_000).exactOptional(),
  /** `cookie`: a browser stays with the instance that answered it first, as long as that one is there. */
  sessions: z.literal('cookie').exactOptional(),
  /** Whether the edge compresses text that the app has not; default true. */
  compress: z.boolean().exactOptional(),
  /** Whether the app sees `/api/users`, and not `/users`, where it answers at `--path /api`; default false. */
  keepPath: z.boolean().exactOptional(),
  /** Whether its other hosts redirect to the first one; default false. */
  redirectToFirstHost: z.boolean().exactOptional(),
});
const stopSignal = z.enum(['SIGTERM', 'SIGINT', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2', 'SIGWINCH']);
export type StopSignal = z.output<typeof stopSignal>;

/** Absent where the user did not say it, in what is written as in what is packed. */
const optional = {
  /**
   * `web` (default) answers HTTP on its port; `tcp` accepts connections there, and others find it by
   * MESH_SERVICE_APP; a `worker` has no port.
   */
  type: z.enum(['web', 'tcp', 'worker']).exactOptional(),
  /** Where it listens, if it cannot be told; default: at a free port, which it finds in PORT. */
  port: z.int().min(1).max(65_535).exactOptional(),
  /** Further ports that speak HTTP, by name: a number, or `auto` for a free one. It finds each in PORT_NAME. */
  ports: z
    .record(name, z.union([z.int().min(1).max(65_535), z.literal('auto')], 'is a port or "auto"'))
    .refine((record) => Object.keys(record).length <= 8, 'has more than 8 ports')
    .exactOptional(),
  /** The other lines of its Procfile: each runs with it, as the worker APP-NAME. */
  processes: z
    .record(name, z.strictObject({ command, args, env }))
    .refine((record) => Object.keys(record).length <= 32, 'has more than 32 processes')
    .exactOptional(),
  /** The name of its data, which all apps with that name have together. Default: the name of the app. */
  dataName: name.exactOptional(),
  /** It has a folder that outlives its versions, as MESH_DATA_DIR. */
  data: z.boolean().exactOptional(),
  /** What lies beside its program and stays, too: paths in its folder; those of folders may end with a slash. */
  keep: z
    .array(
      z
        .string()
        .max(255)
        .regex(
          /^(?!\/)(?:(?!\.{1,2}(?:\/|$))[^\0/]+(?:\/|$))+$/,
          'is not a path such as uploads or db/shop.sqlite',
        ),
    )
    .min(1)
    .max(32)
    .exactOptional(),
  /** Saves its data while it runs: what it writes to MESH_BACKUP_DIR is the data after a restore. */
  backup: commandLine.exactOptional(),
  /** Runs once before a new version starts; where it fails, nothing is changed. */
  release: commandLine.exactOptional(),
  /** Names of variables that have to be set, by `mesh env` or `mesh secret`. */
  needs: z
    .array(z.string().regex(/^[A-Za-z_][A-Za-z0-9_]{0,127}$/, 'is not the name of a variable'))
    .max(64)
    .exactOptional(),
  /** Five fields of cron: it is a job, which runs at these times and is not kept running. */
  schedule: z.string().max(256).exactOptional(),
  /** Of `schedule`, such as `Europe/Berlin`. Default: UTC. */
  timeZone: z.string().max(64).exactOptional(),
  /** Whether a job may start while it still runs. Default: that time is left out. */
  overlap: z.boolean().exactOptional(),
  /** A run of a job that takes longer is ended and counts as failed. At most a week. Default: no limit. */
  jobTimeoutMs: z
    .int()
    .min(1)
    .max(168 * HOUR_MS)
    .exactOptional(),
  /** Of a job or worker on a machine that is cut off from the others. Default `stop`; with `run` it may run twice. */
  withoutMajority: z.enum(['stop', 'run']).exactOptional(),
  /** What asks an instance to end, such as SIGINT for PostgreSQL. Default: SIGTERM. */
  stopSignal: stopSignal.exactOptional(),
  stopTimeoutMs: milliseconds(0).exactOptional(),
  slo: slo.exactOptional(),
  identity: identity.exactOptional(),
  onRenewal: onRenewal.exactOptional(),
  serve: serve.exactOptional(),
  edge: edge.exactOptional(),
};
/** It runs as root, where the runtime is root and its operator allows it by `allow_root`. */
const root = z.boolean().exactOptional();
const lsmProfile = z.string().regex(/^[A-Za-z0-9._/-]{0,128}$/, 'is not the name of a profile');

/**
 * A program found on PATH must be told where the binary is, or the binary would never run. One that runs in a
 * folder finds its files there.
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
/** What speaks TLS needs the certificate that it speaks it with. */
const hasIdentity = (manifest: {
  readonly identity?: z.output<typeof identity>;
  readonly serve?: z.output<typeof serve>;
}): boolean => manifest.serve?.tls === undefined || manifest.identity === 'required';
const HAS_IDENTITY = {
  message: 'has to be "required" where serve.tls is "mesh"',
  path: ['identity'],
};
interface Started {
  readonly runtime: {
    readonly args: readonly string[];
    readonly env: Readonly<Record<string, string>>;
  };
}
/** Whether an instance listens at a path. */
export const usesSocket = ({ runtime: { args, env } }: Started): boolean =>
  [...args, ...Object.values(env)].some((text) => text.includes(SOCKET_PLACEHOLDER));
/** Others find a TCP service by its port; TLS and HTTP/2 are spoken to ports alone. */
const maySocket = (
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
const MAY_SOCKET = {
  message: `has ${SOCKET_PLACEHOLDER}, which does not go with "port", "serve", "health.port" or another type than "web"`,
  path: ['runtime'],
};
const hasDataToKeep = (manifest: {
  readonly keep?: readonly string[];
  readonly data?: boolean;
  readonly security: { readonly read_only_fs: boolean };
}): boolean =>
  manifest.keep === undefined || (manifest.data === true && !manifest.security.read_only_fs);
const HAS_DATA = { message: 'needs "data": true, and no "read_only_fs"', path: ['keep'] };
const hasNamedData = (manifest: { readonly dataName?: string; readonly data?: boolean }): boolean =>
  manifest.dataName === undefined || manifest.data === true;
const HAS_NAMED_DATA = { message: 'needs "data": true', path: ['dataName'] };
const USES_BINARY = {
  message: 'runs another program without {binary} among its args',
  path: ['runtime'],
};
const USES_FOLDER = { message: 'names {binary}, and a folder has none', path: ['runtime'] };

/** What a user writes. Every default is here and nowhere else. */
const sourceSchema = z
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
      // A command is a process each time.
      .transform(({ intervalMs, ...one }) => ({
        ...one,
        intervalMs: intervalMs ?? (one.command ? 10_000 : 1_000),
      })),
    drainTimeoutMs: milliseconds(0).default(10_000),
    provides: provides.default([]),
    nutrients: writtenNutrients,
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
  .refine(maySocket, MAY_SOCKET);

/** Of a single program. */
const sporeManifestSourceSchema = sourceSchema.refine(usesBinary, USES_BINARY);
const folderManifestSourceSchema = sourceSchema.refine(
  (source) => !usesBinary(source),
  USES_FOLDER,
);

const integrity = z.strictObject({
  /** Files of the folder that the spore holds; absent where it holds one program. */
  files: z.int().min(1).max(FILES_MAX).exactOptional(),
  /** Of the program; of a folder, over the list of its files (`spore/layout.ts`). */
  binary_sha256: z.string().regex(/^[0-9a-f]{64}$/, 'is not a SHA-256 in lower-case hex'),
  /** Of a folder: of all files. */
  binary_size: z.int().min(1).max(BINARY_BYTES_FORMAT_MAX),
  created_at: z.iso.datetime({ precision: 0, error: 'is not RFC 3339 in whole UTC seconds' }),
  public_key: z
    .string()
    .regex(/^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/, 'is not canonical base64 of 32 bytes'),
  signature: z.string().regex(/^[A-Za-z0-9+/]{85}[AQgw]==$/, 'is not canonical base64 of 64 bytes'),
});

/**
 * What a packed spore carries: every default is filled in, so that all that counts is signed. What has
 * none here (`health.replaceAfterMs`, `health.stableMs`, and what is `optional`) is absent where the user did not
 * say it.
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
    nutrients,
    ...optional,
    security: z.strictObject({ lsm_profile: lsmProfile, read_only_fs: z.boolean(), root }),
    integrity,
  })
  .refine(usesBinary, USES_BINARY)
  .refine(hasIdentity, HAS_IDENTITY)
  .refine(hasDataToKeep, HAS_DATA)
  .refine(hasNamedData, HAS_NAMED_DATA)
  .refine(maySocket, MAY_SOCKET);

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
 * Fills in the defaults; throws MESH_ERR_SPORE_MANIFEST with every finding. Takes what a user wrote, not
 * its own result.
 */
export function parseManifestSource(
  value: unknown,
  packed: 'program' | 'folder' = 'program',
): z.output<typeof sporeManifestSourceSchema> {
  const schema = packed === 'folder' ? folderManifestSourceSchema : sporeManifestSourceSchema;
  const parsed = schema.safeParse(withUnits(value));
  if (!parsed.success) throw manifestError('manifest', parsed.error);
  return parsed.data;
}

/** Checks a packed spore's manifest; throws MESH_ERR_SPORE_MANIFEST with every finding. */
export function parseSporeManifest(value: unknown): SporeManifest {
  const parsed = sporeManifestSchema.safeParse(value);
  if (!parsed.success) throw manifestError('packed manifest', parsed.error);
  return parsed.data;
}

function manifestError(what: string, error: z.ZodError): CodedError {
  const findings = error.issues.map((issue) => {
    const place = issue.path.map(String).join('.') || 'the manifest';
    const or = issue.code === 'invalid_type' ? orWithUnit(String(issue.path.at(-1))) : '';
    return `${place}: ${issue.message}${or}`;
  });
  const more = findings.length - FINDINGS_MAX;
  const listed = findings.slice(0, FINDINGS_MAX).join('; ') + (more > 0 ? `; ${more} more` : '');
  return sporeError('MESH_ERR_SPORE_MANIFEST', `Reading a ${what}: ${listed}.`, {
    details: { findings: findings.slice(0, FINDINGS_MAX) },
  });
}

/** A manifest as it may be shown: what its process is given is there by name and number alone. */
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
    ...(manifest.processes && { processes: Object.fromEntries(others) }),
  };
}
