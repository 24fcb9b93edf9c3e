/** Turns a container image and its settings into a manifest and the files of an ordinary package. */
import { createHash } from 'node:crypto';
import { cpSync, mkdirSync, readFileSync, readdirSync, rmSync, statSync } from 'node:fs';
import { constants } from 'node:os';
import { dirname, join, posix, relative } from 'node:path';
import { shortDigest } from '../../machines/kernel/ids.ts';
import { volumeAdvice } from '../../machines/workload/docker-syntax.ts';
import { imageError } from '../../machines/workload/image-errors.ts';
import { packedFile, type ImageManifest } from '../../machines/workload/image.schema.ts';
import {
  STOP_SIGNALS,
  parseManifestSource,
  type SporeManifestSource,
} from '../../machines/workload/manifest.schema.ts';
import { NO_VERSION, patched } from '../workload/folder-manifest.ts';
import { architectureOf } from '../workload/image/support.ts';
import { fileAt } from '../workload/spore/list-folder.ts';
import { isPrivateFile, isStateFolder } from '../workload/spore/private-files.ts';
import { packFolder, type FolderPackOptions, type PackedSpore } from '../workload/spore/pack.ts';
import { tempName } from '../workload/spore/repo-temp.fs.ts';
import { note, warn, type DeployContext, type ProgressOptions } from './deploy-context.ts';
import { deployError } from './errors.ts';
import { inspectImage, type ImageConfig } from './image-fetch.ts';
import { checkedPort, mainPort, SIDE_PORTS, TCP_PORTS } from './image-ports.ts';
import type { RunningImage } from './running-image.ts';
import { isImageSource } from './source-kind.ts';

/** Databases initialize their volume at the first start. */
export const START_TIMEOUT_MS = 120_000;
const HOUR_MS = 3_600_000;

/** Overrides what the image says, as the same keys do in a compose file. */
export interface ImageSettings {
  /** A string is split into words as a shell would, but nothing is expanded. */
  readonly command?: string | readonly string[] | undefined;
  /** Replaces ENTRYPOINT, and discards CMD. */
  readonly entrypoint?: string | readonly string[] | undefined;
  readonly user?: string | undefined;
  /** Persistent directories, in addition to those of VOLUME. */
  readonly volumes?: readonly string[] | undefined;
  /** Maps a path in the image to a local file or directory, which is mounted there read-only. */
  readonly files?: Readonly<Record<string, string>> | undefined;
  /** Maps an address such as `db:5432` to the app that it leads to. */
  readonly links?: Readonly<Record<string, string>> | undefined;
  /** Other fields of the manifest, such as `port` and `health`. */
  readonly manifest?: Readonly<Record<string, unknown>> | undefined;
}

export interface ImageOptions extends ImageSettings {
  /** If it has the same source, its digest is fetched instead of the tag. */
  readonly running?: RunningImage | undefined;
  /** The server's processor, as in `process.arch`. Default: that of this computer. */
  readonly arch?: string | undefined;
}

/** Returns undefined if the source is not an image. Throws MESH_ERR_CLI_USAGE for options that do not fit. */
export function imageOf(source: string, settings: ImageSettings | undefined, process: unknown) {
  const isImage = isImageSource(source);
  if (isImage ? process === undefined : settings === undefined)
    return isImage ? { ...settings } : undefined;
  throw deployError(
    'MESH_ERR_CLI_USAGE',
    isImage
      ? 'An image has no Procfile processes.'
      : `"${source}" is not a container image, so options for images do not apply.`,
  );
}

