/** Reads and copies images with skopeo, which finds the credentials for a registry by itself. */
import { hash } from 'node:crypto';
import { existsSync, readdirSync, statSync, symlinkSync } from 'node:fs';
import { homedir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { z } from 'zod';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { byteCount } from '../../machines/kernel/quantities.ts';
import { plainText } from '../../machines/kernel/terminal-text.ts';
import { imageError } from '../../machines/workload/image-errors.ts';
import { IMAGE_LIMITS, imageTooLarge } from '../../machines/workload/image-limits.ts';
import { IMAGE_LAYOUT } from '../../machines/workload/image.schema.ts';
import { FOLDER_BYTES_MAX } from '../../machines/workload/spore-limits.ts';
import { guarded } from '../../supervisor/callbacks.ts';
import { writeFailure } from '../system/durable.ts';
import { execute } from '../system/execute.ts';
import { orNull } from '../workload/process/proc.ts';
import { note, type ProgressOptions } from './deploy-context.ts';
import { assertUnpackable } from './image-size.ts';
import { cacheLayers, seedLayers } from './layer-cache.ts';
import { imageTransport } from './source-kind.ts';

const INSPECT_TIMEOUT_MS = 120_000;
const COPY_TIMEOUT_MS = 3_600_000;
const PROGRESS_EVERY_MS = 200;
const OUTPUT_BYTES_MAX = 8 * 1024 ** 2;
/** The waits before the second, third and fourth attempt. */
const RETRY_MS = [1_000, 2_000, 4_000];
/**
 * The errors of a busy registry or a dropped connection. skopeo itself retries only status 429, and
 * not if the token service sends it.
 */
const TRANSIENT_ERRORS =
  /(?:code|status)\D{0,30}\b(?:408|50[0234])\b|token.{0,200}(?:\b429\b|too ?many ?requests)|too many requests to registry|connection reset|broken pipe|\bEOF\b|timeout|stream error|temporary failure|server misbehaving/i;

/** Captures the repository of `docker://[HOST[:PORT]/]NAME[:TAG][@DIGEST]`, and the digest. */
const REFERENCE =
  /^(docker:\/\/(?:[\w.-]+:\d+\/|\[[\da-f:]+\](?::\d+)?\/)?\w[\w./-]*)(?::[\w.-]+)?(?:@(sha256:[\da-f]{64}))?$/;
const LOOPBACK = /^docker:\/\/(?:localhost|127(?:\.\d+){3}|\[::1\])(?::\d+)?\//;
const POLICIES = ['/etc/containers/policy.json', join(homedir(), '.config/containers/policy.json')];

const line = z.array(z.string()).nullish();
const keys = z
  .record(z.string(), z.unknown())
  .nullish()
  .transform((record) => Object.keys(record ?? {}));
const platform = z.object({ os: z.string(), architecture: z.string() });
const manifestSchema = z.object({
  manifests: z.array(z.object({ platform: platform.optional() })).optional(),
  layers: z.array(z.object({ size: z.number() })).default([]),
});
const configSchema = platform.extend({
  rootfs: z.object({ diff_ids: line }).nullish(),
  config: z.preprocess(
    (config) => config ?? {},
    z.object({
      Entrypoint: line,
      Cmd: line,
      User: z.string().nullish(),
      StopSignal: z.string().nullish(),
      ExposedPorts: keys,
      Volumes: keys,
      Healthcheck: z
        .object({ Test: line, Interval: z.number().nullish(), StartPeriod: z.number().nullish() })
        .nullish(),
    }),
  ),
});

export type ImageConfig = z.output<typeof configSchema>['config'];

interface ImageRequest {
  /** A `docker://` reference, or the path of a layout or an archive. */
  readonly source: string;
  /** The digest to fetch instead of the one that the tag has now. */
  readonly pinned?: string | undefined;
  readonly architecture: string;
  /** An empty directory, in which the layout is created. */
  readonly folder: string;
}

function fetchError({ source }: ImageRequest, cause: unknown): Error {
  if (codeOf(cause) === 'ENOENT')
    return imageError('MESH_ERR_IMAGE_UNSUPPORTED', `Reading ${source} needs skopeo.`, {
      hint: 'Install it on this computer: `sudo apt-get install skopeo` or `brew install skopeo`.',
    });
  const { stderr = '' } = cause as { readonly stderr?: string };
  const last = stderr.trim().split('\n').at(-1) ?? '';
  // The address of a redirect may contain a token.
  const output = plainText(/msg="(.*)"/.exec(last)?.[1] ?? last).replaceAll(/\?[^\s"]+/g, '');
  const message = `Reading ${source} failed: ${output.replaceAll('\\"', '"') || 'skopeo did not finish'}.`;
  if (output.includes('no space left'))
    return writeFailure(`Copying ${source}`, Object.assign(new Error(output), { code: 'ENOSPC' }));
  if (!source.startsWith('docker://') || /digest did not match/i.test(output))
    return imageError('MESH_ERR_IMAGE_INVALID', message);
  if (/too ?many ?requests|(?:code|status)\D{0,30}\b429\b/i.test(output))
    return imageError('MESH_ERR_IMAGE_FETCH', `The registry's rate limit was reached. ${message}`, {
      hint: 'Registries limit anonymous downloads per IP address. Run `skopeo login REGISTRY` on this computer for a higher limit, or try again later.',
    });
  if (/unauthorized|denied|authentication required|invalid username/i.test(output))
    return imageError('MESH_ERR_IMAGE_LOGIN', message);
  const isUnknown = /(?:manifest|name) unknown|invalid reference|(?:code|status):? 404/i.test(
    output,
  );
  return imageError(isUnknown ? 'MESH_ERR_IMAGE_NOT_FOUND' : 'MESH_ERR_IMAGE_FETCH', message);
}

async function skopeo(request: ImageRequest, args: readonly string[], context: ProgressOptions) {
  const { signal } = context;
  const { architecture, folder: cwd } = request;
  const all = [
    ...(POLICIES.some((path) => existsSync(path)) ? [] : ['--insecure-policy']),
    '--override-os=linux',
    `--override-arch=${architecture}`,
    `--tmpdir=${cwd}`,
    ...args,
  ];
  const timeout = args[0] === 'copy' ? COPY_TIMEOUT_MS : INSPECT_TIMEOUT_MS;
  const options = { timeout, signal, maxBuffer: OUTPUT_BYTES_MAX };
  const auth = process.env['REGISTRY_AUTH_FILE'];
  const env = { ...process.env, ...(auth && { REGISTRY_AUTH_FILE: resolve(auth) }) };
  for (const waits = [...RETRY_MS]; ;) {
    try {
      return (await execute('skopeo', all, { ...options, cwd, env })).stdout;
    } catch (cause) {
      signal?.throwIfAborted();
      const error = fetchError(request, cause);
      const output = error.message.replaceAll(request.source.slice('docker://'.length), '');
      const waitMs =
        codeOf(error) === 'MESH_ERR_IMAGE_FETCH' && TRANSIENT_ERRORS.test(output) && waits.shift();
      if (!waitMs) throw error;
      note(context, `${error.message} Trying again.`);
      await pause(waitMs, undefined, { signal }).catch(() => signal?.throwIfAborted());
    }
  }
}

function parseOutput<Schema extends z.ZodType>(source: string, schema: Schema, text: string) {
  try {
    return schema.parse(JSON.parse(text));
  } catch {
    throw imageError('MESH_ERR_IMAGE_INVALID', `${source} is not a valid container image.`);
  }
}

function assertPlatform(request: ImageRequest, found: readonly z.output<typeof platform>[]): void {
  const wanted = `linux/${request.architecture}`;
  const names = found.map(({ os, architecture }) => plainText(`${os}/${architecture}`));
  if (names.length === 0 || names.includes(wanted)) return;
  throw imageError(
    'MESH_ERR_IMAGE_PLATFORM',
    `${request.source} is for ${[...new Set(names)].join(', ')}, but the server is ${wanted}.`,
  );
}

const tooLarge = (source: string): Error =>
  imageError(
    'MESH_ERR_IMAGE_TOO_LARGE',
    `The layers of ${source} are larger than ${byteCount(FOLDER_BYTES_MAX)}.`,
  );

const bytesIn = (folder: string): number =>
  (orNull(() => readdirSync(folder, { recursive: true, encoding: 'utf8' })) ?? [])
    .map((name) => orNull(() => statSync(join(folder, name)))?.size ?? 0)
    .reduce((sum, size) => sum + size, 0);

/** Returns the name that skopeo reads, and for a registry also the name without its tag. */
function nameOf({ source, folder, pinned }: ImageRequest): { name: string; repository?: string } {
  const transport = imageTransport(source);
  if (transport !== 'docker') {
    // skopeo would take a colon in the path as the start of a tag.
    symlinkSync(resolve(source), join(folder, 'source'));
    return { name: `${transport}:source` };
  }
  const [, repository, digest = pinned] = REFERENCE.exec(source) ?? [];
  if (repository !== undefined)
    return { name: digest === undefined ? source : `${repository}@${digest}`, repository };
  // The source is not repeated, because it may contain a password.
  throw imageError('MESH_ERR_IMAGE_NOT_FOUND', 'The source is not a valid image reference.', {
    hint: 'Write it as docker://REGISTRY/NAME:TAG, without credentials. To log in, run `skopeo login REGISTRY`.',
  });
}

/**
 * Reads an image's configuration, and returns a function that copies exactly that image. The
 * configuration is read first, because the conversion to OCI drops HEALTHCHECK.
 */
export async function inspectImage(context: ProgressOptions, request: ImageRequest) {
  const { signal, onProgress } = context;
  const { source, folder } = request;
  const { name: tagged, repository } = nameOf(request);
  const tls = (prefix = '') => (LOOPBACK.test(source) ? [`--${prefix}tls-verify=false`] : []);
  const raw = await skopeo(request, ['inspect', '--raw', ...tls(), tagged], context);
  const { manifests = [], layers } = parseOutput(source, manifestSchema, raw);
  const platforms = manifests.flatMap((one) => one.platform ?? []);
  assertPlatform(request, platforms);
  const digest = repository && `sha256:${hash('sha256', raw)}`;
  const name = digest ? `${repository}@${digest}` : tagged;
  const text = await skopeo(request, ['inspect', '--raw', '--config', ...tls(), name], context);
  const { config, rootfs, ...found } = parseOutput(source, configSchema, text);
  assertPlatform(request, [found]);
  const diffIds = rootfs?.diff_ids ?? [];
  if (diffIds.length > IMAGE_LIMITS.layers) throw imageTooLarge('layers');
  const expected = layers.reduce((sum, { size }) => sum + size, 0);
  if (digest && expected > FOLDER_BYTES_MAX) throw tooLarge(source);
  const copy = async (): Promise<void> => {
    if (digest) await seedLayers(folder, diffIds);
    const full = new AbortController();
    const check = (): void => {
      const doneBytes = bytesIn(join(folder, IMAGE_LAYOUT.folder));
      if (doneBytes > FOLDER_BYTES_MAX) full.abort(tooLarge(source));
      const totalBytes = expected > 0 ? Math.max(expected, doneBytes) : 0;
      onProgress?.({ type: 'fetching.progressed', path: source, doneBytes, totalBytes });
    };
    const timer = setInterval(
      guarded(check, (error) => full.abort(error)),
      PROGRESS_EVERY_MS,
    );
    // Debian's umoci cannot read zstd.
    const format = ['--format=oci', '--dest-compress', '--dest-compress-format=gzip'];
    const to = `oci:${IMAGE_LAYOUT.folder}:${IMAGE_LAYOUT.tag}`;
    const args = ['copy', '--quiet', '--remove-signatures', ...format, ...tls('src-'), name, to];
    const ending = AbortSignal.any([full.signal, ...(signal ? [signal] : [])]);
    await skopeo(request, args, { ...context, signal: ending }).finally(() => clearInterval(timer));
    if (digest) await cacheLayers(folder, diffIds);
    check();
    full.signal.throwIfAborted();
    await assertUnpackable(join(folder, IMAGE_LAYOUT.folder, 'blobs/sha256'), signal);
  };
  return { config, digest, copy };
}
