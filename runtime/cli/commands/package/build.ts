import { statSync } from 'node:fs';
import { basename, resolve } from 'node:path';
import type { WorkerPool } from '../../../../actors/pool/ports.ts';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import {
  manifestView,
  parseManifestSource,
  type SporeManifestSource,
} from '../../../../machines/workload/manifest.schema.ts';
import { sporeError } from '../../../../machines/workload/spore-errors.ts';
import { MANIFEST_BYTES_MAX } from '../../../../machines/workload/spore-limits.ts';
import { parseStrictJson } from '../../../../machines/workload/strict-json.ts';
import { plainJson, savedText } from '../../../system/saved-text.ts';
import { appNameOf } from '../../../workload/folder-manifest.ts';
import { readSmallFile, readStart } from '../../../workload/spore/file-identity.ts';
import { KIND_BYTES, whatIs } from '../../../workload/spore/file-kind.ts';
import { readKey } from '../../../workload/spore/keys.fs.ts';
import { packSpore, type PackOptions, type PackedSpore } from '../../../workload/spore/pack.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../option-values.ts';
import { eventPrinter } from '../../output/deploy-events.ts';
import { byteCount } from '../../output/format.ts';
import type { Output } from '../../output/output.ts';
import { createByteProgress } from '../../output/progress.ts';
import { packSource, sporeNameOf } from '../../../deploy/publish.ts';
import { withPool } from '../../worker-pool.ts';

/** RFC 3339 in UTC with whole seconds, as a package manifest requires. */
const CREATED_AT = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/;

export const run: Run = async ({ args, options, out }) => {
  const path = args['source'] ?? '';
  const manifestPath = text(options['manifest']);
  const key = readKey(text(options['key']) ?? '');
  const createdAt = creationTime(options);
  const isFolder = statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
  if (!isFolder && whatIs(path, readStart(path, KIND_BYTES)) === 'a spore')
    throw cliError('MESH_ERR_CLI_USAGE', `${basename(path)} is already a package.`, {
      hint: `Publish it with \`mesh publish ${shellWord(path)}\`.`,
    });
  const outPath = text(options['out']);
  const source = manifestPath === undefined ? undefined : manifestIn(manifestPath, isFolder);
  using onProgress = eventPrinter(out);
  const packed = await withPool((pool) => {
    if (source !== undefined && !isFolder)
      return packProgram(out, pool, {
        manifest: source,
        binaryPath: path,
        key,
        outPath,
        createdAt,
      });
    const app = appNameOf(resolve(path)) ?? 'app';
    return packSource(
      { pool, onProgress },
      { app, path, manifest: source, key, outPath, createdAt },
    );
  });
  const { digest, bytes, manifest } = packed;
  out.data(
    { path: packed.path, digest, bytes, manifest: manifestView(manifest) },
    () => packed.path,
  );
  out.note(`Built ${manifest.name} ${manifest.version}, ${byteCount(bytes)}, digest ${digest}`);
};

interface ProgramToPack extends Pick<PackOptions, 'binaryPath' | 'key'> {
  readonly manifest: SporeManifestSource;
  readonly outPath: string | undefined;
  readonly createdAt: string | undefined;
}

/** Packs a single file, which the manifest refers to as `{binary}`. */
async function packProgram(
  out: Output,
  pool: WorkerPool,
  { manifest, outPath = sporeNameOf(manifest), createdAt, ...rest }: ProgramToPack,
): Promise<PackedSpore> {
  const { onProgress, end } = createByteProgress(out, `Packing ${rest.binaryPath}`);
  const now = `${new Date().toISOString().slice(0, 19)}Z`;
  const what = { ...rest, manifest, outPath, createdAt: createdAt ?? now, onProgress };
  return packSpore(pool, what).finally(end);
}

function creationTime(options: Invocation['options']): string | undefined {
  const given = text(options['createdAt']);
  if (given === undefined) return undefined;
  if (CREATED_AT.test(given) && !Number.isNaN(Date.parse(given))) return given;
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    `--created-at must be a time such as 2026-01-02T03:04:05Z, not "${given}".`,
  );
}

/**
 * Reads a manifest, and reports the file's actual type if it is not one. Throws
 * MESH_ERR_SPORE_JSON, _MANIFEST, _UNREADABLE or _TOO_LARGE.
 */
function manifestIn(path: string, isFolder: boolean): SporeManifestSource {
  const bytes = readSmallFile(path, MANIFEST_BYTES_MAX);
  const json = plainJson(savedText(bytes, path, { isLenient: true }));
  const what = whatIs(path, /^\s*\{/.test(json) ? Buffer.from(json) : bytes);
  if (what !== 'a manifest' && what !== 'a JSON file')
    throw sporeError('MESH_ERR_SPORE_JSON', `${path} is ${what}, not a manifest.`, {
      hint: 'Specify a JSON manifest with --manifest.',
    });
  const source = parseStrictJson(plainJson(savedText(bytes, path)));
  parseManifestSource(source, isFolder ? 'folder' : 'program');
  return source as SporeManifestSource;
}
