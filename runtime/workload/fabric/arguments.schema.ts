/**
 * Schemas for control plane arguments. Unknown fields are rejected, because they would be silently
 * lost.
 */
import { z } from 'zod';
import { everyCase } from '../../../machines/kernel/every-case.ts';
import { isDigest, isName, type Digest } from '../../../machines/kernel/ids.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import { gateFields } from '../../../machines/workload/gate.schema.ts';
import type { InstanceRecord, InstanceRole } from '../../../machines/workload/instance-record.ts';
import {
  STRATEGIES,
  type AgentCapacity,
  type Budget,
  type Configuration,
  type ConfigurationChange,
  type Endpoint,
  type HostClaim,
  type Origin,
  type Permission,
  type PlanRequest,
  type Reason,
  type SlotReport,
  type SlotState,
} from '../../../machines/workload/plan.ts';
import { APPS_MAX, ENDPOINTS_MAX, SLOTS_PER_APP_MAX } from './limits.ts';

/** Messages and log tails can be any length, so they are truncated to a useful size. */
const MESSAGE_CHARACTERS_MAX = 10_000;
const LOG_LINES_MAX = 20;
const LOG_LINE_CHARACTERS_MAX = 1_000;
/** Keeps sums over all slots within the safe integer range. */
const AMOUNT_MAX = 1_000_000_000;

export const nameSchema = z.string().refine(isName, 'must be a lower-case DNS label');
const digestSchema = z.custom<Digest>(
  (value) => typeof value === 'string' && isDigest(value),
  'must be 64 lower-case hex digits',
);
/** An instance ID is also used as a folder name. */
export const instanceSchema = z.string().regex(/^[A-Za-z0-9][A-Za-z0-9._-]{0,199}$/);
const text = z.string().min(1).max(1_000);
const amount = z.int().min(0).max(AMOUNT_MAX);
const ordinal = z
  .int()
  .min(0)
  .max(SLOTS_PER_APP_MAX - 1);
const generationSchema = z.int().min(1);
const timeSchema = z.int().min(0);

const limits = z.strictObject({ maxInstances: amount, cpuMilli: amount, memoryMb: amount });

export const budgetSchema: z.ZodType<Budget> = limits.extend({ app: nameSchema });

/**
 * Dot-separated labels, the first of which may be `*`. `localhost` is excluded because browsers
 * resolve it themselves.
 */
const HOST =
  /^(?:\*\.)?(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z](?:[a-z0-9-]{0,61}[a-z0-9])?$/;
const HOSTS_MAX = 64;

export const hostClaimSchema: z.ZodType<HostClaim> = z.strictObject({
  host: z
    .string()
    .max(253)
    .regex(HOST, 'is not a host name such as shop.example.com or *.example.com')
    .refine(
      (host) => !/(?:^|\.)localhost$/.test(host),
      'is under localhost, where each app already has its own name',
    ),
  path: z
    .string()
    .max(255)
    // Clients resolve `.` and `..` before they send a request.
    .regex(/^\/(?:(?!\.{1,2}(?:\/|$))[\w.~-]+(?:\/(?=[^/])|$))*$/, 'is not a path such as /api'),
  port: z.string().refine(isName, 'does not begin with the name of a port').exactOptional(),
  scheme: z.literal('http').exactOptional(),
});

const VARIABLES_MAX = 256;
/**
 * Linux cannot start a program with a longer variable (MAX_ARG_STRLEN, including the name). An
 * encrypted secret is a third longer than its value.
 */
const VALUE_CHARACTERS_MAX = 130_000;
const variablesExcept = (reserved: RegExp) =>
  z
    .record(
      z
        .string()
        .max(128)
        .regex(/^[A-Za-z_][\w.-]*$/, 'is not the name of an environment variable')
        .refine((name) => !reserved.test(name), 'is set by the mesh itself'),
      // oxlint-disable-next-line no-control-regex -- NUL would end the text for the operating system.
      z
        .string()
        .max(VALUE_CHARACTERS_MAX)
        .regex(/^[^\0]*$/, 'contains a NUL character'),
    )
    .refine(
      (record) => Object.keys(record).length <= VARIABLES_MAX,
      `has more than ${VARIABLES_MAX} variables`,
    );
