import { registerHooks } from 'node:module';

/** Dependencies that consist of dozens of ES modules, which import each other by relative paths. */
const LARGE_PACKAGE =
  /\/node_modules\/(zod|execa|@bufbuild\/protobuf|@connectrpc\/[\w-]+)\/(?!.*node_modules)/;

/**
 * Skips Node's lookup of the file, its symlinks and its package.json on each import, which takes a
 * sixth of a short command's run time. Our own modules and those of the large packages are always
 * at the imported path.
 */
export function resolveKnownModulesDirectly(): void {
  // Yarn Plug'n'Play uses its own hooks to read from archives.
  if (process.versions['pnp'] !== undefined) return;
  const own = ['machines', 'supervisor', 'actors', 'runtime'].map(
    (folder) => new URL(`../../${folder}/`, import.meta.url).href,
  );
  const extension = import.meta.url.slice(-'.ts'.length);
  const ownFormat = extension === '.ts' ? 'module-typescript' : 'module';
  const formatOf = (specifier: string, parent: string): string | undefined => {
    if (specifier.endsWith(extension) && own.some((folder) => parent.startsWith(folder)))
      return ownFormat;
    return specifier.endsWith('.js') && LARGE_PACKAGE.test(parent) ? 'module' : undefined;
  };
  registerHooks({
    resolve(specifier, context, next) {
      const { parentURL = '', conditions } = context;
      const isRelativeImport = specifier.startsWith('.') && conditions.includes('import');
      const format = isRelativeImport ? formatOf(specifier, parentURL) : undefined;
      return format === undefined
        ? next(specifier, context)
        : { url: new URL(specifier, parentURL).href, format, shortCircuit: true };
    },
  });
}
