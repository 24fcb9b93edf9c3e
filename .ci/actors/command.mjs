#!/usr/bin/env node
// `npx mycelium-actors` in a clone. It runs the sources, with the same hints as the built package.
import { registerHooks } from 'node:module';
import { withOwnCommand } from './own-command.ts';

const SOURCES = ['supervisor', 'runtime/library'].map(
  (folder) => new URL(`../../${folder}/`, import.meta.url).href,
);

registerHooks({
  load(url, context, next) {
    const loaded = next(url, context);
    const isOurs = SOURCES.some((folder) => url.startsWith(folder));
    return isOurs
      ? { ...loaded, source: withOwnCommand(Buffer.from(loaded.source).toString()) }
      : loaded;
  },
});
await import('../../runtime/library/commands/main.ts');
