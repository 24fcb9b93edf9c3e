/** Packs and publishes the sources of a project. */
import { existsSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { CodedError } from '../../machines/kernel/coded-error.ts';
import { isDigest } from '../../machines/kernel/ids.ts';
import { parseManifestSource } from '../../machines/workload/manifest.schema.ts';
import { typedPath } from '../system/saved-text.ts';
import { patched, readManifest, versionOf } from '../workload/folder-manifest.ts';
import { withProcesses } from '../workload/procfile-processes.ts';
import { findStart, findStartOfFile, type FoundStart } from '../workload/start-command.ts';
import { runtimeOf, withPortVariables } from '../workload/start-line.ts';
import { MANIFEST_FIELDS, projectError, type Project, type ProjectApp } from './apps-file.ts';
import { isSource } from './source-kind.ts';

interface Source {
  readonly app: string;
  readonly path: string;
  /** Undefined if the source is a prebuilt package. */
  readonly start: FoundStart | undefined;
}

/**
 * Returns the project with each source replaced by its digest. All sources are validated before any
 * is packed.
 */
export async function publishProject(
  project: Project,
  file: string,
  publish: (source: Source) => Promise<string>,
): Promise<Project> {
  const sources = [...project].map(([app, said]) => ({ said, ...sourceOf(file, app, project) }));
  const published = new Map<string, ProjectApp>();
  for (const { said, ...one } of sources) {
    const { after, hosts, instances, processes, strategy, env, secrets } = said;
    const source = isDigest(said.source) ? said.source : await publish(one);
    published.set(one.app, { source, after, hosts, instances, processes, strategy, env, secrets });
  }
  return published;
}

function sourceOf(file: string, app: string, project: Project): Source {
  const said = project.get(app) as ProjectApp;
  const refusal = (fault: string): Error => projectError(`Reading ${app} in ${file}`, [fault]);
  const path = typedPath(said.source, dirname(file));
  const isStored = isDigest(said.source);
  if (!isStored && !existsSync(path)) throw refusal(`its source ${path} does not exist`);
  const isFolder = !isStored && statSync(path).isDirectory();
  if (!isFolder && (said.command ?? said.process) !== undefined)
    throw refusal('a command or a process needs a folder as the source');
  const fields = Object.entries(said).filter(([key]) => MANIFEST_FIELDS.includes(key));
  const ofFile = !isStored && !isFolder && isSource(path) ? findStartOfFile(path, app) : undefined;
  const ofOthers = [...project.values()]
    .filter(({ source }) => typedPath(source, dirname(file)) === path)
    .flatMap(({ process }) => process ?? []);
  const found = isFolder ? startOfFolder(path, app, said, ofOthers) : ofFile;
  if (found === undefined) {
    if (fields.length === 0) return { app, path, start: undefined };
    throw refusal(
      `${fields.map(([key]) => key).join(', ')} cannot be set for a prebuilt package, because its manifest is signed`,
    );
  }
  const manifest = patched(found.manifest, { ...Object.fromEntries(fields), name: app });
  try {
    parseManifestSource(manifest, 'folder');
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    throw refusal(error.message.replaceAll(/^Invalid manifest: |\.$/g, ''));
  }
  return { app, path, start: { ...found, manifest } };
}

/** `ofOthers` lists the Procfile processes that other apps in the project run. */
function startOfFolder(
  folder: string,
  app: string,
  { command, process, schedule }: ProjectApp,
  ofOthers: readonly string[],
): FoundStart {
  if (command === undefined) {
    const found = findStart(folder, app, process);
    return (process ?? schedule) === undefined ? withProcesses(folder, found, ofOthers) : found;
  }
  const { processes: _processes, ...own } = readManifest(folder) ?? {};
  const runtime = withPortVariables(runtimeOf(folder, command));
  const manifest = patched({ name: app, version: versionOf(folder), health: { path: '/' } }, own);
  const env = { ...runtime.env, ...own.runtime?.env };
  return { from: `the command of ${app}`, manifest: { ...manifest, runtime: { ...runtime, env } } };
}
