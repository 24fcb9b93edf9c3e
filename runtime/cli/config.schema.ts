/** The schema of `mesh.toml`, and the merging of flags, environment variables and that file. */
import { isIP } from 'node:net';
import { availableParallelism } from 'node:os';
import { TomlError, parse } from 'smol-toml';
import { z } from 'zod';
import { pastedHex } from '../system/saved-text.ts';
import { CodedError, errorMessage } from '../../machines/kernel/coded-error.ts';
import { isName } from '../../machines/kernel/ids.ts';
import type { CoordinatorLink } from '../coordinator/client/coordinator-link.ts';
import {
  distinctAddresses,
  readListenAddress,
  type ListenAddress,
} from '../edge/listen-address.ts';
import type { EdgeSettings } from '../mesh/ingress/compose-edge.ts';
import type { StoreSettings } from '../mesh/servers/external-etcd.ts';
import { nearest } from '../../machines/kernel/did-you-mean.ts';
import { pasteHintFor } from '../../machines/kernel/pasted.ts';
import { inUnitOf, orWithUnit, withUnits } from '../../machines/kernel/quantities.ts';
import { readSavedText, typedPath } from '../system/saved-text.ts';
import { cliError } from './errors.ts';

const LOG_LEVELS = ['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'] as const;
type LogLevel = (typeof LOG_LEVELS)[number];

/** Nodes are agents within one process. For more than this, add servers. */
const AGENTS_MAX = 64;
/** Default limit for list settings, such as the Coordinator addresses. */
const LIST_MAX = 16;
/** CDNs publish up to a few hundred address ranges. */
const PROXIES_MAX = 1_000;

/** Accepts a list, or a comma-separated string as used in flags and environment variables. */
const commaList = <Item>(item: z.ZodType<Item, string>, max = LIST_MAX) =>
  z
    .union(
      [
        z.string().transform((text) => text.split(',').map((part) => part.trim())),
        z.array(z.string()),
      ],
      'is not a string in quotes or a list of strings',
    )
    .pipe(z.array(item).min(1).max(max, `has more than ${max} entries`))
    .optional();

const integer = (min: number, max: number) => {
  const wrong = `is not a whole number from ${min} to ${max}`;
  const error = ({ input }: { readonly input?: unknown }): string =>
    typeof input === 'string' && /^\d+$/.test(input) ? `${wrong}: remove the quotes` : wrong;
  return z.int({ error }).min(min, wrong).max(max, wrong).optional();
};

/** A dotted host name. Passkeys are bound to host names, so IP addresses are not accepted. */
const DASHBOARD_HOST =
  /^(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z](?:[a-z0-9-]{0,61}[a-z0-9])?$/;

const EDGE_THREADS_MAX = 256;
const CERTIFICATES_MAX = 1_000;
const LETS_ENCRYPT = {
  production: 'https://acme-v02.api.letsencrypt.org/directory',
  staging: 'https://acme-staging-v02.api.letsencrypt.org/directory',
} as const;

const pemFile = z.string('is not CERT:KEY, two PEM files').min(1, 'is not CERT:KEY, two PEM files');
const certificatePair = (text: string): object => {
  const [cert, key] = text.trim().split(':');
  return { cert, key };
};

