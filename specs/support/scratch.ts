import { mkdtempSync, rmSync, mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, dirname } from 'node:path';

/** A folder of one spec; gone with it. */
export type Scratch = ReturnType<typeof scratch>;

/** Makes a private temporary folder, removed with all in it at the end of a `using` block. */
export function scratch(parent = tmpdir()) {
  // The name is short, because the path of a Unix socket is limited to 107 bytes.
  const path = mkdtempSync(join(parent, 's-'));
  return {
    path,
    file: (name) => join(path, name),
    [Symbol.dispose]: () => {
      rmSync(path, { recursive: true, force: true });
    },
  };
}

/** Writes these files below `folder`, with the folders that they need. */
export function put(folder: string, files: Readonly<Record<string, string | Buffer>>): void {
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), content);
  }
}
