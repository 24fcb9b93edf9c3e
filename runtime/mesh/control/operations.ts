/**
 * The table of control API operations, from which both the socket server and the client are built.
 */
import type * as zod from 'zod';
import { isDigest, isName } from '../../../machines/kernel/ids.ts';
import { STRATEGIES } from '../../../machines/workload/plan.ts';
import { isInternal } from '../../../supervisor/delivery/commands.ts';
import type { Operation, SocketApi } from '../../system/socket/operation.ts';
import { TAIL_LINES_MAX } from '../../workload/logs/log-lines.ts';
import { ACTORS_OPERATIONS } from '../actors/actors-control.ts';
import { CERTIFICATE_OPERATIONS } from '../certificates/certificate-operations.ts';
import { DATA_OPERATIONS } from '../data/data-control.ts';
import { ALERT_OPERATIONS } from '../alerts/alert-control.ts';
import { DASHBOARD_OPERATIONS } from '../login/dashboard-control.ts';
import { USAGE_OPERATIONS } from '../usage/usage-control.ts';
import type { MeshControl } from './mesh-control.ts';

/** A higher instance count for one app is assumed to be a mistake. */
export const APP_INSTANCES_MAX = 1_000;
/** The limit for milli-CPUs and MiB: about a thousand cores or a thousand GiB. */
export const AMOUNT_MAX = 1_048_576;
/** One week. A recording reaches its size limit long before that. */
const RECORD_MS_MAX = 7 * 24 * 60 * 60 * 1_000;

/** The timeout for queries and for changes that take a single transaction. */
const TIMEOUT_MS = 30_000;
/** Long, because a release command may migrate a large database. */
export const RELEASE_TIMEOUT_MS = 1_800_000;
/** Starting an app runs its release command, unless that has succeeded before. */
const START_TIMEOUT_MS = TIMEOUT_MS + RELEASE_TIMEOUT_MS;
/** How long `run` and `remove` wait for the commands before them. */
export const QUEUE_TIMEOUT_MS = RELEASE_TIMEOUT_MS + 60_000;
/** The same for the other changes, which must fail before their callers give up. */
export const SHORT_QUEUE_TIMEOUT_MS = 20_000;
/** Allows time for the new runtime to read its configuration. */
const UPGRADE_TIMEOUT_MS = 70_000;
/** Each of the two programs has its own, shorter timeout. */
const SELF_TEST_TIMEOUT_MS = 120_000;
/** Removal waits for every instance to drain, which can take five and a half minutes. */
const REMOVE_TIMEOUT_MS = 340_000;
/** Allows time for another server to replicate all plans first. */
const LEAVE_TIMEOUT_MS = 90_000;

type Z = typeof zod;
const serverName = (z: Z) => z.string().refine(isName, 'is not a valid server name');
const count = (z: Z) => z.int().min(0).max(APP_INSTANCES_MAX);
const amount = (z: Z) => z.int().min(0).max(AMOUNT_MAX);
const app = (z: Z) =>
  z
    .string()
    .refine(
      isName,
      'an app name consists of at most 63 lower-case letters, digits and inner hyphens',
    );

const limits = (z: Z) => ({
  maxInstances: count(z).optional(),
  cpuMilli: amount(z).optional(),
  memoryMb: amount(z).optional(),
});

/** Names and sizes are validated when the variables are stored. */
const variables = (z: Z) => z.record(z.string(), z.string());

/**
 * The author of a change. Long strings are truncated when stored, and fields added by newer
 * releases are dropped.
 */
const origin = (z: Z) =>
  z
    .object({
      by: z.string().optional(),
      onBehalfOf: z.string().optional(),
      commit: z.string().optional(),
      subject: z.string().optional(),
      isChanged: z.boolean().optional(),
      project: z.string().optional(),
      shortNames: z.array(z.string()).optional(),
      packageName: z.string().optional(),
      userSince: z.string().optional(),
      request: z.string().max(100).optional(),
    })
    .optional();

const isRange = ({ min, max }: { min?: number | undefined; max?: number | undefined }): boolean =>
  min === undefined || max === undefined || min <= max;
const RANGE = { message: 'min must not exceed max', path: ['min'] };

const query = (path: string): Operation => ({
  method: 'GET',
  path,
  takes: [],
  timeoutMs: TIMEOUT_MS,
});
const ofApp = (method: Operation['method'], path: string): Operation => ({
  method,
  path,
  takes: ['app'],
  timeoutMs: TIMEOUT_MS,
  input: (z) => z.strictObject({ app: app(z) }),
});

const changeOfApp = (path: string): Operation => ({
  method: 'POST',
  path,
  takes: ['app', 'origin'],
  timeoutMs: TIMEOUT_MS,
  input: (z) => z.strictObject({ app: app(z), origin: origin(z) }),
});

/**
 * Version 1 of the API. A later version must use a new path prefix and leave this one unchanged.
 */
