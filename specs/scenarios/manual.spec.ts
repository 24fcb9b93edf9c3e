/** The README and the pages that go on from it, as a newcomer types them, against a real mesh. */
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { processesIn } from '../support/docs/processes-in.ts';
import { runDocument } from '../support/docs/run-document.ts';
import { minimalEnv } from '../support/run-folder.ts';
import { scratch } from '../support/scratch.ts';
import { freePort } from '../support/mesh/free-port.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
/** In reading order: each goes on with the files and the mesh of those before. */
const PAGES = [
  'README.md',
  'docs/first-app.md',
  'docs/environment.md',
  'docs/volumes.md',
  'docs/languages.md',
  'docs/concepts.md',
  'docs/deploy.md',
  'docs/monitoring.md',
  'docs/inspector.md',
  'docs/coordinator.md',
  'docs/coordinator-operations.md',
  'docs/gossip.md',
];
const COMMAND = `${root}runtime/cli/main.ts`;

const MESH = `#!/bin/sh\nexec '${process.execPath}' '${COMMAND}' "$@"\n`;

describe('the documents', () => {
  it('work as written when run from top to bottom, and leave no process', async () => {
    using folder = scratch();
    const bin = folder.file('bin');
    const cwd = folder.file('clone');
    for (const path of [bin, cwd]) mkdirSync(path);
    // What the README's function for a clone needs of one.
    for (const name of ['node_modules', 'runtime']) symlinkSync(root + name, `${cwd}/${name}`);
    writeFileSync(`${bin}/mesh`, MESH, { mode: 0o755 });
    const path = [bin, dirname(process.execPath), process.env['PATH'] ?? ''].join(':');
    const pages = PAGES.map((page) => readFileSync(`${root}${page}`, 'utf8')).join('\n');
    const faults = await runDocument(pages, {
      cwd,
      env: { ...minimalEnv(), PATH: path, HOME: folder.path, LC_ALL: 'C.UTF-8', NO_COLOR: '1' },
      replace: {
        '8080': String(await freePort()),
        '8090': String(await freePort()),
        '7443': String(await freePort()),
        '7070': String(await freePort()),
      },
    });
    expect(faults.join('\n')).toBe('');
    expect(processesIn(folder.path)).toEqual([]);
  });
});
