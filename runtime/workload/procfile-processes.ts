/** Converts the Procfile lines other than `web:` to a manifest's `processes`. */
import type { SporeManifestSource } from '../../machines/workload/manifest.schema.ts';
import { SOCKET_PLACEHOLDER } from '../../machines/workload/placeholders.ts';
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
 * separate apps. `isJob` is true if the caller gives the app a schedule.
 */
export function withProcesses(
  folder: string,
  found: FoundStart,
  except: readonly string[] = [],
  isJob = false,
): FoundStart {
  const { runtime, processes, schedule } = readManifest(folder) ?? {};
  // `findStart` has already reported that such an app does not use its Procfile.
  if (runtime?.command !== undefined) return found;
  const lines = [...(readProcfile(folder)?.processes.keys() ?? [])];
  const others = lines.filter((line) => line !== 'web' && !except.includes(line));
  if (!lines.includes('web') || others.length === 0) return found;
  const skipping = (names: readonly string[], why: string): FoundStart => {
    const note = `These Procfile lines do not run, because ${why}: ${names.join(', ')}.`;
    return names.length === 0 ? found : { ...found, notes: [...(found.notes ?? []), note] };
  };
  if (processes !== undefined) return skipping(others, 'mesh.json sets processes');
  if (schedule !== undefined || isJob) return skipping(others, 'the app is a cron job');
  const replaced = [...Map.groupBy(others, processName).values()].flatMap((same) =>
    same.slice(0, -1),
  );
  const shared = Object.entries(runtime?.env ?? {}).filter(
    ([, value]) => !value.includes(SOCKET_PLACEHOLDER),
  );
  const starts = others.map((line) => {
    const { command = '', args = [], env } = findStart(folder, 'app', line).manifest.runtime ?? {};
    return [processName(line), { command, args, env: { ...env, ...Object.fromEntries(shared) } }];
  });
  return {
    ...skipping(replaced, 'a later line has the same name apart from case and punctuation'),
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
