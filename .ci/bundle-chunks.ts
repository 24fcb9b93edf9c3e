// Decides which modules share a file in the bundle.
import { join } from 'node:path';
import type { CodeSplittingGroup } from 'rolldown';

/**
 * Each of these modules, like each entry point, loads only the code that it needs. A command that is
 * not listed may also load the neighbours of a module that it shares with one of them.
 */
const FREQUENT = [
  'runtime/cli/program',
  'runtime/cli/commands/up/up',
  'runtime/cli/commands/app/ps',
  'runtime/cli/commands/app/status',
  'runtime/cli/commands/app/logs',
  'runtime/cli/commands/app/run',
];

/**
 * Puts the modules that the same frequent modules import into one chunk. Rolldown on its own considers
 * every `import()`, which gives hundreds of tiny chunks. Such chunks cannot import each other in a
 * cycle, because whatever reaches a module also reaches its imports.
 */
export function chunkGroup(
  lib: string,
  entries: readonly string[],
  extension = '.js',
): CodeSplittingGroup {
  const frequent = FREQUENT.map((path) => path + extension);
  const roots = [...frequent, ...entries].map((path) => join(lib, path));
  let closures: readonly Set<string>[] | undefined;
  const names = new Map<string, string>();
  return {
    includeDependenciesRecursively: false,
    name(id, graph) {
      closures ??= roots.map((path) => {
        const reached = new Set([path]);
        for (const one of reached) {
          const module = graph.getModuleInfo(one);
          if (module === null && one.startsWith(lib))
            throw new Error(`${path} does not exist. Update FREQUENT in .ci/bundle-chunks.ts.`);
          for (const next of module?.importedIds ?? []) reached.add(next);
        }
        return reached;
      });
      const users = closures.map((reached) => Number(reached.has(id))).join('');
      // Loading an entry starts a worker or a program, so it must not have neighbours.
      if (!users.includes('1') || roots.includes(id, FREQUENT.length)) return null;
      if (!names.has(users)) names.set(users, `shared-${names.size}`);
      return names.get(users);
    },
  };
}
