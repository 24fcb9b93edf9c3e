/** Reads a folder's metadata: its `mesh.json` and its package version. */
import { existsSync } from 'node:fs';
import { basename, join } from 'node:path';
import valid from 'semver/functions/valid.js';
import { parse as parseToml } from 'smol-toml';
import { CodedError } from '../../machines/kernel/coded-error.ts';
import { isName } from '../../machines/kernel/ids.ts';
import { isRecord } from '../../machines/kernel/json.ts';
import {
  parseManifestSource,
  type SporeManifestSource,
} from '../../machines/workload/manifest.schema.ts';
import { sporeError, type SporeErrorCode } from '../../machines/workload/spore-errors.ts';
import { parseStrictJson } from '../../machines/workload/strict-json.ts';
import { plainJson, readSavedText } from '../system/saved-text.ts';

/** The optional manifest in a folder. It takes precedence over detected settings. */
export const FOLDER_MANIFEST = 'mesh.json';

/** The version of a folder that declares none. */
export const NO_VERSION = '0.0.0';

/** The files and fields that may hold a folder's version. */
const VERSIONS = [
  ['package.json', 'version'],
  ['pyproject.toml', 'project.version'],
  ['pyproject.toml', 'tool.poetry.version'],
] as const;

/** Derives an app name from a folder or file name. Returns undefined if the result is not valid. */
export function appNameOf(path: string): string | undefined {
  const name = basename(path)
    .replace(/\.[^.]*$/, '')
    .toLowerCase()
    .replaceAll(/[^a-z0-9]+/g, '-')
    .replaceAll(/^-+|(?<!-)-+$/g, '');
  return isName(name) ? name : undefined;
}

/** Returns the first valid semantic version found. */
export function versionOf(folder: string): string {
  for (const [name, field] of VERSIONS)
    try {
      const text = readSavedText(join(folder, name), { isLenient: true });
      const all: unknown = name.endsWith('.toml') ? parseToml(text) : JSON.parse(plainJson(text));
      const version = field.split('.').reduce((value, key) => isRecord(value) && value[key], all);
      if (typeof version === 'string' && valid(version) !== null) return valid(version) as string;
    } catch {
      // The file is missing or malformed. Code that needs more than the version reports that.
    }
  return NO_VERSION;
}

export function readManifest(folder: string): Partial<SporeManifestSource> | undefined {
  const path = join(folder, FOLDER_MANIFEST);
  if (!existsSync(path)) return undefined;
  const text = plainJson(readSavedText(path));
  const value = inFile(path, () => parseStrictJson(text));
  if (isRecord(value)) return value;
  throw sporeError('MESH_ERR_SPORE_MANIFEST', `Reading ${path}: expected a JSON object.`);
}

/**
 * Validates a manifest that includes the folder's `mesh.json`, and returns it. Throws
 * MESH_ERR_SPORE_MANIFEST.
 */
export function checked(folder: string, manifest: SporeManifestSource): SporeManifestSource {
  inFile(join(folder, FOLDER_MANIFEST), () => parseManifestSource(manifest, 'folder'));
  return manifest;
}

/** Rewrites errors from `read` so that they name the file. */
function inFile<Value>(path: string, read: () => Value): Value {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    const message = error.message.replace(
      /^Invalid (?:manifest|JSON)/,
      (start) => `${start} in ${path}`,
    );
    throw sporeError(error.code as SporeErrorCode, message, { details: error.details ?? {} });
  }
}

/** Deep-merges objects. Fields in `patch` take precedence. */
export function patched<Value>(value: Value, patch: unknown): Value {
  if (!isRecord(value) || !isRecord(patch)) return patch as Value;
  const fields = Object.entries(patch).map(([name, field]) => [name, patched(value[name], field)]);
  return { ...value, ...Object.fromEntries(fields) } as Value;
}
