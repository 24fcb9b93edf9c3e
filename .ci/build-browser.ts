// Bundles the browser entry of `mycelium-actors` into one readable module that imports only XState.
import { join } from 'node:path';
import { build, type Plugin } from 'rolldown';
import * as leftOut from '../runtime/library/browser/left-out.ts';

const { unavailable: _, ...replacements } = leftOut;

/** The long text of an error code, which only `mesh explain` prints. */
const EXPLANATION = /^\t*explain: (?:(['"]).*\1(?: \+\n\t*)?)+,\n/gm;

/** Modules that are replaced as a whole, by the ends of their names. */
const MODULES: Readonly<Record<string, string>> = {
  'node:perf_hooks': 'export const { performance } = globalThis;',
  // The original reads XState's namespace and package.json, so bundlers would keep all of both.
  '/five.js': `export { assign, fromCallback, fromPromise, fromTransition, and, emit, raise, sendTo, spawnChild, stopChild } from 'xstate';
    export const XSTATE_VERSION = '5';
    export const assertXstateHas = () => {};`,
};

function forBrowsers(from: string): Plugin {
  const waiting = new Set(Object.keys(replacements));
  const source = JSON.stringify(join(from, 'runtime/library/browser/left-out.js'));
  const exported = new RegExp(`^export (\\w+ (${[...waiting].join('|')}))\\b`, 'gm');
  return {
    name: 'for-browsers',
    resolveId(name, importer) {
      const replaced = Object.keys(MODULES).find((end) => name.endsWith(end));
      if (replaced !== undefined) return `\0${replaced}`;
      if (name.startsWith('node:')) this.error(`${importer} imports ${name}, which browsers lack.`);
      return null;
    },
    load: (id) => MODULES[id.slice(1)] ?? null,
    transform: (text, id) =>
      text.replaceAll(EXPLANATION, '').replaceAll(exported, (_all, own: string, name: string) => {
        if (!waiting.delete(name)) throw new Error(`${id} exports a second ${name}.`);
        return `export { ${name} } from ${source};\n${own}`;
      }),
    generateBundle() {
      if (waiting.size > 0) this.error(`No module exports ${[...waiting].join(', ')}.`);
    },
  };
}

export async function buildBrowser(from: string, file: string): Promise<void> {
  await build({
    cwd: from,
    input: 'runtime/library/browser/index.js',
    external: ['xstate'],
    plugins: [forBrowsers(from)],
    treeshake: { moduleSideEffects: false },
    transform: { target: 'es2022' },
    output: { file, comments: false },
  });
}
