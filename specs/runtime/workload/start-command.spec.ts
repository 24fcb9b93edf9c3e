import { chmodSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { parseManifestSource } from '../../../machines/workload/manifest.schema.ts';
import { appNameOf } from '../../../runtime/workload/folder-manifest.ts';
import { findStart, findStartOfFile } from '../../../runtime/workload/start-command.ts';
import { put } from '../../support/scratch.ts';
import { scratchPerSpec } from '../../support/scratch-per-spec.ts';
import { errorWith, errorWithDetails } from '../../support/thrown-code.ts';

const folder = scratchPerSpec();
const PATH = '{dir}/node_modules/.bin:/usr/local/bin:/usr/bin:/bin';
const PYTHON_PORTS = {
  FLASK_RUN_PORT: '{port}',
  UVICORN_PORT: '{port}',
  GRADIO_SERVER_PORT: '{port}',
};
const PYTHON = { ...PYTHON_PORTS, PYTHONUNBUFFERED: '1', PYTHONDONTWRITEBYTECODE: '1' };
const JAVA = {
  SERVER_PORT: '{port}',
  QUARKUS_HTTP_PORT: '{port}',
  MICRONAUT_SERVER_PORT: '{port}',
  SERVER_ADDRESS: '127.0.0.1',
  QUARKUS_HTTP_HOST: '127.0.0.1',
  MICRONAUT_SERVER_HOST: '127.0.0.1',
};
const RUBY = {
  RACK_ENV: 'production',
  BUNDLE_PATH: '{dir}/vendor/bundle',
  BUNDLE_FROZEN: 'true',
};
const packages = '.venv/lib/python3.11/site-packages';

const NODE = { NODE_ENV: 'production' };

const node = (...args) => ({ command: 'node', args, env: NODE });
const site = (place) => ({ command: 'node', args: ['{static_site}', place] });
const ofNode = (command, ...args) => ({ command, args, env: { ...NODE, PATH } });
const python = (...args) => ({ command: 'python3', args, env: PYTHON });
const ruby = (command, ...args) => ({ command, args, env: RUBY });
const onPath = (command, ...args) => ({ command, args, env: { PATH } });

const SESSIONS = ['-d', 'session.save_path='];

const UNREADABLE = 'MESH_ERR_SPORE_UNREADABLE';
const notInstalled = (command: string) =>
  errorWithDetails(UNREADABLE, { install: expect.stringContaining(command) });

describe('findStart', () => {
  it.each([
    [
      'a Procfile',
      { Procfile: 'worker: node w.js\nweb: node server.js\n' },
      ofNode('node', 'server.js'),
    ],
    [
      'a Procfile of one worker',
      { Procfile: 'mails: node mails.js\n' },
      ofNode('node', 'mails.js'),
    ],
    ['a lone script', { 'server.js': '' }, node('{dir}/server.js')],
    ['a lone script of any name', { 'shop.mjs': '', 'vite.config.js': '' }, node('{dir}/shop.mjs')],
    ['a site with a script for browsers', { 'index.html': '', 'app.js': '' }, site('{dir}')],
    [
      'a Procfile that needs a shell',
      { Procfile: 'web: ./serve --port $PORT' },
      onPath('sh', '-c', 'exec ./serve --port $PORT'),
    ],
    [
      'a package that calls itself by name',
      {
        'package.json':
          '{ "name": "@a/proxy", "bin": "bin.js", "scripts": { "start": "proxy run" } }',
        'bin.js': '#!/usr/bin/env node\n',
      },
      {
        command: 'node',
        args: ['./bin.js', 'run'],
        env: { NODE_ENV: 'production', PATH, npm_package_name: '@a/proxy' },
      },
    ],
    [
      'a program of a virtual environment',
      {
        Procfile: 'web: uvicorn app:app',
        '.venv/bin/uvicorn': '#!/srv/shop/.venv/bin/python',
        [`${packages}/a.py`]: '',
      },
      {
        command: 'python3.11',
        args: ['.venv/bin/uvicorn', 'app:app'],
        env: { ...PYTHON, PYTHONPATH: `{dir}/${packages}`, PATH },
      },
    ],
    [
      'Streamlit',
      { 'app.py': 'import streamlit as st\n' },
      {
        command: 'python3',
        args: '-m streamlit run {dir}/app.py --server.port {port} --server.address 127.0.0.1 --server.headless true'.split(
          ' ',
        ),
        env: PYTHON,
      },
    ],
    [
      'programs of a virtual environment, one after the other',
      {
        Procfile: 'web: python manage.py migrate && uvicorn app:app',
        '.venv/bin/uvicorn': '#!/srv/shop/.venv/bin/python',
        [`${packages}/a.py`]: '',
      },
      {
        command: 'sh',
        args: ['-c', 'python3.11 manage.py migrate && python3.11 .venv/bin/uvicorn app:app'],
        env: { ...PYTHON, PYTHONPATH: `{dir}/${packages}`, PATH },
      },
    ],
    [
      'python by its old name',
      { Procfile: 'web: python app.py $PORT' },
      { command: 'sh', args: ['-c', 'exec python3 app.py $PORT'], env: { ...PYTHON_PORTS, PATH } },
    ],
    [
      'a start script',
      { 'package.json': '{"scripts":{"start":"node server.js"}}', 'app.py': '' },
      ofNode('node', 'server.js'),
    ],
    [
      'a start script that reads a file which stays here',
      { 'package.json': '{"scripts":{"start":"node --env-file=.env server.js"}}' },
      ofNode('node', 'server.js'),
    ],
    [
      'what comes before a start script',
      { 'package.json': '{"scripts":{"prestart":"npm run build","start":"node server.js"}}' },
      ofNode('sh', '-c', 'npm run build && node server.js'),
    ],
    [
      'a start script with a variable in front',
      { 'package.json': '{"scripts":{"start":"NODE_ENV=production node server.js"}}' },
      ofNode('sh', '-c', 'exec env NODE_ENV=production node server.js'),
    ],
    [
      'the main file of a package',
      { 'package.json': '{"main":"lib/main.js"}', 'lib/main.js': '' },
      node('{dir}/lib/main.js'),
    ],
    ['a Python program', { 'app.py': '' }, python('{dir}/app.py')],
    [
      'a project of Django',
      { 'manage.py': '', 'app.py': '' },
      python('{dir}/manage.py', 'runserver', '--noreload', '127.0.0.1:{port}'),
    ],
    [
      'a project of Django with its own server',
      {
        'manage.py': `os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')`,
        [`${packages}/gunicorn/a.py`]: '',
      },
      {
        command: 'python3.11',
        args: ['-m', 'gunicorn', 'shop.wsgi', '--bind', '127.0.0.1:{port}'],
        env: { ...PYTHON, PYTHONPATH: `{dir}/${packages}` },
      },
    ],
    [
      'a task of Deno',
      { 'deno.json': '{"tasks":{"start":"deno run -A main.ts"}}', 'main.ts': '' },
      ofNode('deno', 'run', '-A', 'main.ts'),
    ],
    [
      'an app of Flask that does not serve itself',
      { 'app.py': 'from flask import Flask\nsite = Flask(__name__)\n' },
      python('-m', 'flask', '--app', 'app:site', 'run', '--port', '{port}'),
    ],
    [
      'an app of Flask that does',
      { 'app.py': 'import flask\napp = flask.Flask(__name__)\napp.run(port=1)\n' },
      python('{dir}/app.py'),
    ],
    [
      'an app of FastAPI',
      { 'main.py': 'api: FastAPI = FastAPI()\n' },
      python('-m', 'uvicorn', 'main:api', '--port', '{port}'),
    ],
    [
      'an app of Rack',
      { 'config.ru': '', 'package.json': '{"scripts":{"start":"vite"}}' },
      {
        ...ruby('rackup', 'config.ru', '-o', '127.0.0.1', '-p', '{port}'),
        env: { ...ruby().env, NODE_ENV: 'production' },
      },
    ],
    [
      'an app of Rack with gems',
      { 'config.ru': '', Gemfile: '', 'vendor/bundle/ruby/a': '' },
      ruby('bundle', 'exec', 'rackup', 'config.ru', '-o', '127.0.0.1', '-p', '{port}'),
    ],
    [
      'a site in PHP',
      { 'index.php': '', 'style.css': '' },
      {
        command: 'php',
        args: ['-S', '127.0.0.1:{port}', '-t', '{dir}', ...SESSIONS, '-d', 'mesh.router=1'],
        env: { PHP_CLI_SERVER_WORKERS: '4' },
      },
    ],
    [
      'a site in PHP with packages',
      { 'public/index.php': '', 'composer.lock': '', 'vendor/autoload.php': '' },
      {
        command: 'php',
        args: ['-S', '127.0.0.1:{port}', '-t', '{dir}/public', ...SESSIONS, '-d', 'mesh.router=1'],
        env: { PHP_CLI_SERVER_WORKERS: '4' },
      },
    ],
    [
      'a jar',
      { 'shop.jar': '', 'shop-plain.jar': '' },
      { command: 'java', args: ['-jar', '{dir}/shop.jar'], env: JAVA },
    ],
    ['static files', { 'dist/index.html': '' }, site('{dir}/dist')],
    [
      'what was built before its sources',
      {
        'package.json': '{"scripts":{"build":"vite build"}}',
        'index.html': '<script type="module" src="/src/main.ts"></script>',
        'dist/index.html': '',
      },
      site('{dir}/dist'),
    ],
  ])('finds the start command for %s', (_, files, runtime) => {
    put(folder.path, files as Record<string, string>);
    const { manifest } = findStart(folder.path, 'shop');
    expect(manifest).toMatchObject({ name: 'shop', runtime });
    expect(manifest.runtime).toEqual(runtime);
    expect(() => parseManifestSource(manifest, 'folder')).not.toThrow();
  });

  it.each(['worker.py', 'worker.js'])('treats %s as a worker without a port', (name) => {
    put(folder.path, { [name]: '' });
    expect(findStart(folder.path, 'shop').manifest.type).toBe('worker');
  });

  it('prefers mesh.json to any detection', () => {
    const own = { version: '2.0.0', runtime: { command: 'ruby', args: ['shop.rb'] } };
    put(folder.path, { 'mesh.json': JSON.stringify(own), Procfile: 'web: node a.js' });
    expect(findStart(folder.path, 'shop').manifest).toEqual({ name: 'shop', ...own });
  });

  it('detects the fields that mesh.json omits', () => {
    const own = { data: true, runtime: { env: { LOG: 'debug' } }, health: { path: '/up' } };
    put(folder.path, { 'mesh.json': JSON.stringify(own), Procfile: 'web: node a.js' });
    expect(findStart(folder.path, 'shop')).toEqual({
      from: 'mesh.json, Procfile: node a.js',
      manifest: {
        name: 'shop',
        version: '0.0.0',
        data: true,
        runtime: { command: 'node', args: ['a.js'], env: { ...NODE, PATH, LOG: 'debug' } },
        health: { path: '/up' },
      },
    });
  });

  it.each([
    [{ 'package.json': '{"version":"1.4.0"}' }, '1.4.0'],
    [{ 'pyproject.toml': '[project]\nversion = "2.0.1"' }, '2.0.1'],
    [{ 'pyproject.toml': '\uFEFF[tool.poetry]\r\nversion = "0.3.0"' }, '0.3.0'],
    [{ 'package.json': '{"version":"1.4"}', 'pyproject.toml': '[' }, '0.0.0'],
    [{ 'package.json': '{"version":"1.4.0"}', 'mesh.json': '{"version":"3.0.0"}' }, '3.0.0'],
  ])('reads the version from %j', (files, version) => {
    put(folder.path, { 'server.js': '', ...files } as Record<string, string>);
    expect(findStart(folder.path, 'shop').manifest.version).toBe(version);
  });

  it.each([
    ['nothing to start', { 'notes.txt': '' }, errorWith(UNREADABLE, /mesh\.json.*Procfile/)],
    [
      'gems that are not installed',
      { 'config.ru': '', Gemfile: '' },
      notInstalled('bundle install'),
    ],
    [
      'packages of PHP that are not installed',
      { 'index.php': '', 'composer.lock': '' },
      notInstalled('composer install'),
    ],
    [
      'packages that are not installed',
      { 'package.json': '{"dependencies":{"a":"1"}}' },
      notInstalled('npm install'),
    ],
    [
      'requirements that are not installed',
      { 'a.py': '', 'requirements.txt': 'flask' },
      notInstalled('pip install'),
    ],
    [
      'a site that is not built',
      { 'index.html': '<script type="module" src="/src/main.ts"></script>' },
      notInstalled('npm run build'),
    ],
    ['a project of uv that was not synced', { 'a.py': '', 'uv.lock': '' }, notInstalled('uv sync')],
    ['a Procfile without web', { Procfile: 'a: b\nc: d' }, errorWith(UNREADABLE, 'web: COMMAND')],
    [
      'a mesh.json that is no JSON',
      { 'mesh.json': '{' },
      errorWithDetails('MESH_ERR_SPORE_JSON', { line: 1, column: 2 }),
    ],
    [
      'a mesh.json with an unknown field',
      { 'mesh.json': '{"runtme":1}', 'a.js': '' },
      errorWith('MESH_ERR_SPORE_MANIFEST', /mesh\.json.*"runtme"/),
    ],
    [
      'a package.json that is no JSON',
      { 'package.json': '{' },
      errorWith('MESH_ERR_SPORE_JSON', 'package.json'),
    ],
  ])('explains the error for %s', (_, files, error) => {
    put(folder.path, files as Record<string, string>);
    expect(() => findStart(folder.path, 'shop')).toThrow(error);
  });
});

describe('findStartOfFile', () => {
  it('picks an interpreter by file extension, and runs an executable directly', () => {
    for (const name of ['a.mjs', 'a.py', 'run', 'a.txt']) writeFileSync(folder.file(name), '');
    chmodSync(folder.file('run'), 0o755);
    const runtimeOf = (name: string) =>
      findStartOfFile(folder.file(name), 'a')?.manifest.runtime?.command;
    expect(['a.mjs', 'a.py', 'run', 'a.txt'].map(runtimeOf)).toEqual([
      'node',
      'python3',
      '{dir}/run',
      undefined,
    ]);
  });
});

it.each([
  ['a start script', { 'package.json': '{"version":"1.2.3","scripts":{"start":"node a.js"}}' }],
  ['main', { 'package.json': '{"version":"1.2.3","main":"a.js"}' }],
  ['a Procfile', { Procfile: 'web: node a.js' }],
  ['mesh.json', { 'mesh.json': '{"runtime":{"command":"node","args":["a.js"]}}' }],
])('an app has the same variables if its command is from %s', (_, files) => {
  const app = {
    'package.json': '{"version":"1.2.3"}',
    'a.js': 'listen()',
    'node_modules/.bin/a': '',
  };
  put(folder.path, { ...app, ...files });
  expect(findStart(folder.path, 'shop').manifest.runtime.env).toEqual({
    NODE_ENV: 'production',
    npm_package_version: '1.2.3',
    PATH,
  });
});

describe('a Procfile', () => {
  it('provides a release command and worker processes', () => {
    put(folder.path, { Procfile: 'web: node a.js\nrelease: node migrate.js\nmails: ./mails $A' });
    expect(findStart(folder.path, 'shop').manifest.release).toEqual(['node', 'migrate.js']);
    expect(findStart(folder.path, 'shop').manifest.type).toBeUndefined();
    expect(findStart(folder.path, 'shop', 'mails').manifest).toMatchObject({
      type: 'worker',
      runtime: { command: 'sh', args: ['-c', 'exec ./mails $A'] },
    });
    expect(() => findStart(folder.path, 'shop', 'cron')).toThrow(
      errorWith(UNREADABLE, 'cron: COMMAND'),
    );
  });
});

describe('appNameOf', () => {
  it.each([
    ['/srv/My Shop_2', 'my-shop-2'],
    ['notes.mjs', 'notes'],
    ['/srv/___', undefined],
  ])('turns %s into %s', (path, name) => {
    expect(appNameOf(path)).toBe(name);
  });
});
