/**
 * The options that a script can pass to the platform's functions and methods. `specs/boundaries/options.spec.ts` compares
 * these tables with the exported types.
 */
import { fields, type Fields } from '../machines/kernel/unknown-keys.ts';
import { commandError } from './library/commands/errors.ts';
import { INSPECTOR_FIELDS } from './library/start-options.ts';
import { checkOptions } from './system/check-options.ts';
import { withSafeLogger, withSafeProgress } from './system/process-logger.ts';

const PROGRESS = 'onProgress signal';
const TARGET = `folder address ${PROGRESS}`;
const SPORE_FILE = `file home ${PROGRESS}`;
const POST = 'id text ttlSeconds replyTo isKept';

const ORIGIN = fields(
  'by onBehalfOf commit subject isChanged project shortNames packageName request',
);
const RUN = fields(
  'app min max strategy processes onlyData env variables restart anyName takesHosts rollbackTo',
  {
    budget: fields('maxInstances cpuMilli memoryMb'),
    hosts: fields('host path port scheme'),
    gate: fields('basicAuth allowFrom'),
    origin: ORIGIN,
  },
);
const COORDINATOR = fields(
  'folder name host port collateral leafLifetimeMs recoveryWaitMs logger clock random',
  {
    history: fields('folder', { etcd: fields('etcd prefix') }),
    peers: fields('name host port'),
    limits: fields('handshakeTimeoutMs pendingMax connectionsMax'),
    rpcLimits: fields(
      'messageBytesMax readingBytesMax callTimeoutMs concurrentCallsMax idleTimeoutMs plainConnectionsMax',
    ),
  },
);
const EDGE = fields(
  'trustedProxies proxyProtocol accessLog sockets processes hstsSeconds pageHost',
  {
    limits: fields(
      'headBytesMax fieldsMax bodyBytesMax responseTimeoutMs bodyIdleTimeoutMs connectionsMax',
    ),
    listen: fields('host port fd handle'),
    certificateFiles: fields('cert key'),
    acme: fields('email directoryUrl', { binding: fields('keyId keyFile') }),
  },
);
const RELAY_LIMITS = fields(
  'connectionsMax headTimeoutMs requestTimeoutMs idleTimeoutMs bodyBytesMax bodiesBytesMax bodyWaitMs batchMax leaseMax ' +
    'leaseBytesMax answersBytesMax leaseMs waitMaxMs waitersMax acksMax behindMs aheadMs noncesMax requestsPerSecond ' +
    'requestsBurst envelopesPerSecond envelopesBurst ratedPeersMax inboxItemsMax inboxBytesMax inboxItemsOfSenderMax ' +
    'senderItemsMax senderBytesMax wakesOfPeerMax wakesMax pingIntervalMs pruneIntervalMs pruneBatchMax drainMs',
);
const ATTESTED = fields('host port identity timeoutMs signal issuer validator clock');
const HOME = fields('home');
const inspect = INSPECTOR_FIELDS;

const FUNCTIONS = {
  startMesh: fields(
    'home nodes port allowedHosts onRuntimeDeath rootApps visibleDirs directServices coordinator builtInCoordinator allowSend logger predecessorDrained clock random',
    {
      edge: EDGE,
      machine: fields('address advertise invitation name isLast configuration', {
        etcd: fields('urls ca cert key user password'),
      }),
      nodeCapacity: fields('cpuMilli memoryMb'),
      ownCoordinator: {
        ...COORDINATOR,
        owner: fields('trustDomain nodeKeys', { workloads: fields('digest app') }),
      },
      peer: fields('relay relayPort meshId announce isOnDemand'),
      inspect,
    },
  ),
  connectMesh: HOME,
  deployFolder: fields(`folder process createdAt committed timeoutMs ${PROGRESS}`, {
    ...RUN,
    image: fields('command entrypoint user volumes files links manifest'),
  }),
  deploySpore: fields(`digest newerOnly timeoutMs ${PROGRESS}`, RUN),
  applyProject: fields(`file text dryRun pull adopt timeoutMs ${PROGRESS}`, { origin: ORIGIN }),

  generateKey: fields('name folder reuse'),
  trustKey: fields('publicKey home app'),
  listTrustedKeys: HOME,
  untrustKey: fields('key home'),
  packSpore: fields(`source key manifest out createdAt ${PROGRESS}`),
  verifySpore: fields(`app digest ${SPORE_FILE}`),
  extractSpore: fields(`to app digest ${SPORE_FILE}`),
  publishSpore: fields(SPORE_FILE),
  listSpores: HOME,
  findSpore: fields('digest home'),

  startCoordinator: { ...COORDINATOR, inspect },
  openCoordinator: fields(`home port folder trustDomain join host logger timeoutMs ${PROGRESS}`, {
    inspect,
  }),
  initCoordinator: fields(
    `join name host port history store trustDomain peerKeys immutable folder home ${PROGRESS}`,
  ),
  readCoordinatorOptions: fields('folder home'),
  setManifest: fields(`manifest previous key policies signature out ${TARGET}`),
  getManifest: fields(TARGET),
  allowSpore: fields(`keep manifest key spore home ${TARGET}`),
  verifyCoordinator: fields(`manifest out ${TARGET}`),
  newMeshCert: fields(`coordinator instance spore home ${PROGRESS}`),
  waitForCoordinator: fields(`timeoutMs ${PROGRESS}`),
  recoverCoordinator: fields(`key share manifest history force ${TARGET}`),
  attestedConnect: ATTESTED,
  connectMeshApi: ATTESTED,
  connectUserApi: fields('host port identity timeoutMs clock roots'),
  createProcessIssuer: fields('spore binary instance app signer'),
  createValidator: fields('hardware', {
    process: fields('nodeKeys'),
    sevSnp: fields('product measurement name chipIds', {
      minimumTcb: fields('bootloader tee snp microcode fmc'),
      guestPolicy: fields(
        'smt cxl singleSocket memAes256Xts raplDisabled ciphertextHiding pageSwapDisabled',
      ),
      platformInfo: fields('smt tsme ecc raplDisabled ciphertextHiding aliasCheck'),
    }),
    tdx: fields('mrTd rtMrs xfam tcbStatuses name mrSeam tdAttributes minTcbEvaluationDataNumber'),
  }),

  startPeer: fields('home relay meshId reconciles createFeed logger clock random', {
    host: fields('tree path pool restart'),
    inspect,
  }),
  startRelay: fields('path host port publicUrls meshId bytesMax clock logger onCorrupt', {
    limits: RELAY_LIMITS,
    inspect,
  }),
  connectPeer: HOME,
  invitePeer: fields('name relays reuse'),
  joinPeer: fields(`invitation name timeoutMs ${PROGRESS}`),
  syncPeer: fields(`peer now timeoutMs ${PROGRESS}`),
} satisfies Record<string, Fields>;

