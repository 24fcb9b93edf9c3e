/** Refuses dependencies whose native code was installed for another operating system or CPU. */
import { existsSync, realpathSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import { isIn } from '../process/program.ts';
import { readStart } from '../spore/file-identity.ts';
import { packageIn } from '../workspace.ts';
import { inFolder, textIn } from './found.ts';
import { nodeToolOf } from './packages.ts';

export interface NativeCheck {
  readonly app: string;
  /** The packed folder, and the app's own folder in it. They differ in a workspace. */
  readonly root: string;
  readonly own: string;
  /** The packed files, relative to `root`. */
  readonly paths: readonly string[];
  /** The server's `process.arch`. If it is unknown, any Linux is accepted. */
  readonly arch: string | undefined;
}

interface Foreign {
  readonly names: readonly string[];
  /** The command that installs the right packages, if there is one. */
  readonly install?: string;
}

const CPUS: Readonly<Record<string, { readonly name: string; readonly elfMachine: number }>> = {
  x64: { name: 'x86_64', elfMachine: 62 },
  arm64: { name: 'aarch64', elfMachine: 183 },
};
const NAMES_MAX = 5;
const ELF_HEAD_BYTES = 20;

/** Matches a package that holds another package's binary for one platform. */
const VARIANT = /(?:^|[-/])(?:darwin|win32|windows|freebsd|linux(?:musl)?)(?:-|$)/;
const PACKAGE_FILE = /(?:^|\/)node_modules\/((?:@[^/]+\/)?[^/]+)\/package\.json$/;
/** Matches an addon that node-gyp or node-pre-gyp put in place, and captures its package folder. */
const ADDON =
  /^(.*node_modules\/(?:@[^/]+\/)?[^/]+)\/(?:build\/Release|lib\/binding\/[^/]+)\/[^/]+\.node$/;

/** Whether a platform name, such as `linux-x64-gnu` or `manylinux2014_aarch64`, suits the server. */
function suits(name: string, arch: string | undefined): boolean {
  const cpu = CPUS[arch ?? ''];
  return (
    name.includes('linux') && (!cpu || [arch ?? '', cpu.name].some((one) => name.includes(one)))
  );
}

function isLoadable(file: string, arch: string | undefined): boolean {
  const head = readStart(file, ELF_HEAD_BYTES);
  if (head.length < ELF_HEAD_BYTES || head.toString('latin1', 0, 4) !== '\x7fELF') return false;
  return [undefined, head.readUInt16LE(18)].includes(CPUS[arch ?? '']?.elfMachine);
}

/** Finds a dependency's folder as Node does, without leaving `root`. */
function installed(name: string, from: string, root: string): string | undefined {
  for (let at = from; isIn(root, at); at = dirname(at)) {
    const folder = join(at, 'node_modules', name);
    if (existsSync(folder)) return realpathSync(folder);
    if (at === root) break;
  }
  return undefined;
}

/** Returns the folders of the app and its production dependencies. Build tools do not matter. */
function dependenciesOf(own: string, root: string, withOptional: boolean): ReadonlySet<string> {
  const folders = new Set([own]);
  for (const folder of folders) {
    const { dependencies, optionalDependencies } = packageIn(folder);
    for (const name of Object.keys({ ...dependencies, ...(withOptional && optionalDependencies) }))
      folders.add(installed(name, folder, root) ?? own);
  }
  return folders;
}

function foreignVariants({ root, own, paths, arch }: NativeCheck): Foreign {
  const others = new Set(
    paths
      .map((path) => PACKAGE_FILE.exec(path)?.[1] ?? '')
      .filter((name) => VARIANT.test(name) && !suits(name, arch)),
  );
  if (others.size === 0) return { names: [] };
  const names = [...dependenciesOf(own, root, true)].flatMap((folder) => {
    const optional = Object.keys(packageIn(folder).optionalDependencies ?? {});
    const wanted = optional.filter((name) => VARIANT.test(name) && suits(name, arch));
    const isMissing = wanted.length > 0 && !wanted.some((name) => installed(name, folder, root));
    return isMissing ? optional.filter((name) => others.has(name)) : [];
  });
  const [tool, cpu] = [nodeToolOf(own), arch ?? 'x64'];
  const install = {
    npm: `npm install --os=linux --cpu=${cpu} --libc=glibc`,
    pnpm: `pnpm install --os=linux --cpu=${cpu} --libc=glibc`,
    bun: `bun install --os=linux --cpu=${cpu}`,
    yarn: `yarn config set supportedArchitectures --json '{"os":["current","linux"],"cpu":["current","${cpu}"],"libc":["glibc"]}' && yarn install`,
  }[tool];
  return { names, install };
}

/** An optional addon has a fallback, so only required ones count. */
function foreignAddons({ root, own, paths, arch }: NativeCheck): Foreign {
  const addons = Map.groupBy(
    paths.filter((path) => path.endsWith('.node') && ADDON.test(path)),
    (path) => join(root, ADDON.exec(path)?.[1] ?? ''),
  );
  const foreign = [...addons].filter(
    ([, files]) => !files.some((one) => isLoadable(join(root, one), arch)),
  );
  const required = foreign.length === 0 ? undefined : dependenciesOf(own, root, false);
  return {
    names: foreign
      .filter(([folder]) => required?.has(folder))
      .map(([folder]) => relative(root, folder)),
  };
}

function foreignWheels({ root, paths, arch }: NativeCheck): Foreign {
  let packages = '';
  const names = paths.flatMap((path) => {
    const [, folder, name] =
      /^(\.?venv\/lib\/[^/]+\/site-packages)\/([^/]+)\.dist-info\/WHEEL$/.exec(path) ?? [];
    if (folder === undefined || name === undefined) return [];
    packages = folder;
    const tags = [...textIn(root, path).matchAll(/^Tag: \S+-(\S+)/gm)].map(([, tag = '']) => tag);
    return tags.every((tag) => tag !== 'any' && !suits(tag, arch)) && tags[0]
      ? [`${name} (${tags[0]})`]
      : [];
  });
  const cpu = CPUS[arch ?? '']?.name ?? 'x86_64';
  const platforms = ['2014', '_2_28'].map((one) => `--platform manylinux${one}_${cpu}`).join(' ');
  return {
    names,
    install: `python3 -m pip install --upgrade --only-binary=:all: ${platforms} --target ${packages} -r requirements.txt`,
  };
}

function foreignGems({ paths, arch }: NativeCheck): Foreign {
  const platforms = paths.flatMap(
    (path) => /^vendor\/bundle\/ruby\/[^/]+\/extensions\/([^/]+)\//.exec(path)?.[1] ?? [],
  );
  return {
    names: platforms.some((one) => suits(one, arch))
      ? []
      : platforms.map((one) => `gems for ${one}`),
  };
}

/** Throws MESH_ERR_SPORE_FOREIGN_PLATFORM, with the command that installs the right packages. */
export function checkNativePackages(given: NativeCheck): void {
  const check = { ...given, root: realpathSync(given.root), own: realpathSync(given.own) };
  for (const find of [foreignAddons, foreignVariants, foreignWheels, foreignGems]) {
    const { names: all, install } = find(check);
    const names = [...new Set(all)];
    if (names.length === 0) continue;
    const listed = names.slice(0, NAMES_MAX).join(', ') + (names.length > NAMES_MAX ? ', …' : '');
    const onServer = `on the server with \`git push\`: mesh git create ${check.app}`;
    throw sporeError(
      'MESH_ERR_SPORE_FOREIGN_PLATFORM',
      `${given.own} has native packages that cannot run on ${['Linux', check.arch].join(' ').trim()}: ${plainText(listed)}.`,
      {
        hint:
          install === undefined
            ? `These packages are compiled when they are installed, so build ${onServer}`
            : `Build the app, then install the packages for the server: ${plainText(inFolder(given.root, install))}\nOr build ${onServer}`,
        details: { packages: names },
      },
    );
  }
}
