/** Packs and signs what lies here, and publishes it on another machine. */
import { existsSync, mkdirSync, rmSync, statSync } from 'node:fs';
import { homedir, hostname, userInfo } from 'node:os';
import { basename, join } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { readStart } from '../../workload/spore/file-identity.ts';
import { KIND_BYTES, whatIs } from '../../workload/spore/file-kind.ts';
import { generateKey, keyInText, readKey } from '../../workload/spore/keys.fs.ts';
import { removeLeftovers, tempName } from '../../workload/spore/repo-temp.fs.ts';
import type { KeyFile } from '../../workload/spore/signing.ts';
import { text } from '../option-values.ts';
import { originOf } from '../../deploy/origin.ts';
import { eventPrinter } from '../output/deploy-events.ts';
import { byteCount } from '../output/format.ts';
import { Output } from '../output/output.ts';
import { packSource, type SourceOptions } from '../../deploy/publish.ts';
import { withPool } from '../worker-pool.ts';
import type { CommandLine } from './command-line.ts';
import { RemoteFiles } from './files.ts';
import type { Answer } from './messages.ts';
import { noteBoth } from './named-files.ts';
import { userFolder } from './ssh.ts';

type Source = Pick<SourceOptions, 'app' | 'start'> & { readonly source: string };

interface Published {
  readonly digest: string;
  /** Of the package there. */
  readonly path: string;
  /** When, by the clock there. */
  readonly atMs: number;
  /** Packed here and now. False: a spore that somebody has made before, perhaps an old one. */
  readonly isNew: boolean;
  /** As `mesh run --origin` takes it. */
  readonly origin: string;
}

/** A folder or a program is packed first. A spore has to be signed by a key that is trusted there. */
export async function publishThere(
  host: string,
  line: CommandLine,
  { app, source, start }: Source,
): Promise<Published> {
  const isNew =
    statSync(source).isDirectory() || whatIs(source, readStart(source, KIND_BYTES)) !== 'a spore';
  const key = isNew ? await signingKey() : undefined;
  await using files = await RemoteFiles.connect(line.out, host, app);
  await noteBoth(line, files, host, source);
  const {
    digest = '',
    path = '',
    atMs = 0,
  } = key
    ? await packThere(files, line, { app, source, start, key })
    : await files.publish(source, { name: basename(source), signer: null, ownPath: null });
  return { digest, path, atMs, isNew, origin: JSON.stringify(await originOf(source)) };
}

async function packThere(
  files: RemoteFiles,
  { out, options }: CommandLine,
  { app, source, start, key }: Source & { readonly key: KeyFile },
): Promise<Answer> {
  const folder = join(userFolder(), 'sending');
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  removeLeftovers(folder);
  const outPath = join(folder, tempName());
  const { limits } = files.hello;
  const mesh = limits === null ? {} : { mesh: { limits } };
  try {
    return await withPool(async (pool) => {
      const pack = async (to: Output, programs?: string): Promise<Answer> => {
        const process = text(options['process']);
        let ownPath: string | null = null;
        const onOwnPath = (PATH = ''): void => void (ownPath = PATH || null);
        const what = { app, path: source, process, key, outPath, programs, onOwnPath, ...mesh };
        using onProgress = eventPrinter(to);
        await packSource({ pool, onProgress }, { ...what, start });
        return await files.publish(outPath, { name: app, signer: key.name, ownPath });
      };
      // Its package says where its programs are. Only the other machine knows that, and most often it is as the last time.
      let answer = await pack(out, files.hello.programs);
      if (answer.programs !== undefined)
        answer = await pack(
          new Output({ json: out.json, progress: 'quiet' }),
          answer.programs ?? undefined,
        );
      const { size } = statSync(outPath);
      const { sentBytes } = files;
      if (sentBytes < size)
        out.note(`Sent ${byteCount(sentBytes)} of ${app}, which has ${byteCount(size)}.`);
      return answer;
    });
  } finally {
    rmSync(outPath, { force: true });
  }
}

/** Whose machine it is, as keys and apps are named: `alice-macbook`. */
function ownName(): string {
  const name = `${userInfo().username}-${hostname().split('.')[0] ?? ''}`
    .toLowerCase()
    .replace(/[^a-z0-9]+/g, '-')
    .slice(0, 50)
    .replace(/^-+|-+$/g, '');
  return name || 'somebody';
}

/** A pipeline is a new machine each time, and a new key for each of its deployments would be trusted for good. It has a key to log in with. */
function keyOfPipeline(): KeyFile | undefined {
  const path = join(homedir(), '.ssh/id_ed25519');
  if ((process.env['CI'] ?? '') === '' || !existsSync(path)) return undefined;
  try {
    return { ...readKey(path), name: 'ci' };
  } catch (error) {
    // It has a passphrase.
    if (codeOf(error) === 'MESH_ERR_KEY_MALFORMED') return undefined;
    throw error;
  }
}

/**
 * `MESH_KEY` names a file made by `mesh keygen` or `ssh-keygen`, or has its text, as a secret of CI does. Otherwise it is a key of this user on this machine, made
 * when it is first needed.
 */
async function signingKey(): Promise<KeyFile> {
  const given = process.env['MESH_KEY'] ?? '';
  if (given.includes('PRIVATE KEY')) return keyInText(given, ownName());
  if (given !== '') return readKey(given);
  const ofPipeline = keyOfPipeline();
  if (ofPipeline !== undefined) return ofPipeline;
  const name = ownName();
  const folder = userFolder();
  const path = join(folder, `${name}.key`);
  if (!existsSync(path))
    await generateKey(name, folder).catch((error: unknown) => {
      // Another command has made it at the same time.
      if (codeOf(error) !== 'MESH_ERR_KEY_EXISTS') throw error;
    });
  return readKey(path);
}
