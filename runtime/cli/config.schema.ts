/** The project file `mesh.toml`, and how the sources of a setting come together. */
import { isIP } from 'node:net';
import { availableParallelism } from 'node:os';
import { TomlError, parse } from 'smol-toml';
import { z } from 'zod';
import { CodedError, errorMessage } from '../../machines/kernel/coded-error.ts';
import { isName } from '../../machines/kernel/ids.ts';
import type { CoordinatorLink } from '../coordinator/client/coordinator-link.ts';
import {
  distinctAddresses,
  readListenAddress,
  type ListenAddress,
} from '../edge/listen-address.ts';
import type { EdgeSettings } from '../mesh/ingress/compose-edge.ts';
import type { StoreSettings } from '../mesh/servers/given-store.ts';
import { nearest } from '../../machines/kernel/did-you-mean.ts';
import { pastedIn } from '../../machines/kernel/pasted.ts';
import { inUnitOf, orWithUnit, withUnits } from '../../machines/kernel/quantities.ts';
import { readSavedText, typedPath } from '../system/saved-text.ts';
import { cliError } from './errors.ts';

const LOG_LEVELS = ['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'] as const;
type LogLevel = (typeof LOG_LEVELS)[number];

/** Nodes are agents in one process; more than this wants more machines. */
const NODES_MAX = 64;
/** Coordinators of one mesh that a node knows by address. */
const LIST_MAX = 16;
/** Networks that deliver content publish up to some hundred ranges of addresses. */
const PROXIES_MAX = 1_000;

/** A list, or one text with commas, as flags and variables have them. */
const commaList = <Item>(item: z.ZodType<Item, string>, max = LIST_MAX) =>
  z
    .union(
      [
        z.string().transform((text) => text.split(',').map((part) => part.trim())),
        z.array(z.string()),
      ],
      'is not text in quotes, or a list of it',
    )
    .pipe(z.array(item).min(1).max(max, `has more than ${max} entries`))
    .optional();

const whole = (min: number, max: number) => {
  const wrong = `is not a whole number from ${min} to ${max}`;
  const error = ({ input }: { readonly input?: unknown }): string =>
    typeof input === 'string' && /^\d+$/.test(input) ? `${wrong}: leave out the quotes` : wrong;
  return z.int({ error }).min(min, wrong).max(max, wrong).optional();
};

/** Labels with a dot between them; passkeys are made for names, and not for addresses. */
const PAGE_HOST = /^(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z](?:[a-z0-9-]{0,61}[a-z0-9])?$/;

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

