/** Sorts the mounts of a compose service into volumes, packed files, and those that are left out. */
import { readdirSync, statSync } from 'node:fs';
import { extname, posix, resolve } from 'node:path';
import { z } from 'zod';
import { isTrue, type Keys } from './keys.ts';
import type { Compose } from './load.ts';

export interface Mounts {
  /** `source` is undefined for a volume that only this service has. */
  readonly volumes: readonly { source: string | undefined; target: string; isWritten: boolean }[];
  /** Paths in the project, by their path in the container. */
  readonly files: Readonly<Record<string, string>>;
}

const HOST_PATHS =
  /^\/(?:$|(?:var\/run|var\/log|var\/lib\/docker|run|etc|dev|proc|sys|lib|usr|tmp)(?:\/|$))|\.sock$/;
/** Names of folders that an app writes to, even if they already have files. */
const DATA_PATHS =
  /data|(?:\b|_)db\b|var\/lib|upload|storage|media|logs?\b|cache|backup|^\/config$/i;
const NON_DATA_PATHS = /initdb|^\/etc\//;

const text = z.string();

/** `build` is the service's build folder, if it has one. */
export function mountsOf(
  keys: Keys,
  { folder, files: defined }: Compose,
  build: string | undefined,
  notes: string[],
): Mounts {
  const volumes: Mounts['volumes'][number][] = [];
  const files = new Map<string, string>();
  for (const index of keys.namesIn('volumes')) {
    const take = (key: string) => keys.take(['volumes', index, key], text);
    const [type = 'volume', source, target = ''] = ['type', 'source', 'target'].map(take);
    const isWritten = !isTrue(take('read_only'));
    const isInProject = source?.startsWith('.') === true;
    const isPath = /^[./~]/.test(source ?? '');
    if (!/^(?:volume|bind)$/.test(type)) notes.push(`The ${type} mount ${target} is left out.`);
    else if (HOST_PATHS.test(source ?? '') || (isPath && !isInProject && !isWritten))
      notes.push(`The mount of ${source} is left out: apps cannot see the server's files.`);
    else if (build !== undefined && !source && /\/(?:node_modules|\.next|\.?venv)\/?$/.test(target))
      notes.push(`The volume ${target} is left out: packages are deployed with the source.`);
    else if (isInProject && (!isWritten || isContent(resolve(folder, source), source, target))) {
      files.set(target, source);
      if (isWritten && build === undefined) notes.push(`${target} is now read-only.`);
    } else {
      volumes.push({
        source: source || undefined,
        target: posix.join('/', target, '.'),
        isWritten,
      });
      if (isPath) notes.push(`${target} becomes a volume. The files in ${source} are not copied.`);
    }
  }
  for (const kind of ['configs', 'secrets'])
    for (const index of keys.namesIn(kind)) {
      const isShort = typeof keys.peek([kind, index], z.unknown()) === 'string';
      const name = keys.take(isShort ? [kind, index] : [kind, index, 'source'], text) ?? '';
      const target = isShort ? name : (keys.take([kind, index, 'target'], text) ?? name);
      const file = defined.get(`${kind}.${name}`);
      if (file === undefined) notes.push(`${kind}.${name} is left out, because it is not a file.`);
      else files.set(posix.resolve(kind === 'secrets' ? '/run/secrets' : '/', target), file);
      if (file !== undefined && kind === 'secrets')
        notes.push(`The secret file ${file} is stored in the app's package, without encryption.`);
    }
  return { volumes, files: Object.fromEntries(files) };

  /** Whether a writable mount holds code or configuration instead of data. */
  function isContent(path: string, source: string, target: string): boolean {
    if (build !== undefined && `${resolve(folder, build)}/`.startsWith(`${path}/`)) return true;
    const stat = statSync(path, { throwIfNoEntry: false });
    if (stat ? stat.isFile() : extname(source) !== '' && extname(target) !== '') return true;
    if (!NON_DATA_PATHS.test(target) && (DATA_PATHS.test(target) || DATA_PATHS.test(source)))
      return false;
    return stat ? stat.isDirectory() && readdirSync(path).length > 0 : build !== undefined;
  }
}
