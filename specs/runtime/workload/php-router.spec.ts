import { spawn } from 'node:child_process';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { PHP_ROUTER, asksForPhpRouter } from '../../../runtime/workload/php-router.ts';
import { findStart } from '../../../runtime/workload/start-command.ts';
import { freePort } from '../../support/mesh/free-port.ts';
import { needs } from '../../support/needs.ts';
import { put, scratch } from '../../support/scratch.ts';
import { eventually } from '../../support/until.ts';

const SITE = {
  'index.php': '<?php echo "$_SERVER[REMOTE_ADDR] $_SERVER[SERVER_NAME] $_SERVER[SERVER_PORT]";',
  'admin/index.php': '<?php echo ini_get("upload_max_filesize"), " ", ini_get("post_max_size");',
  '.user.ini': 'upload_max_filesize = "64M" ; photos\r\npost_max_size=65M\r\n;post_max_size=1M',
  'film.mp4': '0123456789',
  '.htaccess': '<Files .env>\nRequire all denied\n</Files>',
  'data/.htaccess': '\uFEFF<IfModule a>\r\n  deny from ALL\r\n</IfModule>',
  'data/old/users.txt': 'ann',
  'data/run.php': '',
  'data/film.mp4': '0123456789',
  'data/open/.htaccess': 'Require all granted',
  'plugin/.htaccess':
    'Deny from all\n<FilesMatch "^(a|b)\\.css$">\n\tRequire all granted\n</FilesMatch>\n<Files \'*.js\'>\nAllow from all\n</Files>',
  'plugin/a.css': '',
  'plugin/a.js': '',
  'plugin/c.css': '',
  'plugin/own.php': '',
  'data/open/a.txt': '',
  'database.txt': '',
};

describe('a detected PHP site', needs('php'), () => {
  const cleanup = new DisposableStack();
  let port = 0;
  const get = (path: string, headers = {}) =>
    fetch(`http://127.0.0.1:${port}${path}`, { headers, redirect: 'manual' });

  beforeAll(async () => {
    const folder = cleanup.use(scratch());
    const site = folder.file('site');
    put(site, SITE);
    put(folder.path, { 'router.php': PHP_ROUTER });

    port = await freePort();
    const { args = [] } = findStart(site, 'site').manifest.runtime;
    const expanded = args.map((arg) => arg.replace('{dir}', site).replace('{port}', `${port}`));
    cleanup.use(spawn('php', [...expanded, folder.file('router.php')], { stdio: 'ignore' }));
    await eventually(async () => void (await get('/')));
  });
  afterAll(() => cleanup.dispose());

  it("sees the visitor's address, unless it has to recognize the proxy", async () => {
    const forwarded = { 'x-forwarded-for': '203.0.113.7', 'x-forwarded-host': `127.0.0.1:${port}` };
    expect(await (await get('/', forwarded)).text()).toMatch(/^203\.0\.113\.7 /);

    const underPath = await get('/', { ...forwarded, 'x-forwarded-prefix': '/blog' });
    expect(await underPath.text()).toMatch(/^127\.0\.0\.1 /);
  });

  it('sees its public name and port', async () => {
    const response = await get('/', { 'x-forwarded-host': 'a.test', 'x-forwarded-proto': 'https' });
    expect(await response.text()).toMatch(/ a\.test 443$/);
  });

  it("adds the slash to a folder's address, for browsers only", async () => {
    const browser = { accept: 'text/html' };
    expect((await get('/admin?a=1', browser)).headers.get('location')).toBe('./admin/?a=1');
    for (const path of ['/', '/admin/', '/admin/users', '/about'])
      expect((await get(path, browser)).status).toBe(200);
    expect((await get('/admin')).status).toBe(200);
  });

  it.each([
    ['/data/old/users.txt', 403],
    ['//%64ata//old%2Fusers.txt?a', 403],
    ['/admin/..%2Fdata/old/users.txt', 403],
    ['/data/run.php/more', 403],
    ['/data/film.mp4', 403],
    ['/data/', 403],
    ['/data/open/a.txt', 200],
    ['/database.txt', 200],
    ['/plugin/a.css', 200],
    ['/plugin/a.js', 200],
    ['/plugin/c.css', 403],
    ['/plugin/own.php/a.css', 403],
  ])('answers %s with %i, as the nearest .htaccess says', async (path, status) => {
    expect((await get(path, { range: 'bytes=0-1' })).status).toBe(status);
  });

  it('has the upload limits of its .user.ini', async () => {
    expect(await (await get('/admin/')).text()).toBe('64M 65M');
  });

  it.each([
    ['0-1', 206, 'bytes 0-1/10', '01'],
    ['7-', 206, 'bytes 7-9/10', '789'],
    ['8-99', 206, 'bytes 8-9/10', '89'],
    ['10-', 200, null, '0123456789'],
  ])('answers a request for the bytes %s of a video', async (range, ...expected) => {
    const response = await get('/film.mp4', { range: `bytes=${range}` });
    const { status, headers } = response;
    expect([status, headers.get('content-range'), await response.text()]).toEqual(expected);
  });
});

describe("a Procfile's own PHP server", needs('php'), () => {
  it.each(['php -S 127.0.0.1:$PORT', 'true && exec php -t . -S "127.0.0.1:$PORT"'])(
    'hides private files, and routes as PHP does: %s',
    async (line) => {
      using folder = scratch();
      const cwd = folder.file('site');
      put(cwd, { ...SITE, 'mesh.json': '{}', Procfile: `web: ${line}` });
      put(folder.path, { 'router.php': PHP_ROUTER });

      const { command, args = [] } = findStart(cwd, 'site').manifest.runtime;
      const router = asksForPhpRouter(args) ? [folder.file('router.php')] : [];
      const env = { ...process.env, PORT: String(await freePort()) };
      using _ = spawn(command, [...args, ...router], { cwd, env, stdio: 'ignore' });
      const get = (path: string) =>
        fetch(`http://127.0.0.1:${env.PORT}${path}`, { headers: { 'x-forwarded-host': 'a.test' } });
      await eventually(async () => void (await get('/')));

      for (const path of ['/.user.ini', '/mesh.json']) expect((await get(path)).status).toBe(404);
      expect((await get('/data/old/users.txt')).status).toBe(403);
      expect(await (await get('/about')).text()).toBe(`127.0.0.1 127.0.0.1 ${env.PORT}`);
    },
  );
});