/** Each setting: its key in `mesh.toml`, and what it takes. The flag is the key in kebab-case. */
const projectSchema = z.strictObject({
  /** The machine that commands are sent to over SSH, as `mesh --host` takes it: `USER@MACHINE`. */
  host: z
    .string()
    .regex(/^[^-\s]\S*$/, 'is not USER@MACHINE')
    .optional(),
  /** State folder; relative to the file. */
  home: z.string().min(1).optional(),
  /** Port of the edge on 127.0.0.1; 0 takes any free one. */
  port: whole(0, 65_535),
  /** Further addresses of the edge, for others than this machine: `:443`, `10.0.0.1:80`. */
  listen: commaList(
    z.string().transform((text, context): ListenAddress => {
      const address = readListenAddress(text);
      if (address !== null) return address;
      context.addIssue('is not :PORT or ADDRESS:PORT');
      return z.NEVER;
    }),
  ),
  /** Orders certificates for the hosts of apps, and is told when one is about to end. */
  acme_email: z.email('is not an email address').optional(),
  /** Where they are ordered: `production` and `staging` are those of Let's Encrypt. */
  acme_directory: z
    .enum(['production', 'staging'])
    .transform((name) => LETS_ENCRYPT[name])
    .or(z.url({ protocol: /^https$/, error: 'is not production, staging or an https URL' }))
    .optional(),
  /** The key id by which an authority knows its customer (external account binding). */
  acme_eab_kid: z.string().trim().min(1).max(1_024).optional(),
  /** The file with the HMAC key of that id; relative to this file. */
  acme_eab_key_file: z.string().min(1).optional(),
  /** How long browsers that came by HTTPS shall come by nothing else; 0: they are not told to. */
  hsts_seconds: whole(0, 63_072_000),
  /** Where a team opens the page of the mesh, by HTTPS and with logins. */
  page_host: z
    .string()
    .toLowerCase()
    .max(253)
    .regex(PAGE_HOST, 'is not a host name such as mesh.example.com')
    .optional(),
  /** Own certificates, in PEM files; relative to this file. As one text: `CERT:KEY`, comma-separated. */
  certificates: z
    .preprocess(
      (given) => (typeof given === 'string' ? given.split(',').map(certificatePair) : given),
      z.array(z.strictObject({ cert: pemFile, key: pemFile })).max(CERTIFICATES_MAX),
    )
    .optional(),
  /** An etcd that is there already, for several machines: `https://HOST:2379` of each member. */
  etcd: commaList(z.url({ protocol: /^https?$/, error: 'is not https://HOST:PORT' })),
  /** Who signed its certificate, and how the mesh shows itself there: PEM files; relative to this file. */
  etcd_ca: z.string().min(1).optional(),
  etcd_cert: z.string().min(1).optional(),
  etcd_key: z.string().min(1).optional(),
  /** Where it has users: the name, and a file with the password; relative to this file. */
  etcd_user: z.string().min(1).optional(),
  etcd_password_file: z.string().min(1).optional(),
  /** Agents in this process. */
  nodes: whole(1, NODES_MAX),
  /** Port of /metrics, /livez and /readyz on 127.0.0.1; without it there is none. */
  admin_port: whole(0, 65_535),
  /** Host names to answer for beside localhost and IP addresses; `.example` is all below it, too. */
  allowed_hosts: commaList(
    z
      .string()
      .toLowerCase()
      .regex(/^\.?[a-z0-9-]+(\.[a-z0-9-]+)*$/, 'is not a host name'),
  ),
  /** Processes of the edge; 0: as many as there are cores. */
  edge_threads: whole(0, EDGE_THREADS_MAX),
  /** Client connections of the edge at once. */
  connections_max: whole(1, 1_000_000),
  /** Bytes of a request body; 0: no limit. An app's manifest can say otherwise, as for the next three. */
  body_bytes_max: whole(0, Number.MAX_SAFE_INTEGER),
  /** Bytes of the head of a request or response. */
  head_bytes_max: whole(1_024, 1_048_576),
  fields_max: whole(8, 10_000),
  /** From the end of a request to the head of its response. */
  response_timeout_ms: whole(1, 86_400_000),
  /** How long an upload may pause. */
  body_idle_timeout_ms: whole(1, 86_400_000),
  /** Proxies in front that are believed when they say who asks: addresses, ranges, or `none`. */
  trusted_proxies: commaList(
    z.string().refine(isAddress, 'is no IP address or range'),
    PROXIES_MAX,
  ),
  /** Whether these begin each connection by a PROXY header. */
  proxy_protocol: z.union([z.boolean(), z.stringbool()]).optional(),
  /** Whether the edge logs each request. */
  access_log: z.union([z.boolean(), z.stringbool()]).optional(),
  /** What becomes of instances when the runtime dies. */
  on_runtime_death: z.enum(['keep', 'kill']).optional(),
  /** Apps that run as root where the mesh does and `security.root` of their manifest asks for it. */
  allow_root: commaList(z.string().refine(isName, 'is not the name of an app')),
  log: z.enum(LOG_LEVELS).optional(),
  /** The relays through which peers reach each other: `http://HOST:PORT`, or with a path, comma-separated. */
  relay: commaList(
    z.string().regex(/^https?:\/\/[^\s/?#]+(?:\/[^\s?#]*)?$/, 'is not http://HOST:PORT'),
  ),
  /** Name of the mesh that messages belong to; peers take no other's. */
  mesh_id: z.string().refine(isName, 'is not a DNS label in lower case').optional(),
  /** Whether the node posts its deployments, reverts and crash loops as public messages. */
  announce: z.union([z.boolean(), z.stringbool()]).optional(),
  /** Coordinators that give certificates, `HOST:PORT`, comma-separated, or `none`. Default: the built-in one. */
  coordinator: commaList(
    z.string().regex(/^(?:[^\s,]+:\d{1,5}|none)$/, 'is not HOST:PORT or none'),
  ),
  /** Their Ed25519 public keys in hex; nobody else is believed to be one of them. */
  coordinator_key: commaList(z.string().regex(/^[0-9a-f]{64}$/, 'is not 64 lower-case hex digits')),
  /** What each node may give to instances; 0 = no limit. */
  node_capacity: z
    .strictObject({
      cpu_milli: whole(0, 1_048_576),
      memory_mb: whole(0, 1_048_576),
    })
    .optional(),
});

/** `10.0.0.0/8`, `::1`, or `none` in place of all. */
function isAddress(text: string): boolean {
  const [, address = '', bits = '0'] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  return (
    text === 'none' || (isIP(address) !== 0 && Number(bits) <= (isIP(address) === 6 ? 128 : 32))
  );
}

export type ProjectFile = z.output<typeof projectSchema>;
type Key = Exclude<keyof ProjectFile, 'node_capacity'>;

/** The mesh whose name nobody chose. */
const MESH_ID_DEFAULT = 'mesh';
/** Flags that are not named after their key. */
const FLAGS: Readonly<Partial<Record<Key, string>>> = {
  acme_email: 'email',
  certificates: 'certificate',
};
/** Variables that are not named after their key. */
const VARIABLES: Readonly<Partial<Record<Key, string>>> = { mesh_id: 'MESH_ID' };

type SettingSource = 'flag' | 'environment' | 'project file' | 'default';

export interface Settings {
  /** Absolute. */
  readonly home: string;
  readonly port: number;
  readonly nodes: number;
  readonly adminPort: number | null;
  readonly allowedHosts: readonly string[];
  readonly edge: EdgeSettings;
  readonly onRuntimeDeath: 'keep' | 'kill';
  readonly rootApps: readonly string[];
  readonly log: LogLevel;
  /** Empty where none is configured. */
  readonly relay: readonly string[];
  readonly meshId: string;
  readonly announce: boolean;
  /** Null where none is configured. */
  readonly coordinator: CoordinatorLink | null;
  /** False where another one is configured, or `none`. */
  readonly builtInCoordinator: boolean;
  readonly nodeCapacity: { readonly cpuMilli: number; readonly memoryMb: number };
  /** Null where the mesh runs its own, or needs none. */
  readonly etcd: StoreSettings | null;
  readonly projectFile: string | null;
  /** Where each came from, for `mesh doctor`. */
  readonly sources: Readonly<Record<string, SettingSource>>;
}

export interface SettingInputs {
  readonly flags: Readonly<Record<string, string | boolean | undefined>>;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly project: ProjectFile;
  readonly projectFolder: string;
  readonly projectFile: string | null;
}

/** Reads and checks a project file. MESH_ERR_CLI_CONFIG_UNREADABLE, MESH_ERR_CLI_CONFIG_INVALID. */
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

/** Checks the text of a project file; `file` is for messages. MESH_ERR_CLI_CONFIG_INVALID. */
export function parseProjectFile(text: string, file: string): ProjectFile {
  const invalid = (found: string, cause?: unknown): Error =>
    cliError('MESH_ERR_CLI_CONFIG_INVALID', `Reading ${file} failed: ${found}.`, { cause });
  let value: unknown;
  try {
    value = parse(text);
  } catch (cause) {
    const [first = 'it is not TOML'] = cause instanceof Error ? cause.message.split('\n') : [];
    if (!(cause instanceof TomlError)) throw invalid(first, cause);
    throw invalid(`line ${cause.line}: ${first}${pastedIn(text, cause.line)}`, cause);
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
      const near = nearest(key, known);
      const advice = near === undefined ? `known are ${known.join(', ')}` : `did you mean ${near}?`;
      return `unknown key ${path === '' ? key : `${path}.${key}`} (${advice})`;
    })
    .join('; ');
}

/** Brings the sources together. MESH_ERR_CLI_USAGE names a flag or variable that cannot be used. */
export function mergeSettings(inputs: SettingInputs): Settings {
  const sources: Record<string, SettingSource> = {};
  const pick = <Value>(key: Key, fallback: Value): Value => {
    const flag = inputs.flags[camel(FLAGS[key] ?? key)];
    const variable = VARIABLES[key] ?? `MESH_${key.toUpperCase()}`;
    const said = inputs.environment[variable];
    if (flag === true) {
      sources[key] = 'flag';
      return true as Value;
    }
    if (typeof flag === 'string') {
      sources[key] = 'flag';
      return fromText(key, flag, `--${(FLAGS[key] ?? key).replaceAll('_', '-')}`) as Value;
    }
    if (said !== undefined && said !== '') {
      sources[key] = 'environment';
      return fromText(key, said, variable) as Value;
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

/** What nobody set is left out: its default is the edge's own. */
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
    throw cliError('MESH_ERR_CLI_USAGE', '--acme-eab-kid and --acme-eab-key-file need each other.');
  const keyFolder = keyFile === project.acme_eab_key_file ? projectFolder : process.cwd();
  const bound = keyId !== null &&
    keyFile !== null && { binding: { keyId, keyFile: typedPath(keyFile, keyFolder) } };
  const hstsSeconds = pick('hsts_seconds', 0);
  const pageHost = pick<string | undefined>('page_host', undefined);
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
    ...(pageHost !== undefined && { pageHost }),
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

/** Neither is of use without the other: an address without a key would believe anybody. */
function linkOf(
  addresses: readonly string[] | null,
  keys: readonly string[] | null,
): CoordinatorLink | null {
  if (addresses?.join() === 'none') return null;
  if (addresses !== null && keys !== null) return { addresses, keys };
  if (addresses === null && keys === null) return null;
  const [said, missing] =
    addresses === null
      ? ['coordinator_key', 'coordinator (its HOST:PORT)']
      : ['coordinator', 'coordinator_key (its public key in hex)'];
  throw cliError('MESH_ERR_CLI_USAGE', `${said} is set without ${missing}.`);
}

function fromText(key: Key, text: string, name: string): unknown {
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
