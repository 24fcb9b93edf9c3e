import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { expect, it } from 'vitest';
import { scratch } from '../support/scratch.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const pagesIn = (folder) =>
  Object.fromEntries(
    readdirSync(folder).map((name) => [name, readFileSync(join(folder, name), 'utf8')]),
  );

it('docs/api matches the doc comments; `npm run api` updates it', async () => {
  using folder = scratch();
  const typedoc = ['node_modules/.bin/typedoc', '--out', folder.file('api')];
  await execa(process.execPath, typedoc, { cwd: join(root, '.ci/api') });
  expect(pagesIn(join(root, 'docs/api'))).toEqual(pagesIn(folder.file('api')));
});