/** By method: its options, and their position among the arguments if they are not the first. */
type Methods = Readonly<Record<string, readonly [allowed: Fields, position?: number]>>;

const MESH: Methods = {
  upgrade: [fields('program')],
  selfTest: [fields('host')],
  openRelay: [fields('at')],
  run: [fields('digest newerOnly', RUN)],
  setBudget: [fields('app maxInstances cpuMilli memoryMb')],
  configure: [fields('app env secrets asFiles remove', { origin: ORIGIN })],
  exec: [fields('app command terminal')],
  differingSecrets: [fields('app secrets')],
  scale: [fields('app min max', { origin: ORIGIN })],
  rollback: [ORIGIN, 3],
  restart: [ORIGIN, 1],
  stopApp: [ORIGIN, 1],
  remove: [ORIGIN, 3],
  openRequest: [fields('apps kind', { origin: ORIGIN })],
  moveData: [ORIGIN, 2],
  logs: [fields('app isAccess lines sinceMs isFollowing')],
  inspect: [fields('machines stately', inspect)],
  record: [fields('forMs')],
  send: [fields('path event')],
  actors: [fields('app method args file schema')],
  actorProblems: [fields('app')],
  replaceRoot: [fields('overlapMs revoked')],
  importData: [fields('app id step')],
  backup: [fields('target variables schedule timeZone')],
  addReceiver: [
    fields('address name kind apps only isUntested', { smtp: fields('server user password from') }),
  ],
  pageLink: [fields('operator person')],
  pageLogOut: [fields('person operator')],
  traffic: [fields('app startsMs')],
};
const PEER: Methods = {
  feed: [fields('port')],
  tail: [fields('after isContact')],
  sync: [fields('peer')],
  syncNow: [fields('peer')],
  addPeer: [fields('publicKey name')],
  replacePeer: [fields('who publicKey')],
  setRule: [fields('who rule')],
  group: [fields('name change peer')],
  post: [fields(POST)],
  reply: [fields(POST)],
  send: [fields(`to group ${POST}`)],
  keep: [fields('id isKept')],
  messages: [fields('after limit isUnread search from kind group')],
};
const POOL: Methods = {
  hashFile: [fields(PROGRESS), 1],
  verifySignatures: [fields(PROGRESS), 1],
  run: [fields(`transfer ${PROGRESS}`), 2],
};
const SERVICES = { mesh: MESH, peer: PEER, pool: POOL };
/** These methods return an async iterable, and all others a promise. */
const STREAMING = new Set(['exec', 'logs', 'record', 'tail', 'sync', 'syncNow']);

const refusal = (message: string): Error =>
  commandError('MESH_ERR_CLI_USAGE', message, { hint: "Correct the option's name." });

/** Checks the options of an exported function, and returns them with callbacks that cannot end the process. */
export function fromScript<Options>(
  call: keyof typeof FUNCTIONS,
  given: Options,
  owner?: string,
): Options {
  checkOptions(call, given, FUNCTIONS[call], refusal);
  return withSafeProgress(owner ? withSafeLogger(given as object, owner) : given) as Options;
}

const checked = new WeakSet<object>();

/** Makes the methods of a service check their options. Idempotent. */
export function withCheckedMethods<Service extends object>(
  kind: keyof typeof SERVICES,
  service: Service,
): Service {
  if (checked.has(service)) return service;
  checked.add(service);

  for (const [name, [allowed, position = 0]] of Object.entries(SERVICES[kind])) {
    const method = Reflect.get(service, name) as (...args: unknown[]) => unknown;
    Reflect.set(service, name, (...args: unknown[]) => {
      try {
        checkOptions(`${kind}.${name}`, args[position], allowed, refusal);
      } catch (error) {
        if (STREAMING.has(name)) throw error;
        return Promise.reject(error);
      }
      return Reflect.apply(
        method,
        service,
        args.map((one, at) => (at === position ? withSafeProgress(one) : one)),
      );
    });
  }
  return service;
}