function splitCommand(line: string | readonly string[]): string[] {
  if (typeof line !== 'string') return [...line];
  const word = /(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s'"\\])+/gs;
  if (line.replaceAll(word, '').trim() !== '')
    throw deployError('MESH_ERR_CLI_PROJECT_INVALID', 'A command has an unclosed quote.');
  return (line.match(word) ?? []).map((one) =>
    one.replaceAll(
      /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)/gs,
      (_, single?: string, double?: string, escaped?: string) =>
        single ?? escaped ?? (double ?? '').replaceAll(/\\(["\\$`])/g, '$1'),
    ),
  );
}

/** Lists the files in a directory, or the path itself if it is a file, except the mesh's private files. */
function filesUnder(path: string): string[] {
  if (!statSync(path).isDirectory()) return isPrivateFile(path) ? [] : [path];
  const entries = readdirSync(path, { withFileTypes: true });
  const names = isStateFolder(path, entries) ? [] : entries.map(({ name }) => name);
  return names.toSorted().flatMap((name) => filesUnder(join(path, name)));
}

function localFiles(path: string): string[] {
  try {
    const found = filesUnder(path);
    if (found.length > 0 && found.every((one) => statSync(one).isFile())) return found;
  } catch (cause) {
    throw deployError('MESH_ERR_CLI_INPUT', `${path} cannot be read.`, { cause });
  }
  throw deployError(
    'MESH_ERR_CLI_INPUT',
    `${path} is empty, is a key or the state of a mesh, or contains a device or a pipe.`,
  );
}

/** Hashes everything but the image itself that determines the package. */
function hashInputs(settings: ImageSettings): string {
  const { command, entrypoint, user, volumes, files = {}, links, manifest } = settings;
  const hash = createHash('sha256');
  hash.update(JSON.stringify([command, entrypoint, user, volumes, links, manifest]));
  for (const [to, from] of Object.entries(files))
    for (const file of localFiles(from)) {
      const { size, mode } = statSync(file);
      hash.update(JSON.stringify([to, relative(from, file), size, (mode & 0o111) > 0]));
      hash.update(readFileSync(file));
    }
  return hash.digest('hex');
}

/** Returns the running package if packing would give the same one, so that no registry is needed. */
export const unchangedPackage = (source: string, { running, ...settings }: ImageOptions) =>
  running?.source === source && running.inputs === hashInputs(settings)
    ? running.package
    : undefined;

function stopSignalOf(context: ProgressOptions, { StopSignal: written }: ImageConfig) {
  if (!written) return {};
  const stopSignal = STOP_SIGNALS.find((name) =>
    [name, name.slice(3), String(constants.signals[name])].includes(written.toUpperCase()),
  );
  if (stopSignal !== undefined) return { stopSignal };
  warn(
    context,
    `The image's STOPSIGNAL is not one of ${STOP_SIGNALS.join(', ')}, so it is ignored.`,
  );
  return {};
}

function healthOf({ Healthcheck: check }: ImageConfig) {
  const [kind, ...test] = check?.Test ?? [];
  const command = kind === 'CMD-SHELL' ? ['/bin/sh', '-c', ...test] : kind === 'CMD' && test;
  const msOf = (ns?: number | null): number => Math.round((ns ?? 0) / 1e6);
  const intervalMs = Math.min(HOUR_MS, msOf(check?.Interval));
  return {
    path: '/',
    startTimeoutMs: Math.min(HOUR_MS, START_TIMEOUT_MS + msOf(check?.StartPeriod)),
    ...(command && { command, ...(intervalMs >= 1_000 && { intervalMs }) }),
  };
}

function servingOf(config: ImageConfig, given: Readonly<Record<string, unknown>>) {
  if (given['type'] === 'worker' || given['schedule'] !== undefined) return {};
  const otherPorts: unknown[] = [22, ...Object.values(given['ports'] ?? {})];
  const exposed = config.ExposedPorts.filter((one) => /^\d+(?:\/tcp)?$/.test(one))
    .map((one) => Number.parseInt(one))
    .filter((one) => !otherPorts.includes(one))
    .toSorted((a, b) => a - b);
  const checked = checkedPort(config.Healthcheck?.Test?.join(' ') ?? '');
  const web = mainPort(
    exposed,
    exposed.find((one) => one === checked),
  );
  const usual = exposed.find((one) => !SIDE_PORTS.includes(one));
  const port =
    given['port'] ?? (TCP_PORTS.includes(usual ?? 0) && web !== 80 ? usual : web) ?? exposed[0];
  if (port === undefined) return given['type'] === undefined ? { type: 'worker' } : {};
  return { port, ...(TCP_PORTS.includes(Number(port)) && { type: 'tcp' }) };
}

function manifestOf(
  context: ProgressOptions,
  app: string,
  config: ImageConfig,
  { manifest: given = {}, ...settings }: ImageOptions,
  origin: Pick<ImageManifest, 'source' | 'digest' | 'inputs' | 'architecture'>,
): SporeManifestSource {
  const entrypoint = splitCommand(settings.entrypoint ?? config.Entrypoint ?? []);
  const args = splitCommand(
    settings.command ?? (settings.entrypoint === undefined ? config.Cmd : []) ?? [],
  );
  if (entrypoint.length + args.length === 0)
    throw imageError('MESH_ERR_IMAGE_PROGRAM', `The image of ${app} has no CMD or ENTRYPOINT.`);
  const declared =
    given['data'] === false ? [] : config.Volumes.map((one) => posix.resolve('/', one));
  const added = (settings.volumes ?? []).map((path) => path.replace(/(?<=.)\/$/, ''));
  const volumes = [...new Set([...declared, ...added])].toSorted();
  const { user = config.User ?? '', files = {}, links = {} } = settings;
  const tag = /:v?(\d+)(?:\.(\d+))?(?:\.(\d+))?[\w.-]*(?:@|$)/.exec(origin.source ?? '')?.slice(1);
  const manifest = {
    name: app,
    version: tag?.map((number) => BigInt(number || 0)).join('.') ?? NO_VERSION,
    runtime: { command: 'runc', args },
    image: { ...origin, entrypoint, user, volumes, files: Object.keys(files), links },
    health: healthOf(config),
    ...servingOf(config, given),
    ...(given['stopSignal'] === undefined && stopSignalOf(context, config)),
    ...(volumes.length > 0 && { data: true }),
  };
  const { once, ...fields } = given;
  const whole = patched(manifest, fields) as SporeManifestSource;
  const runsOnce = once === true && whole.type === 'worker';
  return runsOnce ? { ...whole, release: [...entrypoint, ...args] } : whole;
}

type Packing = Pick<FolderPackOptions, 'key' | 'outPath' | 'unpackTo'> & {
  readonly app: string;
  readonly source: string;
  readonly createdAt?: string | undefined;
};

/**
 * Fetches an image and packs it. The same image, settings and key give the same package. Rejects
 * with the errors in image-errors.ts, or with MESH_ERR_SPORE_MANIFEST before any layer is fetched.
 */
export async function packImage(
  context: Omit<DeployContext, 'home'>,
  { app, source, createdAt = '2000-01-01T00:00:00Z', ...packing }: Packing,
  options: ImageOptions,
): Promise<PackedSpore> {
  for (const volume of options.volumes ?? []) {
    const hint = volumeAdvice(app, volume);
    const message = `The volume ${volume} of ${app} is in Docker's form, but the mesh mounts no folder of the server and takes no options.`;
    if (hint !== undefined) throw deployError('MESH_ERR_CLI_USAGE', message, { hint });
  }

  const { pool, signal } = context;
  const inputs = hashInputs(options);
  const architecture = architectureOf(options.arch);
  const pinned = options.running?.source === source ? options.running.digest : undefined;
  const folder = join(dirname(posix.resolve(packing.outPath)), tempName());
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  try {
    const request = { source, pinned, architecture, folder };
    const { config, digest, copy } = await inspectImage(context, request);
    const origin = { architecture, ...(digest && { source, digest, inputs }) };
    const manifest = manifestOf(context, app, config, options, origin);
    const { port, type } = parseManifestSource(manifest, 'folder');
    const facts = [
      digest && `digest ${shortDigest(digest.slice('sha256:'.length))}`,
      type === 'worker' ? 'no port' : port && `port ${port}`,
      ...(manifest.image?.volumes ?? []).map((path) => `volume ${path}`),
    ];
    note(
      context,
      `Found the image ${source} (${facts.filter(Boolean).join(', ') || architecture}).`,
    );
    await copy();
    rmSync(join(folder, 'source'), { force: true });
    for (const [index, from] of Object.values(options.files ?? {}).entries())
      for (const file of localFiles(from))
        cpSync(file, join(folder, packedFile(index), relative(from, file)), { dereference: true });
    const paths = filesUnder(folder).map((file) => relative(folder, file));
    const files = paths.toSorted().map((path) => fileAt(folder, path));
    const onProgress = (doneBytes: number, totalBytes: number): void =>
      context.onProgress?.({ type: 'packing.progressed', path: source, doneBytes, totalBytes });
    const what = { ...packing, folder, files, manifest, createdAt, onProgress };
    return await packFolder(pool, { ...what, ...(signal && { signal }) });
  } finally {
    context.onProgress?.({ type: 'packing.ended', path: source });
    rmSync(folder, { recursive: true, force: true });
  }
}
