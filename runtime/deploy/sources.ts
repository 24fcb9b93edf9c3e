/** Packs and publishes the sources of a project. */
import { existsSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { CodedError } from '../../machines/kernel/coded-error.ts';
import { isDigest } from '../../machines/kernel/ids.ts';
import { parseManifestSource } from '../../machines/workload/manifest.schema.ts';
import { typedPath } from '../system/saved-text.ts';
import { patched, readManifest, versionOf } from '../workload/folder-manifest.ts';
import { withProcesses } from '../workload/procfile-processes.ts';
import { procfileIn, readProcfile, type Procfile } from '../workload/procfile.ts';
import {
  findStart,
  findStartOfFile,
  unrunRelease,
  type FoundStart,
} from '../workload/start-command.ts';
import { runtimeOf, withPortVariables } from '../workload/start-line.ts';
import {
  MANIFEST_FIELDS,
  OUTSIDE_PACKAGE,
  projectError,
  readText,
  type Project,
  type ProjectApp,
} from './apps-file.ts';
import type { secretsIn } from './compose-file.ts';
import { unchangedPackage, type ImageOptions } from './image-source.ts';
import type { RunningImage } from './running-image.ts';
import { isImageSource, isSource } from './source-kind.ts';

interface Source {
  readonly app: string;
  readonly path: string;
  /** Undefined if the source is a prebuilt package. */
  readonly start: FoundStart | undefined;
  /** The folder's own name, if the app has another. */
  readonly packageName?: string;
  /** Present if the source is a container image. */
  readonly image?: ImageOptions;
}

/**
 * Returns the project with each source replaced by its digest. All sources are validated before any
 * is packed. `runningOf` finds the image that an app runs, whose digest is then kept.
 */
export async function publishProject(
  written: Project,
  file: string,
  publish: (source: Source) => Promise<string>,
  runningOf?: (app: string) => Promise<RunningImage | undefined>,
): Promise<Project> {
  const project = await withSecrets(written, file);
  const found = [...project].map(([app, entry]) => ({ entry, ...sourceOf(file, app, project) }));
  const sources = found.map((one) => ({ ...one, start: withUnrunRelease(one, found, file) }));
  const published = new Map<string, ProjectApp>();
  for (const { entry, ...one } of sources) {
    const image = one.image && { ...one.image, running: await runningOf?.(one.app) };
    const known = isDigest(entry.source)
      ? entry.source
      : image && unchangedPackage(one.path, image);
    const source = known ?? (await publish({ ...one, ...(image && { image }) }));
    // The keys of a prebuilt package remain, so that they can be compared with its manifest.
    const isPrebuilt = !one.start && !one.image;
    const kept = Object.entries(entry).filter(
      ([key]) => isPrebuilt || OUTSIDE_PACKAGE.includes(key),
    );
    published.set(one.app, {
      ...Object.fromEntries(kept),
      source,
      secretsFrom: undefined,
    } as ProjectApp);
  }
  return published;
}

/** One of the apps that share a folder must run the `release:` line of its Procfile. */
function withUnrunRelease({ app, path, start }: Source, all: readonly Source[], file: string) {
  if (start === undefined || !statSync(path).isDirectory()) return start;
  const releases = all.filter((one) => one.path === path).map((one) => one.start?.manifest.release);
  const setting = (json: string) => `set this for ${app} in ${file}:\n  release = ${json}`;
  return { ...start, unrunRelease: unrunRelease(path, releases, setting) };
}

/** Adds the values of `secretsFrom`. The compose file may be gone once the secrets are set. */
export async function withSecrets(project: Project, file: string): Promise<Project> {
  const found = new Map(project);
  const files = new Map<string, ReturnType<typeof secretsIn>>();
  for (const [app, entry] of project) {
    const [name, service = ''] = entry.secretsFrom?.split('#') ?? [];
    const path = name && typedPath(name, dirname(file));
    if (!path || !existsSync(path)) continue;
    const compose = await import('./compose-file.ts');
    const prefix = entry.project && app.startsWith(entry.project) ? entry.project : '';
    if (!files.has(path))
      files.set(path, compose.secretsIn(await readText(path), path, project, prefix));
    const values = files.get(path)?.get(service);
    const known = entry.secrets
      .map((one) => [one, values?.get(one)])
      .filter(([, one]) => one !== undefined);
    found.set(app, { ...entry, secretsFrom: undefined, initialSecrets: Object.fromEntries(known) });
  }
  return found;
}

function sourceOf(file: string, app: string, project: Project): Source {
  const entry = project.get(app) as ProjectApp;
  const sourceError = (problem: string): Error =>
    projectError(`Reading ${app} in ${file}`, [problem]);
  const path = entry.source.startsWith('docker://')
    ? entry.source
    : typedPath(entry.source, dirname(file));
  const fields = Object.entries(entry).filter(([key]) => MANIFEST_FIELDS.includes(key));
  const { command, entrypoint, user, volumes, files, links, once } = entry;

  if (isImageSource(path)) {
    if (entry.process !== undefined) throw sourceError('an image has no Procfile processes');
    const local = Object.entries(files ?? {}).map(([to, from]) => [
      to,
      typedPath(from, dirname(file)),
    ]);
    const settings = {
      command,
      entrypoint,
      user,
      volumes,
      links,
      files: Object.fromEntries(local),
    };
    return {
      app,
      path,
      start: undefined,
      image: { ...settings, manifest: { ...Object.fromEntries(fields), ...(once && { once }) } },
    };
  }

  if (Array.isArray(command))
    throw sourceError('a command must be a string, unless the source is an image');

  const isStored = isDigest(entry.source);
  if (!isStored && !existsSync(path)) throw sourceError(`its source ${path} does not exist`);
  const isFolder = !isStored && statSync(path).isDirectory();
  if (!isFolder && (entry.command ?? entry.process) !== undefined)
    throw sourceError('a command or a process needs a folder as the source');

  const fileStart =
    !isStored && !isFolder && isSource(path) ? findStartOfFile(path, app) : undefined;
  const sharing = [...project].filter(
    ([, other]) => typedPath(other.source, dirname(file)) === path,
  );
  const otherProcesses = sharing.flatMap(([, { process }]) => process ?? []);
  const start = isFolder ? startOfFolder(path, app, entry, otherProcesses) : fileStart;
  if (start === undefined) return { app, path, start: undefined };

  const [imageField] =
    Object.entries({ entrypoint, user, volumes, files, links, once }).find(
      ([, value]) => value !== undefined,
    ) ?? [];
  if (imageField !== undefined) throw sourceError(`${imageField} needs an image as the source`);

  const manifest = patched(start.manifest, { ...Object.fromEntries(fields), name: app });
  try {
    parseManifestSource(manifest, 'folder');
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    throw sourceError(error.message.replaceAll(/^Invalid manifest: |\.$/g, ''));
  }

  const notes = [...(start.notes ?? []), ...(isFolder ? unusedLines(path, app, sharing) : [])];
  if (manifest.data === true && manifest.dataName === undefined)
    notes.push(...separateVolume(app, entry, sharing));
  const { name: packageName } = start.manifest;
  const isRenamed = typeof packageName === 'string' && packageName !== app;
  return {
    app,
    path,
    start: { ...start, manifest, ...(notes.length > 0 && { notes }) },
    ...(isRenamed && { packageName }),
  };
}

/** A job or worker that inherits `data` from an app's folder usually expects that app's volume. */
function separateVolume(app: string, entry: ProjectApp, sharing: [string, ProjectApp][]): string[] {
  const [main, { dataName = main }] = sharing.find(
    ([, { command, process = 'web' }]) => command === undefined && process === 'web',
  ) ??
    sharing.find(([, { schedule }]) => schedule === undefined) ?? [app, entry];
  const hasOwnCommand = (entry.command ?? entry.process) !== undefined;
  if (main === app || !hasOwnCommand || entry.data !== undefined) return [];
  return [
    `${app} has its own volume, so it does not see the data of ${main}. To share that data, set dataName = ${JSON.stringify(dataName)} for ${app}. To keep them separate, set data = true.`,
  ];
}

/** Names the Procfile lines that no app of a folder runs. Only the folder's first app reports them. */
function unusedLines(folder: string, app: string, sharing: [string, ProjectApp][]): string[] {
  const apps = sharing.map(([, entry]) => entry);
  const path = procfileIn(folder);
  if (path === undefined || sharing[0]?.[0] !== app) return [];
  if (apps.some(({ command, process }) => (command ?? process) === undefined)) return [];
  const chosen = apps.flatMap(({ process }) => process ?? []);
  if (chosen.length === 0)
    return [`No process of ${path} runs, because ${app} has its own command.`];
  const { processes } = readProcfile(folder) as Procfile;
  const unused = [...processes.keys()].filter((line) => !chosen.includes(line));
  return unused.length === 0 ? [] : [`No app runs these lines of ${path}: ${unused.join(', ')}.`];
}

/** `otherProcesses` lists the Procfile processes that other apps in the project run. */
function startOfFolder(
  folder: string,
  app: string,
  { command, process, schedule }: ProjectApp,
  otherProcesses: readonly string[],
): FoundStart {
  if (typeof command !== 'string') {
    const found = findStart(folder, app, process);
    if (process !== undefined) return found;
    return withProcesses(folder, found, otherProcesses, schedule !== undefined);
  }
  const { processes: _processes, ...own } = readManifest(folder) ?? {};
  const runtime = withPortVariables(folder, runtimeOf(folder, command));
  const manifest = patched({ name: app, version: versionOf(folder), health: { path: '/' } }, own);
  const env = { ...runtime.env, ...own.runtime?.env };
  return { from: `the command of ${app}`, manifest: { ...manifest, runtime: { ...runtime, env } } };
}