export const MESH_API: SocketApi<MeshControl> = {
  program: 'mesh',
  requestBytesMax: 1024 * 1024,
  operations: {
    ...ACTORS_OPERATIONS,
    ...CERTIFICATE_OPERATIONS,
    ...DATA_OPERATIONS,
    ...ALERT_OPERATIONS,
    ...DASHBOARD_OPERATIONS,
    ...USAGE_OPERATIONS,
    info: query('/v1/info'),
    openRelay: {
      method: 'POST',
      path: '/v1/relay',
      timeoutMs: UPGRADE_TIMEOUT_MS,
      input: (z) => z.strictObject({ at: z.string().max(300).exactOptional() }),
    },
    upgrade: {
      method: 'POST',
      path: '/v1/upgrade',
      timeoutMs: UPGRADE_TIMEOUT_MS,
      input: (z) =>
        z.strictObject({
          program: z.tuple([z.string().startsWith('/'), z.string().startsWith('/')]),
        }),
    },
    selfTest: {
      method: 'POST',
      path: '/v1/self-test',
      timeoutMs: SELF_TEST_TIMEOUT_MS,
      input: (z) => z.strictObject({ host: z.string().max(253) }),
    },
    ps: query('/v1/instances'),
    machines: query('/v1/machines'),
    silentMachines: query('/v1/machines/silent'),
    invite: { method: 'POST', path: '/v1/invitations', takes: [], timeoutMs: TIMEOUT_MS },
    shareAccess: { method: 'POST', path: '/v1/access/sync', takes: [], timeoutMs: TIMEOUT_MS },
    machineConfiguration: {
      ...query('/v1/machines/:name/configuration'),
      takes: ['name'],
      input: (z) => z.strictObject({ name: serverName(z) }),
    },
    removeMachine: {
      method: 'DELETE',
      path: '/v1/machines/:name',
      takes: ['name'],
      timeoutMs: TIMEOUT_MS,
      input: (z) => z.strictObject({ name: serverName(z) }),
    },
    drainMachine: {
      method: 'POST',
      path: '/v1/machines/:name/drain',
      takes: ['name', 'isDrained'],
      timeoutMs: TIMEOUT_MS,
      input: (z) => z.strictObject({ name: serverName(z), isDrained: z.boolean() }),
    },
    moveData: {
      method: 'POST',
      path: '/v1/apps/:app/data',
      takes: ['app', 'machine', 'origin'],
      timeoutMs: TIMEOUT_MS,
      input: (z) => z.strictObject({ app: app(z), machine: serverName(z), origin: origin(z) }),
    },
    setVoter: {
      method: 'POST',
      path: '/v1/machines/:name/vote',
      takes: ['name', 'isVoter'],
      timeoutMs: TIMEOUT_MS,
      input: (z) => z.strictObject({ name: serverName(z), isVoter: z.boolean() }),
    },
    renameMachine: {
      method: 'POST',
      path: '/v1/machines/:name/name',
      takes: ['name', 'to'],
      timeoutMs: UPGRADE_TIMEOUT_MS,
      input: (z) => z.strictObject({ name: serverName(z), to: serverName(z) }),
    },
    leave: { method: 'DELETE', path: '/v1/machine', takes: [], timeoutMs: LEAVE_TIMEOUT_MS },
    certificates: query('/v1/certificates'),
    apps: query('/v1/apps'),
    describe: query('/v1/tree'),
    trees: query('/v1/trees'),
    instanceUsage: query('/v1/usage'),
    metrics: query('/v1/metrics'),
    coordinator: query('/v1/coordinator'),
    status: ofApp('GET', '/v1/apps/:app'),
    history: ofApp('GET', '/v1/apps/:app/deployments'),
    endpoints: ofApp('GET', '/v1/apps/:app/endpoints'),
    setBudget: {
      method: 'PUT',
      path: '/v1/apps/:app/budget',
      timeoutMs: TIMEOUT_MS,
      input: (z) => z.strictObject({ app: app(z), ...limits(z) }),
    },
    restart: { ...changeOfApp('/v1/apps/:app/restart'), timeoutMs: START_TIMEOUT_MS },
    stopApp: changeOfApp('/v1/apps/:app/stop'),
    remove: {
      method: 'DELETE',
      path: '/v1/apps/:app',
      takes: ['app', 'withData', 'keepsSettings', 'origin'],
      timeoutMs: QUEUE_TIMEOUT_MS + REMOVE_TIMEOUT_MS,
      takesSignal: true,
      input: (z) =>
        z.strictObject({
          app: app(z),
          withData: z.boolean().optional(),
          keepsSettings: z
            .union([
              z.boolean(),
              z.strictObject({ env: variables(z), remove: z.array(z.string()) }),
            ])
            .optional(),
          origin: origin(z),
        }),
    },
    openRequest: {
      method: 'POST',
      path: '/v1/requests',
      timeoutMs: null,
      input: (z) =>
        z.strictObject({
          apps: z.array(app(z)),
          kind: z.enum(['project', 'data', 'adjustment']),
          origin: origin(z),
        }),
    },
    follow: {
      method: 'GET',
      path: '/v1/apps/:app/deployments/:generation',
      takes: ['app', 'generation'],
      timeoutMs: null,
      input: (z) =>
        z.strictObject({ app: app(z), generation: z.coerce.number().pipe(z.int().min(1)) }),
    },
    logs: {
      method: 'POST',
      path: '/v1/logs',
      timeoutMs: null,
      input: (z) =>
        z.strictObject({
          app: app(z).optional(),
          isAccess: z.boolean().optional(),
          lines: z.int().min(0).max(TAIL_LINES_MAX),
          sinceMs: z.int().min(0).optional(),
          isFollowing: z.boolean().optional(),
        }),
    },
    run: {
      method: 'PUT',
      path: '/v1/apps/:app',
      timeoutMs: TIMEOUT_MS + QUEUE_TIMEOUT_MS + RELEASE_TIMEOUT_MS,
      takesSignal: true,
      input: (z) =>
        z
          .strictObject({
            app: app(z),
            digest: z.string().refine(isDigest, 'a digest must be 64 lower-case hex digits'),
            min: count(z).optional(),
            max: count(z).optional(),
            strategy: z.enum(STRATEGIES).optional(),
            env: variables(z).optional(),
            variables: variables(z).optional(),
            onlyData: z.array(z.string()).optional(),
            restart: z.boolean().optional(),
            gate: z.record(z.string(), z.union([z.literal(false), z.array(z.string())])).optional(),
            anyName: z.boolean().optional(),
            takesHosts: z.boolean().optional(),
            newerOnly: z.boolean().optional(),
            rollbackTo: z.int().min(1).optional(),
            origin: origin(z),
            hosts: z
              .array(
                z.strictObject({
                  host: z.string(),
                  path: z.string(),
                  port: z.string().exactOptional(),
                  scheme: z.literal('http').exactOptional(),
                }),
              )
              .optional(),
            processes: z.record(z.string(), count(z)).optional(),
            budget: z.strictObject(limits(z)).optional(),
          })
          .refine(isRange, RANGE),
    },
    exec: {
      method: 'POST',
      path: '/v1/apps/:app/commands',
      timeoutMs: null,
      input: (z) =>
        z.strictObject({
          app: app(z),
          command: z.array(z.string()).min(1),
          terminal: z.string().max(100).optional(),
        }),
    },
    job: ofApp('GET', '/v1/apps/:app/runs'),
    runJob: { ...ofApp('POST', '/v1/apps/:app/runs'), timeoutMs: null },
    settings: {
      method: 'GET',
      path: '/v1/apps/:app/settings',
      takes: ['app', 'generation'],
      timeoutMs: TIMEOUT_MS,
      input: (z) => z.strictObject({ app: app(z), generation: z.int().min(1).optional() }),
    },
    differingSecrets: {
      method: 'POST',
      path: '/v1/apps/:app/secrets/comparisons',
      timeoutMs: TIMEOUT_MS,
      input: (z) => z.strictObject({ app: app(z), secrets: variables(z) }),
    },
    configure: {
      method: 'POST',
      path: '/v1/apps/:app/settings',
      timeoutMs: TIMEOUT_MS,
      input: (z) =>
        z.strictObject({
          app: app(z),
          env: variables(z).optional(),
          secrets: variables(z).optional(),
          asFiles: z.boolean().optional(),
          remove: z.array(z.string()).optional(),
          origin: origin(z),
        }),
    },
    scale: {
      method: 'POST',
      path: '/v1/apps/:app/scale',
      timeoutMs: START_TIMEOUT_MS,
      input: (z) =>
        z
          .strictObject({ app: app(z), min: count(z), max: count(z), origin: origin(z) })
          .refine(isRange, RANGE),
    },
    rollback: {
      method: 'POST',
      path: '/v1/apps/:app/rollback',
      takes: ['app', 'generation', 'withSettings', 'origin'],
      timeoutMs: TIMEOUT_MS,
      input: (z) =>
        z.strictObject({
          app: app(z),
          generation: z.int().min(1).optional(),
          withSettings: z.boolean().optional(),
          origin: origin(z),
        }),
    },
    inspect: {
      method: 'POST',
      path: '/v1/inspectors',
      timeoutMs: TIMEOUT_MS,
      input: (z) =>
        z.strictObject({
          port: z.int().min(0).max(65_535).optional(),
          allowSend: z.boolean().optional(),
          stately: z.boolean().optional(),
          machines: z.boolean().optional(),
          title: z.string().max(100).optional(),
        }),
    },
    record: {
      method: 'POST',
      path: '/v1/recordings',
      timeoutMs: null,
      input: (z) => z.strictObject({ forMs: z.int().min(1).max(RECORD_MS_MAX).optional() }),
    },
    send: {
      method: 'POST',
      path: '/v1/actors/:path/events',
      body: 'event',
      timeoutMs: TIMEOUT_MS,
      input: (z) =>
        z.strictObject({
          path: z.string().min(1).max(1_024),
          // XState's internal events report what happened to an actor, so they must not be forged.
          event: z.looseObject({
            type: z
              .string()
              .min(1)
              .max(256)
              .refine((type) => !isInternal(type), 'internal XState events cannot be sent'),
          }),
        }),
    },
  },
};
