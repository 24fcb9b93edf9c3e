/**
 * Returns the URL of the module `STEM.worker` next to the module at `base`, as TypeScript when
 * running from source and as JavaScript in a build. A CommonJS bundle has neither `import.meta.url`
 * nor these files. In that case the worker fails when it is first needed, instead of the program
 * failing to load.
 */
export function workerModule(stem: string, base: string | undefined): URL {
  if (base === undefined) return new URL(`bundled:${stem}.worker.js`);
  return new URL(`./${stem}.worker${base.endsWith('.ts') ? '.ts' : '.js'}`, base);
}
