/** The environment variables. Secrets are read here, and never enter an event or a context. */
import { z } from 'zod';

const address = z.url({ protocol: /^https?$/ }).transform((url) => url.replace(/\/$/, ''));
const apiKey = z.string().regex(/^[!-~]+$/, 'Expected a key without spaces');

const { data, error } = z
  .object({
    NODE_ENV: z.string().optional(),
    PORT: z.coerce.number().int().min(0).max(65_535).default(3000),
    MESH_DATA_DIR: z.string().default(`${import.meta.dirname}/data`),
    INVITE_CODE: z.string().min(12).optional(),
    MODEL_URL: address.optional(),
    MODEL_NAME: z.string().optional(),
    MODEL_API_KEY: apiKey.optional(),
    SHOP_URL: address.optional(),
    SHOP_API_KEY: apiKey.optional(),
  })
  .refine((env) => !env.MODEL_URL || env.MODEL_NAME, 'Set MODEL_NAME together with MODEL_URL.')
  .refine(
    (env) => env.NODE_ENV !== 'production' || env.INVITE_CODE,
    'Set INVITE_CODE in production. Without it, anyone could sign up and use your API keys.',
  )
  .safeParse(process.env);

if (!data) throw new Error(`The environment is invalid.\n${z.prettifyError(error)}`);

export const settings = data;
