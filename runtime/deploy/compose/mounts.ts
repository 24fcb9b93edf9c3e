/** Sorts the mounts of a compose service into volumes, packed files, secret files, and those that are left out. */
import { readdirSync, statSync } from 'node:fs';
import { basename, extname, posix, resolve } from 'node:path';
import { z } from 'zod';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { isTrue, type Keys } from './keys.ts';
import type { Compose } from './load.ts';
import type { Report } from './unconverted.ts';

export interface Mounts {
  /** `source` is undefined for a volume that only this service has. */
  readonly volumes: readonly { source: string | undefined; target: string; isWritten: boolean }[];
  /** Paths in the project, by their path in the container. */
  readonly files: Readonly<Record<string, string>>;
  /** The files that must not be packed. `source` is undefined for a secret that is not a file. */
  readonly secrets: readonly { name: string; source: string | undefined; target: string }[];
}

const HOST_PATHS =
  /^\/(?:$|(?:var\/run|var\/log|var\/lib\/docker|run|etc|dev|proc|sys|lib|usr|tmp)(?:\/|$))|\.sock$/;
/** Names of folders that an app writes to, even if they already have files. */
const DATA_PATHS =
  /data|(?:\b|_)db\b|var\/lib|upload|storage|media|logs?\b|cache|backup|^\/config$/i;
const NON_DATA_PATHS = /initdb|^\/etc\//;
/** Files that an app only reads, although their mount is usually writable. */
const CONFIGURATION = /\.(?:conf|cnf|cfg|config|ini|ya?ml|toml|properties|template|sh|sql)$|file$/;
const TIME_ZONE = /^\/etc\/(?:localtime|timezone)$/;

const text = z.string();

function hasFiles(path: string): boolean {
  try {
    return readdirSync(path).length > 0;
  } catch (error) {
    // A database's folder is often readable only by the container's user.
    return codeOf(error) === 'EACCES';
  }
}

/** The absolute paths of the env files and secret files of a project. */
export const privateFiles = ({ folder, files, envFiles }: Compose): ReadonlySet<string> =>
  new Set([
    ...envFiles,
    ...[...files].flatMap(([key, path]) =>
      key.startsWith('secrets.') ? resolve(folder, path) : [],
    ),
  ]);

/** `build` is the service's build folder, if it has one. */
export function mountsOf(
  keys: Keys,
  compose: Compose,
  build: string | undefined,
  { notes, unconverted }: Report,
): Mounts {
  const { folder, files: defined } = compose;
  const volumes: Mounts['volumes'][number][] = [];
  const secrets: Mounts['secrets'][number][] = [];
  const files = new Map<string, string>();
  const unpackable = privateFiles(compose);
  for (const index of keys.namesIn('volumes')) {
    const take = (key: string) => keys.take(['volumes', index, key], text);
    const [type = 'volume', source, target = ''] = ['type', 'source', 'target'].map(take);
    const isWritten = !isTrue(take('read_only'));
    const isInProject = source?.startsWith('.') === true;
    const isPath = /^[./~]/.test(source ?? '');
    if (!/^(?:volume|bind)$/.test(type))
      (type === 'tmpfs' ? notes : unconverted).push(`The ${type} mount ${target} is left out.`);
    else if (isInProject && unpackable.has(resolve(folder, source)))
      secrets.push({ name: basename(target), source, target });
    else if (HOST_PATHS.test(source ?? '') || (isPath && !isInProject && !isWritten))
      (TIME_ZONE.test(source ?? '') ? notes : unconverted).push(
        `The mount of ${source} is left out: apps cannot see the server's files.`,
      );
    else if (build !== undefined && !isPath && /\/(?:node_modules|\.next|\.?venv)\/?$/.test(target))
      notes.push(`The volume ${target} is left out: packages are deployed with the source.`);
    else if (isInProject && (!isWritten || isContent(resolve(folder, source), source, target))) {
      files.set(target, source);
      const isOnlyRead = NON_DATA_PATHS.test(target) || CONFIGURATION.test(target);
      if (isWritten && build === undefined)
        (isOnlyRead ? notes : unconverted).push(`${target} is now read-only.`);
    } else {
      volumes.push({
        source: source || undefined,
        target: posix.join('/', target, '.'),
        isWritten,
      });
      if (isPath)
        (isInProject && !hasFiles(resolve(folder, source)) ? notes : unconverted).push(
          `${target} becomes a volume. The files in ${source} are not copied.`,
        );
    }
  }
  for (const kind of ['configs', 'secrets'])
    for (const index of keys.namesIn(kind)) {
      const take = (key: string) => keys.take([kind, index, key], text);
      const [name = '', target = ''] = ['source', 'target'].map(take);
      const source = defined.get(`${kind}.${name}`);
      if (kind === 'secrets') secrets.push({ name, source, target });
      else if (source !== undefined) files.set(target, source);
      else unconverted.push(`configs.${name} is left out, because it is not a file.`);
    }
  return { volumes, files: Object.fromEntries(files), secrets };

  /** Whether a writable mount holds code or configuration instead of data. */
  function isContent(path: string, source: string, target: string): boolean {
    if (build !== undefined && `${resolve(folder, build)}/`.startsWith(`${path}/`)) return true;
    const stat = statSync(path, { throwIfNoEntry: false });
    if (stat ? stat.isFile() : extname(source) !== '' && extname(target) !== '') return true;
    if (!NON_DATA_PATHS.test(target) && (DATA_PATHS.test(target) || DATA_PATHS.test(source)))
      return false;
    return stat ? hasFiles(path) : build !== undefined;
  }
}
