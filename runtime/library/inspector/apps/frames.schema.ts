/** Validates an app's messages. Any program on this computer can send them. */
import { z } from 'zod';
import { chartSchema } from '../recording/line.schema.ts';
import type { Json } from '../ui/wire.types.ts';
import { PATH_LENGTH_MAX, type AppFrame } from './frames.types.ts';

const TEXT = z.string().transform((text) => text.slice(0, 4_096));
const TEXTS = z.array(TEXT).max(10_000);
const path = z.string().min(1).max(PATH_LENGTH_MAX);
const json = z.custom<Json>().optional();
const stateValue: z.ZodType = z.lazy(() => z.union([TEXT, z.record(z.string(), stateValue)]));

export const framesSchema: z.ZodType<AppFrame[]> = z.array(
  z.discriminatedUnion('type', [
    z.object({ type: z.literal('hello'), name: TEXT, allowSend: z.boolean() }),
    z.object({ type: z.literal('chart'), key: TEXT, chart: chartSchema }),
    z.object({
      type: z.literal('start'),
      path,
      src: TEXT.optional(),
      chart: TEXT.optional(),
      ageMs: z.int().min(0).max(1e11).optional(),
    }),
    z.object({
      type: z.literal('event'),
      path,
      event: TEXT,
      payload: TEXT,
      source: path.optional(),
    }),
    z.object({
      type: z.literal('step'),
      path,
      isLate: z.boolean(),
      status: z.enum(['active', 'done', 'error', 'stopped']),
      value: stateValue.optional(),
      tags: TEXTS,
      taken: TEXTS,
      context: json,
      output: json,
    }),
    z.object({
      type: z.literal('waits'),
      path,
      timers: z.array(z.object({ event: TEXT, inMs: z.number() })).max(100),
      accepts: z
        .array(z.object({ event: TEXT, isEnabled: z.boolean(), guard: TEXT.exactOptional() }))
        .optional(),
    }),
    z.object({
      type: z.literal('stop'),
      path,
      error: z.object({ message: TEXT, frames: TEXTS }).optional(),
    }),
    z.object({ type: z.literal('omitted'), why: z.enum(['limit', 'xstate6']) }),
  ]),
);
