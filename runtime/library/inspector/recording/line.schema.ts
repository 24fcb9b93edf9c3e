/**
 * The recording format: UTF-8 JSON Lines, starting with a header.
 *
 *     {"format":"mesh-recording","version":1,"writer":"0.1.0","title":"mesh","startedAtMs":…}
 *     {"type":"chart","key":"door","chart":{…}}            precedes the first actor that uses it
 *     {"type":"actor","path":"house/door","incarnation":1,"active":[…],"tags":[…],"context":…}
 *     {"type":"rows","seq":12,"actors":[…],"gone":[…]}     the tree's rows after log row 12
 *     {"type":"log", …a log row}
 *     {"type":"step","path":"house/door", …a step; the context is omitted if unchanged}
 *     {"type":"end","why":"asked","atMs":…}
 *
 * Secrets are redacted before writing. A reader ignores unknown fields in version 1, the only
 * version so far. A recording without an `end` line is "torn", and is readable up to that point.
 */
import { z } from 'zod';
import type { Chart, ChartState } from '../../charts/chart.ts';
import type { ActorRow, Step } from '../ui/wire.types.ts';
import { CONTEXT_TEXT_MAX } from './bounds.ts';

export const FORMAT = 'mesh-recording';
export const VERSION = 1;

const PATH = z.string().min(1).max(1_024);
const TEXT = z.string().max(4_096);
/** A user's long text is cut instead of refused. */
const PROSE = z.string().transform((text) => text.slice(0, 4_096));
const TEXTS = z.array(TEXT).max(10_000);
const SEQ = z.int().min(0);
/**
 * Contexts are stored as JSON text, because small objects take many times their file size in
 * memory.
 */
const CONTEXT = z.unknown().transform((context) => {
  const text = JSON.stringify(context ?? null);
  return text.length > CONTEXT_TEXT_MAX ? '"(too long)"' : text;
});

export const headerSchema = z.looseObject({
  format: z.literal(FORMAT),
  version: z.int().min(1),
  writer: TEXT,
  title: TEXT,
  startedAtMs: z.number(),
});

const chartState: z.ZodType<ChartState> = z.lazy(() =>
  z.object({
    id: TEXT,
    key: TEXT,
    type: z.enum(['atomic', 'compound', 'parallel', 'final', 'history']),
    initial: TEXT.exactOptional(),
    initialActions: TEXTS.exactOptional(),
    history: z.enum(['shallow', 'deep']).exactOptional(),
    historyTargets: TEXTS.exactOptional(),
    output: TEXT.exactOptional(),
    description: PROSE.exactOptional(),
    tags: TEXTS,
    entry: TEXTS,
    exit: TEXTS,
    invokes: TEXTS,
    transitions: z
      .array(
        z.object({
          id: TEXT,
          kind: z.enum(['event', 'after', 'always', 'done', 'error']),
          event: TEXT,
          source: TEXT,
          targets: TEXTS,
          guard: TEXT.exactOptional(),
          guardSource: TEXT.exactOptional(),
          reenter: z.boolean().exactOptional(),
          actions: TEXTS,
          label: TEXT,
        }),
      )
      .max(10_000),
    states: z.array(chartState).max(10_000),
  }),
);

export const chartSchema: z.ZodType<Chart> = z.object({ name: TEXT, root: chartState });

const row: z.ZodType<ActorRow> = z.object({
  path: PATH,
  id: TEXT,
  label: TEXT.exactOptional(),
  parent: PATH.nullable(),
  kind: z.enum(['supervisor', 'worker', 'own']),
  machine: TEXT.nullable(),
  state: TEXT,
  status: TEXT,
  restarts: z.number(),
  events: z.number(),
  sinceMs: z.number(),
});

const logRow = {
  seq: SEQ,
  atMs: z.number(),
  kind: z.enum(['event', 'emit', 'start', 'restart', 'stop', 'crash', 'lost', 'timer', 'audit']),
  path: z.string().max(1_024),
  label: TEXT.exactOptional(),
  source: PATH.exactOptional(),
  text: TEXT,
  name: TEXT.exactOptional(),
  detail: TEXT.exactOptional(),
  dueAtMs: z.number().exactOptional(),
  state: TEXT.exactOptional(),
  refusedBy: TEXT.exactOptional(),
  crash: z
    .object({
      atMs: z.number(),
      message: TEXT,
      frames: TEXTS.readonly(),
      event: TEXT.exactOptional(),
      detail: TEXT.exactOptional(),
      state: TEXT.exactOptional(),
    })
    .exactOptional(),
};

const step = {
  seq: SEQ,
  atMs: z.number(),
  event: TEXT,
  active: TEXTS,
  taken: TEXTS,
  refusedBy: TEXT.exactOptional(),
  context: CONTEXT.exactOptional(),
};

export const lineSchema = z.discriminatedUnion('type', [
  z.object({ type: z.literal('chart'), key: TEXT, chart: chartSchema }),
  z.object({
    type: z.literal('actor'),
    path: PATH,
    incarnation: z.int().min(0),
    active: TEXTS,
    tags: TEXTS,
    context: CONTEXT,
  }),
  z.object({
    type: z.literal('rows'),
    seq: SEQ,
    actors: z.array(row).max(100_000),
    gone: z.array(PATH).max(100_000),
  }),
  z.object({ type: z.literal('log'), ...logRow }),
  z.object({ type: z.literal('step'), path: PATH, ...step }),
  z.object({ type: z.literal('end'), why: TEXT, atMs: z.number() }),
]);

export type Header = z.infer<typeof headerSchema>;
/** A line as the writer produces it. */
export type RecordedLine = z.input<typeof lineSchema>;
/** A line after parsing, with its context as JSON text. */
export type ReadLine = z.output<typeof lineSchema>;
export type RecordedActor = Extract<ReadLine, { type: 'actor' }>;

/** A stored step. `context` is absent if it is the same as in the previous step. */
export type RecordedStep = Omit<Step, 'context'> & { readonly context?: string };
