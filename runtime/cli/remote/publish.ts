/** Packages and signs local files, and publishes the package on a server. */
import { existsSync, mkdirSync, rmSync, statSync } from 'node:fs';
import { homedir, hostname } from 'node:os';
import { basename, join } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { readStart } from '../../workload/spore/file-identity.ts';
import { KIND_BYTES, looksLikeSpore } from '../../workload/spore/file-kind.ts';
import { ensureKey, keyInText, readKey } from '../../workload/spore/keys.fs.ts';
import { removeLeftovers, tempName } from '../../workload/spore/repo-temp.fs.ts';
import type { KeyFile } from '../../workload/spore/signing.ts';
import { text } from '../../library/commands/option-values.ts';
import { withRetainedSettings } from '../../deploy/database-presets.ts';
import { originOf } from '../../deploy/origin.ts';
import { eventPrinter } from '../output/deploy-events.ts';
import { byteCount } from '../../library/commands/output/format.ts';
import { Output } from '../../library/commands/output/output.ts';
import { packSource, type SourceOptions } from '../../deploy/publish.ts';
import { userName } from '../../system/user-name.ts';
import { withPool } from '../worker-pool.ts';
import type { CommandLine } from './command-line.ts';
import { RemoteFiles } from './files.ts';
import type { ReceiveResponse } from './messages.ts';
import { noteAmbiguousPath } from './named-files.ts';
import { userFolder } from './ssh.ts';

export type Source = Pick<SourceOptions, 'app' | 'start' | 'image'> & { readonly source: string };

interface Published {
  readonly digest: string;
  /** The package's path on the server. */
  readonly path: string;
  /** When the package was published, by the server's clock. */
  readonly atMs: number;
  /** True if the package was just built. False for a prebuilt package, which may be old. */
  readonly isNew: boolean;
  /** The value for `mesh run --origin`. */
  readonly origin: string;
}

export const needsPacking = ({ source, image }: Source): boolean =>
  image !== undefined ||
  statSync(source).isDirectory() ||
  !looksLikeSpore(source, readStart(source, KIND_BYTES));

/** The packing options that depend on the server. */
export const forServer = (
  { arch, imageArch, limits, files }: RemoteFiles['hello'],
  image: Source['image'],
): Pick<SourceOptions, 'arch' | 'image' | 'mesh' | 'servingFiles'> => ({
  arch,
  servingFiles: files,
  image: image && { ...image, arch: imageArch },
  ...(limits !== null && { mesh: { limits } }),
});

/**
 * A directory or program is packaged first. A prebuilt package must be signed by a key that the
 * server trusts.
 */
export async function publishRemote(
  host: string,
  line: CommandLine,
  { app, source, start, image: given }: Source,
): Promise<Published> {
  const isNew = needsPacking({ app, source, image: given });
  const key = isNew ? await signingKey() : undefined;
  await using files = await RemoteFiles.connect(line.out, host, app);
  await noteAmbiguousPath(line, files, host, source);
  // A project file has all of the app's settings.
  const image =
    given && line.name !== 'apply' ? withRetainedSettings(app, given, files.hello.kept) : given;
  const {
    digest = '',
    path = '',
    atMs = 0,
  } = key
    ? await packAndUpload(files, line, { app, source, start, image, key })
    : await files.publish(source, { name: basename(source), signer: null, ownPath: null });
  return { digest, path, atMs, isNew, origin: JSON.stringify(await originOf(source)) };
}

async function packAndUpload(
  files: RemoteFiles,
  { out, options }: CommandLine,
  { app, source, start, image, key }: Source & { readonly key: KeyFile },
): Promise<ReceiveResponse> {
  const folder = join(userFolder(), 'sending');
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  removeLeftovers(folder);
  const outPath = join(folder, tempName());
  try {
    return await withPool(async (pool) => {
      const pack = async (to: Output, programs?: string): Promise<ReceiveResponse> => {
        const process = text(options['process']);
        let ownPath: string | null = null;
        const onOwnPath = (PATH = ''): void => void (ownPath = PATH || null);
        const what = { app, path: source, process, key, outPath, programs, onOwnPath, start };
        using onProgress = eventPrinter(to);
        await packSource({ pool, onProgress }, { ...what, ...forServer(files.hello, image) });
        return await files.publish(outPath, { name: app, signer: key.name, ownPath });
      };
      // The package records the PATH to its programs, which only the server knows. Try the previous
      // PATH first, since it rarely changes.
      let response = await pack(out, files.hello.programs);
      if (response.programs !== undefined)
        response = await pack(
          new Output({ json: out.json, progress: 'quiet' }),
          response.programs ?? undefined,
        );
      const { size } = statSync(outPath);
      const { sentBytes } = files;
      if (sentBytes < size)
        out.note(`Sent ${byteCount(sentBytes)} of ${app}; the full package is ${byteCount(size)}.`);
      return response;
    });
  } finally {
    rmSync(outPath, { force: true });
  }
}

/**
 * Names this user and computer in a form that is valid for keys and apps, such as `alice-macbook`.
 */
function ownName(): string {
  const name = `${userName()}-${hostname().split('.')[0] ?? ''}`
    .toLowerCase()
    .replace(/[^a-z0-9]+/g, '-')
    .slice(0, 50)
    .replace(/^-+|(?<!-)-+$/g, '');
  return name || 'somebody';
}

/**
 * In CI, sign with the SSH login key. Each CI run starts on a fresh host, so generating a key would
 * add a permanently trusted key per deployment.
 */
function ciKey(): KeyFile | undefined {
  const path = join(homedir(), '.ssh/id_ed25519');
  if ((process.env['CI'] ?? '') === '' || !existsSync(path)) return undefined;
  try {
    return { ...readKey(path), name: 'ci' };
  } catch (error) {
    // The key has a passphrase.
    if (codeOf(error) === 'MESH_ERR_KEY_MALFORMED') return undefined;
    throw error;
  }
}

/**
 * Returns the signing key. `MESH_KEY` is either the path of a file from `mesh keygen` or
 * `ssh-keygen`, or the key itself (as in a CI secret). Without it, a per-user key is generated on
 * first use.
 */
export async function signingKey(): Promise<KeyFile> {
  const given = process.env['MESH_KEY'] ?? '';
  if (given.includes('PRIVATE KEY')) return keyInText(given, ownName());
  if (given !== '') return readKey(given);
  const loginKey = ciKey();
  if (loginKey !== undefined) return loginKey;
  return ensureKey(ownName(), userFolder());
}