/** Every setting by its key in `mesh.toml`. The matching flag is the key in kebab-case. */
const projectSchema = z.strictObject({
  /** The server that runs commands over SSH, in the format of `mesh --host`: `USER@SERVER`. */
  host: z
    .string()
    .regex(/^[^-\s]\S*$/, 'is not USER@SERVER')
    .optional(),
  /** State directory, relative to this file. */
  home: z.string().min(1).optional(),
  /** Port of the edge (the reverse proxy) on 127.0.0.1; 0 picks any free port. */
  port: integer(0, 65_535),
  /** Additional edge addresses for remote clients: `:443`, `10.0.0.1:80`. */
  listen: commaList(
    z.string().transform((text, context): ListenAddress => {
      const address = readListenAddress(text);
      if (address !== null) return address;
      context.addIssue('is not :PORT or ADDRESS:PORT');
      return z.NEVER;
    }),
  ),
  /** Enables ACME certificates for the apps' hosts. The CA sends expiry notices to this address. */
  acme_email: z.email('is not an email address').optional(),
  /** The ACME directory. `production` and `staging` refer to Let's Encrypt. */
  acme_directory: z
    .enum(['production', 'staging'])
    .transform((name) => LETS_ENCRYPT[name])
    .or(z.url({ protocol: /^https$/, error: 'is not production, staging or an https URL' }))
    .optional(),
  /** The key id that identifies the account to the CA (external account binding). */
  acme_eab_kid: z.string().trim().min(1).max(1_024).optional(),
  /** File with the HMAC key for that id, relative to this file. */
  acme_eab_key_file: z.string().min(1).optional(),
  /** HSTS max-age: how long browsers must keep using HTTPS. 0 sends no HSTS header. */
  hsts_seconds: integer(0, 63_072_000),
  /** Host name of the team dashboard, which is served over HTTPS and requires a login. */
  page_host: z
    .string()
    .toLowerCase()
    .max(253)
    .regex(DASHBOARD_HOST, 'is not a host name such as mesh.example.com')
    .optional(),
  /**
   * Custom certificates as PEM files, relative to this file. As a string: comma-separated
   * `CERT:KEY` pairs.
   */
  certificates: z
    .preprocess(
      (given) => (typeof given === 'string' ? given.split(',').map(certificatePair) : given),
      z.array(z.strictObject({ cert: pemFile, key: pemFile })).max(CERTIFICATES_MAX),
    )
    .optional(),
  /** An external etcd for a multi-server mesh: `https://HOST:2379` for each member. */
  etcd: commaList(z.url({ protocol: /^https?$/, error: 'is not https://HOST:PORT' })),
  /** etcd's CA, and the mesh's client certificate and key. PEM files, relative to this file. */
  etcd_ca: z.string().min(1).optional(),
  etcd_cert: z.string().min(1).optional(),
  etcd_key: z.string().min(1).optional(),
  /** For etcd authentication: the user name, and a password file relative to this file. */
  etcd_user: z.string().min(1).optional(),
  etcd_password_file: z.string().min(1).optional(),
  /** Number of agents in this process. */
  nodes: integer(1, AGENTS_MAX),
  /** Port for /metrics, /livez and /readyz on 127.0.0.1. If unset, they are not served. */
  admin_port: integer(0, 65_535),
  /**
   * Host names to accept in addition to localhost and IP addresses. `.example` includes all
   * subdomains.
   */
  allowed_hosts: commaList(
    z
      .string()
      .toLowerCase()
      .regex(/^\.?[a-z0-9-]+(\.[a-z0-9-]+)*$/, 'is not a host name'),
  ),
  /** Number of edge processes; 0 means one per core. */
  edge_threads: integer(0, EDGE_THREADS_MAX),
  /** Maximum number of concurrent client connections to the edge. */
  connections_max: integer(1, 1_000_000),
  /**
   * Maximum size of a request body in bytes; 0 means no limit. An app's manifest can override this
   * and the next three.
   */
  body_bytes_max: integer(0, Number.MAX_SAFE_INTEGER),
  /** Maximum size of the headers of a request or response, in bytes. */
  head_bytes_max: integer(1_024, 1_048_576),
  fields_max: integer(8, 10_000),
  /** Maximum time from the end of a request to its response headers. */
  response_timeout_ms: integer(1, 86_400_000),
  /** Maximum time an upload may stall. */
  body_idle_timeout_ms: integer(1, 86_400_000),
  /**
   * Upstream proxies that are trusted to report the client's address: addresses, ranges, or `none`.
   */
  trusted_proxies: commaList(
    z.string().refine(isAddress, 'is not an IP address or range'),
    PROXIES_MAX,
  ),
  /** Whether the trusted proxies start each connection with a PROXY protocol header. */
  proxy_protocol: z.union([z.boolean(), z.stringbool()]).optional(),
  /** Whether the edge logs each request. */
  access_log: z.union([z.boolean(), z.stringbool()]).optional(),
  /** What happens to the instances when the runtime dies. */
  on_runtime_death: z.enum(['keep', 'kill']).optional(),
  /**
   * Apps that may run as root, if the mesh runs as root and their manifest sets `security.root`.
   */
  allow_root: commaList(z.string().refine(isName, 'is not a valid app name')),
  /** Directories that all sandboxed apps can read, even inside a home directory or /tmp. */
  visible_dirs: commaList(z.string().startsWith('/', 'is not an absolute path')),
  /** TCP services that listen on their service address themselves, or `none`. */
  direct_services: commaList(z.string().refine(isName, 'is not a valid app name')),
  log: z.enum(LOG_LEVELS).optional(),
  /** Gossip relays, comma-separated: `http://HOST:PORT`, optionally with a path. */
  relay: commaList(
    z.string().regex(/^https?:\/\/[^\s/?#]+(?:\/[^\s?#]*)?$/, 'is not http://HOST:PORT'),
  ),
  /** Name of the mesh that gossip messages belong to. Peers reject messages of other meshes. */
  mesh_id: z.string().refine(isName, 'is not a lower-case DNS label').optional(),
  /** Whether to announce deployments, rollbacks and crash loops as public messages. */
  announce: z.union([z.boolean(), z.stringbool()]).optional(),
  /**
   * Coordinators that issue certificates: comma-separated `HOST:PORT`, or `none`. Defaults to the
   * built-in one.
   */
  coordinator: commaList(
    z.string().regex(/^(?:[^\s,]+:\d{1,5}|none)$/, 'is not HOST:PORT or none'),
  ),
  /** The Coordinators' Ed25519 public keys in hex. Only these keys are trusted. */
  coordinator_key: commaList(
    z
      .string()
      .overwrite(pastedHex)
      .regex(/^[0-9a-f]{64}$/, 'is not 64 hex digits'),
  ),
  /** Resources that each agent may allocate to instances; 0 means no limit. */
  node_capacity: z
    .strictObject({
      cpu_milli: integer(0, 1_048_576),
      memory_mb: integer(0, 1_048_576),
    })
    .optional(),
});

/** Accepts an address or range such as `10.0.0.0/8` or `::1`, or `none`. */
function isAddress(text: string): boolean {
  const [, address = '', bits = '0'] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  return (
    text === 'none' || (isIP(address) !== 0 && Number(bits) <= (isIP(address) === 6 ? 128 : 32))
  );
}

export type ProjectFile = z.output<typeof projectSchema>;
type Key = Exclude<keyof ProjectFile, 'node_capacity'>;

const MESH_ID_DEFAULT = 'mesh';
/** Flags that are not named after their key. */
const FLAGS: Readonly<Partial<Record<Key, string>>> = {
  acme_email: 'email',
  certificates: 'certificate',
};
/** Environment variables that are not named after their key. */
const VARIABLES: Readonly<Partial<Record<Key, string>>> = { mesh_id: 'MESH_ID' };
export const variableOf = (key: string): string =>
  VARIABLES[key as Key] ?? `MESH_${key.toUpperCase()}`;

type SettingSource = 'flag' | 'environment' | 'project file' | 'default';

export interface Settings {
  /** An absolute path. */
  readonly home: string;
  readonly port: number;
  readonly nodes: number;
  readonly adminPort: number | null;
  readonly allowedHosts: readonly string[];
  readonly edge: EdgeSettings;
  readonly onRuntimeDeath: 'keep' | 'kill';
  readonly rootApps: readonly string[];
  readonly visibleDirs: readonly string[];
  /** Null if the setting is absent. */
  readonly directServices: readonly string[] | null;
  readonly log: LogLevel;
  /** Empty if no relay is configured. */
  readonly relay: readonly string[];
  readonly meshId: string;
  readonly announce: boolean;
  /** Null if no external Coordinator is configured. */
  readonly coordinator: CoordinatorLink | null;
  /** False if `coordinator` is set to an external Coordinator or to `none`. */
  readonly builtInCoordinator: boolean;
  readonly nodeCapacity: { readonly cpuMilli: number; readonly memoryMb: number };
  /** Null if the mesh runs its own etcd or needs none. */
  readonly etcd: StoreSettings | null;
  readonly projectFile: string | null;
  /** The source of each setting, for `mesh doctor`. */
  readonly sources: Readonly<Record<string, SettingSource>>;
}

export interface SettingInputs {
  readonly flags: Readonly<Record<string, string | boolean | undefined>>;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly project: ProjectFile;
  readonly projectFolder: string;
  readonly projectFile: string | null;
}

/**
 * Reads and validates `mesh.toml`. Throws MESH_ERR_CLI_CONFIG_UNREADABLE or
 * MESH_ERR_CLI_CONFIG_INVALID.
 */
export function readProjectFile(file: string): ProjectFile {
  let text: string;
  try {
    text = readSavedText(file);
  } catch (cause) {
    if (cause instanceof CodedError)
      throw cliError('MESH_ERR_CLI_CONFIG_INVALID', cause.message, { hint: cause.hint });
    const found = errorMessage(cause);
    throw cliError('MESH_ERR_CLI_CONFIG_UNREADABLE', `Reading ${file} failed: ${found}.`, {
      cause,
    });
  }
  return parseProjectFile(text, file);
}

/**
 * Validates the text of `mesh.toml`; `file` is used only in messages. Throws
 * MESH_ERR_CLI_CONFIG_INVALID.
 */
export function parseProjectFile(text: string, file: string): ProjectFile {
  const invalid = (found: string, cause?: unknown): Error =>
    cliError('MESH_ERR_CLI_CONFIG_INVALID', `Reading ${file} failed: ${found}.`, { cause });
  let value: unknown;
  try {
    value = parse(text);
  } catch (cause) {
    const [first = 'it is not valid TOML'] =
      cause instanceof Error ? cause.message.split('\n') : [];
    if (!(cause instanceof TomlError)) throw invalid(first, cause);
    throw invalid(`line ${cause.line}: ${first}${pasteHintFor(text, cause.line)}`, cause);
  }
  const checked = projectSchema.safeParse(withUnits(value));
  if (checked.success) return checked.data;
  throw invalid(checked.error.issues.map(describeIssue).join('; '));
}

function describeIssue(issue: z.core.$ZodIssue): string {
  const path = issue.path.join('.');
  if (issue.code !== 'unrecognized_keys')
    return `${path}: ${issue.message}${orWithUnit(String(issue.path.at(-1)))}`;
  const known =
    path === 'node_capacity'
      ? ['cpu_milli', 'memory_mb']
      : path.startsWith('certificates')
        ? ['cert', 'key']
        : Object.keys(projectSchema.shape);
  return issue.keys
    .map((key) => {
      const suggestion = nearest(key, known);
      const hint =
        suggestion === undefined
          ? `valid keys: ${known.join(', ')}`
          : `did you mean ${suggestion}?`;
      return `unknown key ${path === '' ? key : `${path}.${key}`} (${hint})`;
    })
    .join('; ');
}

/**
 * Merges flags, environment variables and the file. Throws MESH_ERR_CLI_USAGE for an invalid flag
 * or variable.
 */
export function mergeSettings(inputs: SettingInputs): Settings {
  const sources: Record<string, SettingSource> = {};
  const pick = <Value>(key: Key, fallback: Value): Value => {
    const flag = inputs.flags[camel(FLAGS[key] ?? key)];
    const variable = variableOf(key);
    const input = inputs.environment[variable];
    if (flag === true) {
      sources[key] = 'flag';
      return true as Value;
    }
    if (typeof flag === 'string') {
      sources[key] = 'flag';
      return parseValue(key, flag, `--${(FLAGS[key] ?? key).replaceAll('_', '-')}`) as Value;
    }
    if (input !== undefined && input !== '') {
      sources[key] = 'environment';
      return parseValue(key, input, variable) as Value;
    }
    const written = inputs.project[key];
    sources[key] = written === undefined ? 'default' : 'project file';
    return (written as Value | undefined) ?? fallback;
  };
  const home = pick('home', '.mesh');
  const base = sources['home'] === 'project file' ? inputs.projectFolder : process.cwd();
  const capacity = inputs.project.node_capacity;
  return {
    home: typedPath(home, base),
    port: pick('port', 8080),
    nodes: pick('nodes', 3),
    adminPort: pick<number | null>('admin_port', null),
    allowedHosts: pick<readonly string[]>('allowed_hosts', []),
    edge: { ...edgeSettingsOf(pick), ...httpsSettingsOf(pick, inputs) },
    onRuntimeDeath: pick('on_runtime_death', 'keep' as const),
    rootApps: pick<readonly string[]>('allow_root', []),
    visibleDirs: pick<readonly string[]>('visible_dirs', []),
    directServices:
      pick<readonly string[] | null>('direct_services', null)?.filter((app) => app !== 'none') ??
      null,
    log: pick<LogLevel>('log', 'info'),
    relay: pick<readonly string[]>('relay', []),
    meshId: pick('mesh_id', MESH_ID_DEFAULT),
    announce: pick('announce', false),
    coordinator: linkOf(
      pick<readonly string[] | null>('coordinator', null),
      pick<readonly string[] | null>('coordinator_key', null),
    ),
    builtInCoordinator: pick<readonly string[] | null>('coordinator', null) === null,
    nodeCapacity: { cpuMilli: capacity?.cpu_milli ?? 0, memoryMb: capacity?.memory_mb ?? 0 },
    etcd: etcdOf(pick, inputs),
    projectFile: inputs.projectFile,
    sources,
  };
}

/** Omits unset limits, so that the edge applies its own defaults. */
function edgeSettingsOf(pick: <Value>(key: Key, fallback: Value) => Value): EdgeSettings {
  const limits = {
    connectionsMax: pick<number | undefined>('connections_max', undefined),
    bodyBytesMax: pick<number | undefined>('body_bytes_max', undefined),
    headBytesMax: pick<number | undefined>('head_bytes_max', undefined),
    fieldsMax: pick<number | undefined>('fields_max', undefined),
    responseTimeoutMs: pick<number | undefined>('response_timeout_ms', undefined),
    bodyIdleTimeoutMs: pick<number | undefined>('body_idle_timeout_ms', undefined),
  };
  const trusted = pick<readonly string[] | null>('trusted_proxies', null);
  return {
    limits: Object.fromEntries(Object.entries(limits).filter(([, value]) => value !== undefined)),
    ...(trusted && { trustedProxies: trusted.filter((one) => one !== 'none') }),
    processes: pick('edge_threads', 1) || availableParallelism(),
    proxyProtocol: pick('proxy_protocol', false),
    accessLog: pick('access_log', true),
  };
}

function httpsSettingsOf(
  pick: <Value>(key: Key, fallback: Value) => Value,
  { project, projectFolder }: SettingInputs,
): EdgeSettings {
  const listen = distinctAddresses(pick<readonly ListenAddress[]>('listen', []));
  const email = pick<string | null>('acme_email', null);
  const directoryUrl = pick<string>('acme_directory', LETS_ENCRYPT.production);
  const keyId = pick<string | null>('acme_eab_kid', null);
  const keyFile = pick<string | null>('acme_eab_key_file', null);
  if ((keyId === null) !== (keyFile === null))
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      '--acme-eab-kid and --acme-eab-key-file must be used together.',
    );
  const keyFolder = keyFile === project.acme_eab_key_file ? projectFolder : process.cwd();
  const bound = keyId !== null &&
    keyFile !== null && { binding: { keyId, keyFile: typedPath(keyFile, keyFolder) } };
  const hstsSeconds = pick('hsts_seconds', 0);
  const dashboardHost = pick<string | undefined>('page_host', undefined);
  const certificates = pick<NonNullable<ProjectFile['certificates']>>('certificates', []);
  const folder = certificates === project.certificates ? projectFolder : process.cwd();
  const certificateFiles = certificates.map(({ cert, key }) => ({
    cert: typedPath(cert, folder),
    key: typedPath(key, folder),
  }));
  return {
    ...(listen.length > 0 && { listen }),
    ...(email !== null && { acme: { email, directoryUrl, ...bound } }),
    ...(certificateFiles.length > 0 && { certificateFiles }),
    ...(hstsSeconds > 0 && { hstsSeconds }),
    ...(dashboardHost !== undefined && { pageHost: dashboardHost }),
  };
}

function etcdOf(
  pick: <Value>(key: Key, fallback: Value) => Value,
  { projectFolder }: SettingInputs,
): StoreSettings | null {
  const urls = pick<readonly string[] | null>('etcd', null);
  const files: Record<string, string> = {};
  for (const name of ['ca', 'cert', 'key'] as const) {
    const file = pick<string | null>(`etcd_${name}`, null);
    if (file !== null) files[name] = typedPath(file, projectFolder);
  }
  const user = pick<string | null>('etcd_user', null);
  const password = pick<string | null>('etcd_password_file', null);
  if (user !== null) files['user'] = user;
  if (password !== null) files['password'] = typedPath(password, projectFolder);
  return urls && { urls, ...files };
}

/** Addresses and keys are only valid together: an address without a key would trust any server. */
function linkOf(
  addresses: readonly string[] | null,
  keys: readonly string[] | null,
): CoordinatorLink | null {
  if (addresses?.join() === 'none') return null;
  if (addresses !== null && keys !== null) return { addresses, keys };
  if (addresses === null && keys === null) return null;
  const [present, missing] =
    addresses === null
      ? ['coordinator_key', 'coordinator (its HOST:PORT)']
      : ['coordinator', 'coordinator_key (its public key in hex)'];
  throw cliError('MESH_ERR_CLI_USAGE', `${present} is set without ${missing}.`);
}

function parseValue(key: Key, text: string, name: string): unknown {
  const digits = String(inUnitOf(key, text)).trim();
  const isNumber = /^\d{1,16}$/.test(digits);
  const checked = projectSchema.shape[key].safeParse(text);
  if (checked.success) return checked.data;
  const asNumber = isNumber ? projectSchema.shape[key].safeParse(Number(digits)) : checked;
  if (asNumber.success) return asNumber.data;
  const found = asNumber.error.issues.map((issue) => issue.message).join('; ');
  throw cliError('MESH_ERR_CLI_USAGE', `${name} cannot be "${text}": ${found}${orWithUnit(key)}.`);
}

const camel = (key: string): string =>
  key.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
