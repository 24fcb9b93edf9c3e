/**
 * Preloaded into a mesh with --import. Reports each use of node:fs by the main thread on a path inside
 * an unpacked package or image, which only an inspection may read. The reports are appended to the
 * file that MESH_SPEC_GUARD names.
 */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { isMainThread } from 'node:worker_threads';

const { MESH_SPEC_GUARD: report = '' } = process.env;
const INSIDE =
  /\/@images\/[^/]+\/rootfs\/.|\/@\w+\/[^/]+\/app\/.|\/[\w-]+-[\da-f]{8}\/(?:app|files|lower)\/./;
/** Removing a tree is asynchronous, and follows no symlink. */
const REMOVES = /\/(?:unpacked\.fs|remove-app-files)\.ts:/;
const { appendFileSync } = fs;

function guard(functions: object): void {
  for (const [name, { value: original }] of Object.entries(
    Object.getOwnPropertyDescriptors(functions),
  )) {
    if (typeof original !== 'function' || /^(?:[A-Z]|symlink|rm|unlink|chmod)/.test(name)) continue;
    functions[name] = new Proxy(original, {
      apply(target, self, args) {
        const isInside = typeof args[0] === 'string' && INSIDE.test(args[0]);
        const { stack = '' } = isInside ? new Error(`${name} ${args[0]}`) : {};
        if (isInside && (functions === fs || !REMOVES.test(stack)))
          appendFileSync(report, `${stack}\n`);
        return Reflect.apply(target, self, args);
      },
    });
  }
}

if (isMainThread) {
  appendFileSync(report, '');
  guard(fs);
  guard(fs.promises);
  syncBuiltinESMExports();
}
