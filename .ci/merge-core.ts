// Merges the modules that every tree loads into a few files, because Node spends more time on finding and linking
// 150 modules than on running them. A comment above each module names its source file. Other modules keep their paths.
import { realpathSync } from 'node:fs';
import { isAbsolute, join, relative } from 'node:path';
import { build, type ChunkingContext } from 'rolldown';

/** The inspector recognizes the supervisor's stack frames by this folder. */
const CORE = 'supervisor/core';

/** Matches code that finds files from its own location, but not a mention of that in a comment or a hint. */
const USES_LOCATION = /^(?!\s*(?:\*|\/\/)).*(?<!new URL\(path, )import\.meta\.url/m;

/** The module and all that it imports statically. */
function closureOf(id: string, graph: ChunkingContext): Set<string> {
  const reached = new Set([id]);
  for (const next of reached)
    for (const imported of graph.getModuleInfo(next)?.importedIds ?? []) reached.add(imported);
  return reached;
}

/** Returns the code of each file that `entries` need, by its path below `dist`. The first entry's modules are merged. */
export async function mergeCore(dist: string, entries: readonly string[]) {
  const folder = realpathSync(dist);
  const nameOf = (id: string): string => relative(folder, id).replace(/\.js$/, '');
  const entryIds = entries.map((path) => join(folder, path));

  let closures: readonly Set<string>[] | undefined;
  const chunkOf = (id: string, graph: ChunkingContext): string | null => {
    if (entryIds.includes(id) || !isAbsolute(id)) return null;
    closures ??= entryIds.map((entry) => closureOf(entry, graph));

    // The importers of a module that keeps its path stay apart too, so that no import cycle arises.
    const usesLocation = (module: string) =>
      USES_LOCATION.test(graph.getModuleInfo(module)?.code ?? '');
    if (!closures[0]?.has(id) || closureOf(id, graph).values().some(usesLocation))
      return nameOf(id);

    // Modules share a file only if the same entries load them. The browser client thus gets no server code.
    const users = closures.map((closure) => Number(closure.has(id)));
    return `${CORE}-${users.join('')}`;
  };

  const { output } = await build({
    cwd: folder,
    input: Object.fromEntries(entryIds.map((id) => [nameOf(id), id])),
    external: (id) => !id.startsWith('.') && !isAbsolute(id),
    platform: 'neutral',
    preserveEntrySignatures: 'allow-extension',
    checks: { pluginTimings: false, ineffectiveDynamicImport: false },
    write: false,
    output: {
      chunkFileNames: '[name].js',
      comments: { jsdoc: false },
      keepNames: true,
      minifyInternalExports: false,
      codeSplitting: { groups: [{ name: chunkOf, includeDependenciesRecursively: false }] },
    },
  });
  const chunks = output.filter((file) => file.type === 'chunk');
  return new Map(chunks.map(({ fileName, code }) => [fileName, code]));
}
