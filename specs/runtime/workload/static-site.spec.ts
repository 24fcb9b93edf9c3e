/** @module-tag slow */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { freePort } from '../../support/mesh/free-port.ts';
import { put, scratch } from '../../support/scratch.ts';
import { eventually } from '../../support/until.ts';

const SERVER = fileURLToPath(new URL('../../../runtime/workload/static-site.cjs', import.meta.url));
const SHELL = '<head><title>Shop</title></head><div id="root"></div><script src="/a.js"></script>';

async function site(files: Record<string, string>, ...flags: string[]) {
  const folder = scratch();
  put(folder.path, files);
  const port = await freePort();
  const server = spawn(process.execPath, [SERVER, folder.path, ...flags], {
    env: { PORT: String(port) },
  });
  const ask = async (path: string, more = {}) => {
    const headers = { accept: 'text/html', ...more };
    const request = get({ host: '127.0.0.1', port, path, headers, agent: false });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    const body = await text(response);
    return {
      ...response.headers,
      short: `${response.statusCode} ${response.headers.location ?? body}`,
    };
  };
  await eventually(async () => void (await ask('/')));
  return {
    ask,
    short: async (path: string, more = {}) => (await ask(path, more)).short.trim(),
    [Symbol.dispose]() {
      server.kill('SIGKILL');
      folder[Symbol.dispose]();
    },
  };
}

describe('the static file server', () => {
  it('resolves paths as GitHub Pages does', async () => {
    using pages = await site({
      'index.html': 'home <script></script>',
      'about.html': 'about',
      'about/index.html': 'about us',
      'old.htm': 'old',
      'docs/index.htm': 'docs',
      '.env.production': 'secret',
      '.well-known/a.txt': 'known',
    });
    const wanted = {
      '/about': '200 about',
      '/about/': '200 about us',
      '/old': '200 old',
      '/old/': '404 Not found',
      '/docs?a=1': '301 /docs/?a=1',
      '//docs': '301 /docs/',
      '/docs/': '200 docs',
      '/nothing': '404 Not found',
      '/.env.production': '404 Not found',
      '/.well-known/a.txt': '200 known',
      '/%00': '404 Not found',
      '/%': '400',
    };
    for (const [path, response] of Object.entries(wanted))
      expect(await pages.short(path), path).toBe(response);
    expect(await pages.short('/docs', { 'x-forwarded-prefix': '/site' })).toBe('301 /site/docs/');
    expect((await pages.ask('/old.htm'))['content-type']).toBe('text/html; charset=utf-8');
  });

  it('hides configuration that can hold passwords', async () => {
    using pages = await site({
      'mesh.json': '{ "edge": { "basicAuth": ["ada:$2y$05$hash"] } }',
      'apps.toml': '[apps.db]',
      'api/mesh.json': '{ "runtime": { "env": { "TOKEN": "secret" } } }',
      'models/mesh.json': '{ "vertices": [] }',
    });

    for (const path of ['/mesh.json', '/apps.toml', '/api/mesh.json'])
      expect(await pages.short(path)).toBe('404 Not found');
    expect(await pages.short('/models/../%6desh.json')).toBe('404 Not found');
    expect(await pages.short('/models/mesh.json')).toBe('200 { "vertices": [] }');
  });

  it.each([
    [`200 ${SHELL}`, { 'index.html': SHELL, 'verify.html': '' }],
    ['200 Shop <script>', { 'index.html': 'Shop <script>', 'js/a.js': 'history.pushState()' }],
    ['404 Not found', { 'index.html': 'Shop <script>', 'js/a.js': 'alert()' }],
    ['200 app', { 'index.html': 'home', '200.html': 'app' }],
    ['404 gone', { 'index.html': SHELL, '404.html': 'gone' }],
    ['404 Not found', { 'index.html': 'home' }],
  ])('answers an unknown path with %s', async (response, files) => {
    using pages = await site(files as Record<string, string>);
    expect(await pages.short('/users/jo.doe')).toBe(response);
    expect(await pages.short('/gone.js')).toMatch(/^404/);
  });

  it('derives the ETag from the content, and honours If-Range and If-Match (RFC 9110 §13.1.5)', async () => {
    using one = await site({ 'same.txt': 'abcd', 'changed.txt': 'abcd' });
    using two = await site({ 'same.txt': 'abcd', 'changed.txt': 'efgh' });
    const { etag } = await one.ask('/same.txt');
    expect(await two.short('/same.txt', { 'if-none-match': `"a", W/${etag}` })).toBe('304');
    const resumed = { range: 'bytes=2-', 'if-range': etag };
    expect(await two.short('/same.txt', resumed)).toBe('206 cd');
    expect(await two.short('/changed.txt', resumed)).toBe('200 efgh');
    expect(await two.short('/changed.txt', { 'if-match': etag })).toBe('412');
  });
});