export const variables = variablesExcept(/^(?:PORT$|MESH_)/);

const configurationSchema: z.ZodType<Configuration> = z.strictObject({
  env: variables,
  secrets: variables,
  // MESH_ACCEPT overrides the release check, so it can be set for one deployment only.
  once: variablesExcept(/^(?:PORT$|MESH_(?!ACCEPT$))/).exactOptional(),
});

/** Truncates at a code point boundary, because half a surrogate pair cannot be encoded as UTF-8. */
const truncateTo = (characters: number) =>
  z.string().transform((value) =>
    Array.from(value.slice(0, 2 * characters))
      .slice(0, characters)
      .join(''),
  );

/** Commit messages can be any length, so fields are truncated to what is displayed. */
const originSchema: z.ZodType<Origin> = z.object({
  by: truncateTo(100).exactOptional(),
  onBehalfOf: truncateTo(100).exactOptional(),
  commit: truncateTo(64).exactOptional(),
  subject: truncateTo(200).exactOptional(),
  isChanged: z.boolean().exactOptional(),
  project: nameSchema.exactOptional(),
  shortNames: z.array(nameSchema).max(APPS_MAX).exactOptional(),
  packageName: truncateTo(100).exactOptional(),
});

export const stopSchema = z.strictObject({
  app: nameSchema,
  origin: originSchema.exactOptional(),
});

export const changeSchema: z.ZodType<ConfigurationChange> = z.strictObject({
  env: variables,
  secrets: variables,
  remove: z.array(text).max(VARIABLES_MAX),
  origin: originSchema.exactOptional(),
});

const processSchema = z.strictObject({
  app: nameSchema,
  min: z.int().min(0).max(SLOTS_PER_APP_MAX),
  max: z.int().min(0).max(SLOTS_PER_APP_MAX),
  strategy: z.enum(STRATEGIES),
});

export const planRequestSchema: z.ZodType<PlanRequest> = processSchema
  .extend({
    digest: digestSchema,
    version: text,
    processes: z.array(processSchema).exactOptional(),
    ties: z
      .strictObject({
        partOf: nameSchema.exactOptional(),
        dataName: nameSchema.exactOptional(),
        keep: z.array(text).exactOptional(),
      })
      .exactOptional(),
    gate: z.strictObject(gateFields).exactOptional(),
    nutrients: z.strictObject({ cpuMilli: amount, memoryMb: amount }),
    restart: z.boolean().exactOptional(),
    configuration: configurationSchema.exactOptional(),
    budget: limits.exactOptional(),
    hosts: z.array(hostClaimSchema).max(HOSTS_MAX).exactOptional(),
    takesHosts: z.boolean().exactOptional(),
    dataOn: nameSchema.exactOptional(),
    origin: originSchema.exactOptional(),
    rollbackTo: generationSchema.exactOptional(),
  })
  .refine((request) => request.min <= request.max, 'min must not be above max');

const truncateLine = (line: string): string => line.slice(0, LOG_LINE_CHARACTERS_MAX);

/** Not strict, because a rollout passes on reasons from servers that may run a later release. */
export const reasonSchema: z.ZodType<Reason> = z.object({
  code: text,
  message: z.string().transform((message) => message.slice(0, MESSAGE_CHARACTERS_MAX)),
  node: text.exactOptional(),
  instance: text.exactOptional(),
  exitCode: z.int().nullable().exactOptional(),
  signal: text.nullable().exactOptional(),
  lastProbe: z.string().transform(truncateLine).nullable().exactOptional(),
  diagnosis: z
    .object({ code: text, value: z.string().transform(truncateLine).exactOptional() })
    .exactOptional(),
  logTail: z
    .array(z.string())
    .transform((lines) => lines.slice(-LOG_LINES_MAX).map(truncateLine))
    .exactOptional(),
});

