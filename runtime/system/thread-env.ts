import modules from 'node:module';

/**
 * Returns the environment for a worker thread. Threads do not inherit a compile cache that the main
 * thread enabled in code. Without a cache, each thread loads the type-stripping compiler, which
 * costs 30 MiB and 100 ms.
 */
export function threadEnv(): NodeJS.ProcessEnv {
  // Deno has no compile cache.
  const folder = modules.getCompileCacheDir?.();
  return folder === undefined ? process.env : { ...process.env, NODE_COMPILE_CACHE: folder };
}
