/** Converts the Procfile lines other than `web:` to a manifest's `processes`. */
import type { SporeManifestSource } from '../../machines/workload/manifest.schema.ts';
import { SOCKET_PLACEHOLDER } from '../../machines/workload/manifest.schema.ts';
import { readManifest } from './folder-manifest.ts';
import { readProcfile } from './procfile.ts';
import { findStart, type FoundStart } from './start-command.ts';

/** Normalizes a Procfile process name for use in an app name. */
export const processName = (line: string): string =>
  line
    .toLowerCase()
    .replaceAll(/[^a-z0-9]+/g, '-')
    .replaceAll(/^-|-$/g, '');

/**
 * Adds the other Procfile processes if `found` is the `web:` line. `except` lists lines that run as
 * separate apps.
 */
export function withProcesses(
  folder: string,
  found: FoundStart,
  except: readonly string[] = [],
): FoundStart {
  const lines = [...(readProcfile(folder)?.processes.keys() ?? [])];
  const others = lines.filter((line) => line !== 'web' && !except.includes(line));
  if (!lines.includes('web') || others.length === 0) return found;
  const { runtime, processes, schedule } = readManifest(folder) ?? {};
  if ((runtime?.command ?? processes ?? schedule) !== undefined) return found;
  const shared = Object.entries(runtime?.env ?? {}).filter(
    ([, value]) => !value.includes(SOCKET_PLACEHOLDER),
  );
  const starts = others.map((line) => {
    const { command = '', args = [], env } = findStart(folder, 'app', line).manifest.runtime ?? {};
    return [processName(line), { command, args, env: { ...env, ...Object.fromEntries(shared) } }];
  });
  return {
    ...found,
    from: `${found.from}, and ${others.join(', ')}`,
    manifest: { ...found.manifest, processes: Object.fromEntries(starts) },
  };
}

/**
 * Applies `change` to each additional process of `found`. Returns an empty object if there are
 * none.
 */
export function mapProcesses(
  found: FoundStart,
  change: (one: FoundStart) => SporeManifestSource,
): Pick<SporeManifestSource, 'processes'> {
  const { processes } = found.manifest;
  if (processes === undefined) return {};
  const changed = Object.entries(processes).map(([name, runtime]) => [
    name,
    change({ ...found, manifest: { ...found.manifest, runtime } }).runtime,
  ]);
  return { processes: Object.fromEntries(changed) };
}
