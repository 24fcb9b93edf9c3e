/** The manual's two tests of a page, each under its own runner. They test a correct page, and one with a bug. */
import { once } from 'node:events';
import { cpSync, readFileSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:http';
import { stripTypeScriptTypes } from 'node:module';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { CHROMIUM } from '../support/browser.ts';
import { needs } from '../support/needs.ts';
import { SOURCE_CONDITION, minimalEnv } from '../support/run-folder.ts';
import { put, scratch } from '../support/scratch.ts';

const ROOT = join(import.meta.dirname, '../..');
const EXAMPLE = join(ROOT, 'specs/examples/bookshop');
const PAGE = readFileSync(join(EXAMPLE, 'page.ts'), 'utf8');

/** Runs a program of `node_modules` in a project that has these files, and returns its JSON report. */
async function reportOf(folder, files, program, ...args) {
  put(folder.path, { ...files, 'package.json': '{ "type": "module" }' });
  symlinkSync(join(ROOT, 'node_modules'), folder.file('node_modules'));
  const options = { cwd: folder.path, env: minimalEnv(), extendEnv: false, reject: false };
  const { all } = await execa(process.execPath, [`node_modules/${program}`, ...args], {
    ...options,
    all: true,
  });
  expect(all).not.toContain('Warning');
  return JSON.parse(readFileSync(folder.file('report.json'), 'utf8'));
}

describe('the bookshop', () => {
  it(
    'passes under Playwright in two page loads, and fails if Back empties the cart',
    needs('chromium'),
    async () => {
      const pages = { right: PAGE, wrong: PAGE.replace('() => cart()', '() => cart(-books)') };
      const loads = [];
      await using server = createServer(({ url, headers }, response) => {
        if (url === '/') loads.push(headers['x-page']);
        const script = `${stripTypeScriptTypes(pages[headers['x-page']])} renderBookshop(document.body);`;
        response.setHeader('content-type', 'text/html');
        response.end(`<!doctype html><body><script type="module">${script}</script>`);
      });
      await once(server.listen(0, '127.0.0.1'), 'listening');

      using folder = scratch();
      cpSync(EXAMPLE, folder.path, { recursive: true });
      const config = {
        testMatch: 'with-playwright.ts',
        workers: 1,
        timeout: 0,
        reporter: [['json', { outputFile: 'report.json' }]],
        // Playwright would compile the linked sources, unlike an installed package.
        build: { external: [`${ROOT}/**`] },
        use: {
          baseURL: `http://127.0.0.1:${server.address().port}`,
          launchOptions: { executablePath: CHROMIUM },
        },
        projects: [
          { name: 'right', expect: { timeout: 60_000 } },
          { name: 'wrong', expect: { timeout: 2_000 }, grep: /journey/ },
        ].map((project) => ({ ...project, use: { extraHTTPHeaders: { 'x-page': project.name } } })),
      };
      const files = { 'playwright.config.js': `export default ${inspect(config, { depth: 5 })}` };
      const report = await reportOf(folder, files, '@playwright/test/cli.js', 'test');

      const results = report.suites[0].specs.flatMap(({ title, tests }) =>
        tests.map(({ projectName, results: [{ error }] }) => [projectName, title, error?.message]),
      );
      expect(results).toEqual([
        ['right', 'buys two books', undefined],
        ['right', 'journey to Review: Back → Cart', undefined],
        ['wrong', 'journey to Review: Back → Cart', expect.stringMatching(/Cart: 0[^]*Back ✗/)],
        ['right', 'covers every transition', undefined],
      ]);
      expect(loads).toEqual(['right', 'right', 'wrong']);
    },
  );

  it('passes under Testing Library, and fails if a full cart takes another book', async () => {
    using folder = scratch();
    for (const name of ['right', 'wrong']) cpSync(EXAMPLE, folder.file(name), { recursive: true });
    const resolve = { conditions: [SOURCE_CONDITION] };
    const test = {
      include: ['*/with-testing-library.ts'],
      testTimeout: 0,
      maxWorkers: 1,
      server: { deps: { external: [ROOT] } },
    };
    const files = {
      'wrong/page.ts': PAGE.replace('books === 3', 'books === 4'),
      'vitest.config.js': `export default ${JSON.stringify({ test, cacheDir: 'cache', resolve, ssr: { resolve } })}`,
    };
    const args = ['run', '--reporter=json', '--outputFile=report.json', '--configLoader=native'];
    const { testResults } = await reportOf(folder, files, 'vitest/vitest.mjs', ...args);

    const failuresIn = (name) => {
      const { assertionResults } = testResults.find((file) => file.name.includes(`/${name}/`));
      expect(assertionResults.length).toBeGreaterThan(10);
      return assertionResults.flatMap(({ failureMessages }) => failureMessages);
    };
    expect(failuresIn('right')).toEqual([]);
    expect(new Set(failuresIn('wrong').map((text) => /Cart must ignore Add/.test(text)))).toEqual(
      new Set([true]),
    );
  });
});
