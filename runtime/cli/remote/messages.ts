/**
 * The messages between a local `mesh` and `mesh receive`. File contents are handled in
 * `transfer.ts`.
 */
import { basename } from 'node:path';
import { z } from 'zod';
import { isName } from '../../../machines/kernel/ids.ts';
import { offerSchema } from './transfer.ts';

/** The server's first message. It must parse for every release, so that one that is too old can be named. */
export const helloSchema = z.object({
  version: z.string(),
  /** See `MeshInfo`. Null if no mesh is running. */
  limits: z.array(z.string()).nullable(),
  /** The server's `process.arch`. Absent if it is one of several servers. */
  arch: z.string().exactOptional(),
  /** The PATH that the app's latest package uses on this server. */
  programs: z.string().exactOptional(),
  /** Like `arch`, but also sent by one of several servers, because an image needs a processor. */
  imageArch: z.string().exactOptional(),
  /** See `retainedSettingsOf`. */
  kept: z.string().exactOptional(),
  /** See `servingFilesIn`. Release 0.6.0 does not send it. */
  files: z.array(z.string()).exactOptional(),
  /** The image that the app runs. */
  image: z
    .object({ package: z.string(), source: z.string(), digest: z.string(), inputs: z.string() })
    .exactOptional(),
});

/** A file name without a directory. */
const nameSchema = z
  .string()
  .min(1)
  .max(255)
  .refine((name) => basename(name) === name && !/^\.{0,2}$|\0/.test(name));

export const requestSchema = z.discriminatedUnion('do', [
  /**
   * `signer` names the user who just built and signed the package. If it is null, the signature
   * must already be trusted.
   */
  z.strictObject({
    do: z.literal('package'),
    /** The app's own PATH, if it was packaged with a different one. */
    ownPath: z.string().nullable(),
    signer: z.string().refine(isName).nullable(),
    offer: offerSchema,
  }),
  z.strictObject({ do: z.literal('file'), name: nameSchema, offer: offerSchema }),
  /** `place` reserves a path for a command's output file, and `fetch` downloads that file. */
  z.strictObject({ do: z.literal('place'), name: nameSchema }),
  z.strictObject({ do: z.literal('fetch'), name: nameSchema }),
  z.strictObject({ do: z.literal('look'), path: z.string().max(4096) }),
]);

export type PackageRequest = Extract<z.infer<typeof requestSchema>, { do: 'package' }>;

export const responseSchema = z.strictObject({
  /** `wanted` asks the client to send the file. `damaged` asks it to resend the whole file. */
  state: z.enum(['wanted', 'damaged', 'done']),
  digest: z.string().exactOptional(),
  /** When the package was stored, by the server's clock. */
  atMs: z.number().exactOptional(),
  path: z.string().exactOptional(),
  /**
   * The PATH to repackage with, so that the app finds its programs on this server. Null means the
   * app's own PATH.
   */
  programs: z.string().nullable().exactOptional(),
  exists: z.boolean().exactOptional(),
});
export type ReceiveResponse = z.infer<typeof responseSchema>;