export const deploymentEndSchema = z.strictObject({
  app: nameSchema,
  generation: generationSchema,
  outcome: z.enum(['succeeded', 'reverted']),
  reason: reasonSchema.nullable(),
});

const slotFields = { app: nameSchema, node: nameSchema, ordinal };

export const permitSchema = z
  .strictObject({
    app: nameSchema,
    generation: generationSchema,
    // Assignments and reports are accepted as slots. Their other fields are ignored.
    slots: z.array(z.object(slotFields)).max(SLOTS_PER_APP_MAX),
    permission: z.enum(everyCase<Permission>()('hold', 'launch', 'serve')),
  })
  .refine(({ app, slots }) => slots.every((slot) => slot.app === app), 'all slots must be of app');

export const slotReportSchema: z.ZodType<SlotReport> = z.strictObject({
  ...slotFields,
  generation: generationSchema,
  state: z.enum(
    everyCase<SlotState>()(
      'pending',
      'launching',
      'candidate_ready',
      'serving',
      'backing_off',
      'crash_looping',
      'failed',
      'draining',
      'stopped',
    ),
  ),
  reason: reasonSchema.nullable(),
  restarts: z.int().min(0),
  updatedAtMs: timeSchema,
});

export const agentSchema: z.ZodType<AgentCapacity> = z.strictObject({
  node: nameSchema,
  cpuMilli: amount,
  memoryMb: amount,
});

const endpointSchema: z.ZodType<Endpoint> = z.strictObject({
  app: nameSchema,
  url: z.url({ protocol: /^(?:gate\+)?(?:https?|unix|h2c|tcp|worker)$/ }).max(2_000),
  node: nameSchema,
  instance: instanceSchema,
  generation: generationSchema,
});

export const switchSchema = z
  .strictObject({
    add: z.array(endpointSchema).max(ENDPOINTS_MAX),
    removeInstances: z.array(instanceSchema).max(ENDPOINTS_MAX),
  })
  .refine(
    ({ add, removeInstances }) => !add.some(({ instance }) => removeInstances.includes(instance)),
    'an instance must not be added and removed at once',
  );

export const endpointsSchema = z.array(endpointSchema).max(ENDPOINTS_MAX);

export const promotionSchema = z
  .strictObject({ endpoint: endpointSchema, previous: instanceSchema.nullable() })
  .refine(
    ({ endpoint, previous }) => endpoint.instance !== previous,
    'an instance must not replace itself',
  );

export const instanceRecordSchema: z.ZodType<InstanceRecord> = z.strictObject({
  instance: instanceSchema,
  app: nameSchema,
  node: nameSchema,
  ordinal,
  generation: generationSchema,
  digest: digestSchema,
  restart: z.int().min(0),
  version: text,
  role: z.enum(everyCase<InstanceRole>()('active', 'candidate', 'retired')),
  token: text,
  process: z
    .strictObject({ pid: z.int().min(1), startTicks: z.int().min(0), bootId: text, token: text })
    .nullable(),
  port: z.int().min(1).max(65_535).nullable(),
  createdAtMs: timeSchema,
});

export const filterSchema = z.strictObject({
  app: nameSchema.exactOptional(),
  node: nameSchema.exactOptional(),
});

/** Returns the parsed value, or throws MESH_ERR_FABRIC_INVALID with the first invalid field. */
export function checked<Value>(attempt: string, schema: z.ZodType<Value>, value: unknown): Value {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  const issue = result.error.issues[0];
  const field = issue?.path.join('.') ?? '';
  const found =
    issue?.code === 'invalid_key'
      ? `: "${String(issue.path.at(-1))}" ${issue.issues[0]?.message}`
      : ` was given a malformed ${field || 'argument'}: ${issue?.message ?? 'unknown'}`;
  throw fabricError('MESH_ERR_FABRIC_INVALID', `${attempt}${found}.`, { details: { field } });
}
