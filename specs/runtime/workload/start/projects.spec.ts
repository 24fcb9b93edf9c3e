import { execFileSync } from 'node:child_process';
import { chmodSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { parseManifestSource } from '../../../../machines/workload/manifest.schema.ts';
import { findStart, findStartOfFile } from '../../../../runtime/workload/start-command.ts';
import { TEXT_ENCODINGS } from '../../../support/text-encodings.ts';
import { put } from '../../../support/scratch.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

type Files = Record<string, string | Buffer>;

const folder = scratchPerSpec();
const ELF = '\u007FELF';
const FLASK = 'from flask import Flask\napp = Flask(__name__)\n';
const MAIN = `if __name__ == '__main__':\n`;
const SQLITE = `DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3'}}`;
const VENV = { '.venv/lib/python3.11/site-packages/a.py': '' };
const scripts = (all: object, more = {}) => ({
  'package.json': JSON.stringify({ scripts: all, ...more }),
});

function found(files: Files) {
  put(folder.path, files);
  for (const [path, text] of Object.entries(files))
    if (text === ELF || path.startsWith('deploy')) chmodSync(folder.file(path), 0o755);
  const start = findStart(folder.path, 'shop');
  parseManifestSource(start.manifest, 'folder');
  return start;
}

function lineOf(files: Files): string {
  const { command, args = [] } = found(files).manifest.runtime ?? {};
  return [command, ...args]
    .join(' ')
    .replaceAll('{dir}/', '')
    .replace('node {static_site}', 'site');
}

function refusalOf(files: Files): string {
  try {
    return `It starts: ${found(files).from}`;
  } catch (error) {
    const { message, hint } = error as { message: string; hint: string };
    return `${message} ${hint}`;
  }
}

describe('findStart', () => {
  it.each<[string, Files]>([
    ['node build/index.js', { ...scripts({}), 'build/index.js': '', 'build/handler.js': '' }],
    [
      'node .output/server/index.mjs',
      { ...scripts({}), '.output/server/index.mjs': '', '.output/nitro.json': '' },
    ],
    [
      'node dist/server/entry.mjs',
      { ...scripts({ start: 'astro dev' }), 'dist/server/entry.mjs': '', 'dist/client/a': '' },
    ],
    [
      'node dist/main.js',
      { ...scripts({ start: 'nest start' }), 'dist/main.js': '', 'nest-cli.json': '' },
    ],
    ['site dist', { ...scripts({ start: 'astro dev' }), 'dist/index.html': '' }],
    [
      'site _site',
      {
        ...scripts({ start: 'yarn run a', a: 'npx @11ty/eleventy --serve' }),
        '_site/index.html': '',
      },
    ],
    [
      'site dist/a/browser',
      { ...scripts({ start: 'ng serve' }), 'angular.json': '', 'dist/a/browser/index.html': '' },
    ],
    [
      'site out',
      {
        ...scripts({ start: 'next start' }),
        'out/index.html': '',
        '.next/required-server-files.json': '{"output": "export"}',
      },
    ],
    ['vite preview', { ...scripts({ start: 'vite preview' }), 'dist/index.html': '' }],
    [
      'sh -c vite & node api.js',
      { ...scripts({ start: 'vite & node api.js' }), 'dist/index.html': '' },
    ],
    ['node a.js', scripts({ start: 'nodemon a.js' })],
    ['bun src/a.ts', { ...scripts({ dev: 'bun run --hot src/a.ts' }), 'src/a.ts': '' }],
    ['node a.js', { ...scripts({ start: 'node a.js' }), Procfile: 'web: yarn start' }],
    ['node a.js', { Procfile: 'web: exec node a.js' }],
    ['node a.js', { Procfile: 'worker: node b.js\n Web : node a.js' }],
    [
      'deno run a.ts',
      { 'deno.jsonc': '{ // a\n"tasks": {"start": {"command": "deno run a.ts"},}}' },
    ],
    ['bun a.ts', { ...scripts({}, { module: 'a.ts' }), 'a.ts': 'Bun.serve({ fetch });' }],
    ['deno run -A main.ts', { 'main.ts': 'Deno.serve(handler);' }],
    [
      'deno serve --host 127.0.0.1 --port {port} -A main.ts',
      { 'deno.json': '{}', 'main.ts': 'export default { fetch };' },
    ],
    [
      'python3 -m flask --app app:app run --port {port}',
      { 'app.py': `${FLASK}# app.run()\n"""\napp.run()\n"""` },
    ],
    [
      'python3 -m flask --app app:app run --port {port}',
      { 'app.py': `${FLASK}${MAIN}  app.run(debug=True, port=5000)\n` },
    ],
    [
      'python3 -m flask --app app:app run --port {port}',
      { 'app.py': `${FLASK}def view():\n  job.run()\n` },
    ],
    ['python3 app.py', { 'app.py': `${FLASK}${MAIN}  migrate()\n  app.run()\n` }],
    ['python3 app.py', { 'app.py': `${FLASK}${MAIN}  app.run(port=int(environ['PORT']))\n` }],
    ['python3 app.py', { 'app.py': `${FLASK}${MAIN}  socketio.run(app)\n` }],
    ['python3 app.py', { 'app.py': `${FLASK}def go():\n  app.run()\ngo()\n` }],
    ['python3 app.py', { 'app.py': `"""\nimport streamlit\n"""` }],
    [
      'python3 -m flask --app blog run --port {port}',
      { 'blog/__init__.py': 'def create_app():\n  return Flask(__name__)' },
    ],
    ['python3 -m uvicorn app.main:api --port {port}', { 'app/main.py': 'api = FastAPI()' }],
    ['python3 -m uvicorn shop:api --port {port}', { 'shop.py': 'api = FastAPI()', 'db.py': '' }],
    [
      'python3.11 a.py',
      { ...VENV, Procfile: 'web: source .venv/bin/activate && exec python a.py' },
    ],
    [
      'node cli.js',
      {
        'package.json': '{"main":"a.js","exports":"./a.js","bin":{"x":"cli.js"}}',
        'a.js': '',
        'cli.js': '',
      },
    ],
    [
      'php -S 127.0.0.1:{port} -t web -d session.save_path= -d mesh.router=1',
      { Procfile: 'web: heroku-php-apache2 web/' },
    ],
    ['ruby a.rb -o 127.0.0.1 -p {port}', { 'a.rb': `require 'sinatra'` }],
    [
      'puma -b tcp://127.0.0.1:{port} config.ru',
      { 'config.ru': '', 'Gemfile.lock': '  puma (6.0)\n  rack (3.1)' },
    ],
    ['java -jar target/a.jar', { 'target/a.jar': '', 'target/original-a.jar': '' }],
    ['target/release/a', { 'Cargo.toml': '', 'target/release/a': ELF, 'target/release/a.so': ELF }],
    ['sh -c exec bin/a -v', { Procfile: 'web: a -v', 'bin/a': ELF }],
    [
      'site {dir}',
      { 'index.html': '<script src="src/a.js">', 'deploy.sh': '#!/bin/sh', 'resize.py': '' },
    ],
    [
      'python3 -m flask --app main:app run --port {port}',
      { 'main.py': 'from shop import app', 'shop/__init__.py': FLASK },
    ],
    [
      'python3 -m uvicorn wsgi:api --port {port}',
      {
        'wsgi.py': 'import shop\napi = shop.create_app()',
        'shop.py': 'def create_app(): return FastAPI()',
      },
    ],
    ['node a.js -v', { Procfile: 'web: node\u00A0a.js\u00A0-v' }],
    [
      'php -d session.save_path= -S localhost:80 -d mesh.router=hide',
      { Procfile: 'web: php -S localhost:80' },
    ],
    [
      'php -d session.save_path= -S localhost:80 own.php',
      { Procfile: 'web: php -S localhost:80 own.php' },
    ],
    [
      'sh -c true && php -d mesh.router=1 -S a:80 "$@" sh -d mesh.router=1',
      { Procfile: 'web: true && php -d mesh.router=1 -S a:80' },
    ],
    ['node a.js', scripts({ start: 'pm2 start a.js' })],
    ['pm2 start ecosystem.config.js', scripts({ start: 'pm2 start ecosystem.config.js' })],
    ['site {dir}', { ...scripts({}), 'index.js': 'new A().observe(b);', 'index.html': '' }],
    ['site {dir}', { 'a.py': 'print(observed)', 'index.html': '' }],
    ['site {dir}', { ...scripts({}), 'index.js': 'exports.a = require("./a");', 'index.html': '' }],
    [
      'node b',
      { ...scripts({}, { bin: { 'a-agent': 'a', 'a-server': 'b' } }), b: '', 'index.html': '' },
    ],
    ['node lib/a.js', { ...scripts({}, { main: 'lib/a' }), 'lib/a.js': '' }],
    ['node bin/a', { ...scripts({}, { bin: 'bin/a' }), 'bin/a': '' }],
    [
      'node bin/a',
      {
        ...scripts({}, { name: '@b/a', main: 'a.js', bin: { a: 'bin/a', c: 'bin/c' } }),
        'a.js': 'module.exports = start;',
        'bin/a': '',
      },
    ],
    [
      'node a.js',
      {
        ...scripts({}, { main: 'a.js', bin: 'bin/a' }),
        'a.js': 'app.listen(80);\nmodule.exports = app;',
        'bin/a': '',
      },
    ],
    ['node shop.js', { 'shop.js': 'app.listen(80);', 'seed.js': '' }],
    [
      'site {dir}',
      { ...scripts({}, { main: 'index.js' }), 'index.js': 'alert(1);', 'index.html': '' },
    ],
    ['python3 app.py', { 'app.py': '', 'script.js': 'alert(1);' }],
    ['python3 -m shop', { 'shop/__init__.py': FLASK, 'shop/__main__.py': 'app.run(debug=on)' }],
    ['python3 -m shop', { 'src/shop/__main__.py': 'main()' }],
    [
      'python3 -m flask --app shop run --port {port}',
      { 'shop/__init__.py': 'def create_app(): Flask()', 'shop/__main__.py': 'cli()' },
    ],
    [
      'python3 -m uvicorn shop.server:api --port {port}',
      { 'shop/__init__.py': '', 'shop/server.py': 'api = FastAPI()' },
    ],
    [
      'sh -c python3 manage.py migrate --noinput; exec "$@" sh python3 manage.py runserver --noreload 127.0.0.1:{port}',
      { 'manage.py': '', 'a/settings.py': SQLITE },
    ],
    [
      'python3 manage.py runserver --noreload 127.0.0.1:{port}',
      { 'manage.py': '', 'a/settings.py': `${SQLITE}\ndj_database_url.config()` },
    ],
    ['ruby a.rb', { 'a.rb': 'WEBrick::HTTPServer.new', 'b.rb': '' }],
    ['sh -c touch .env; exec "$0" a', { 'go.mod': 'require github.com/joho/godotenv', a: ELF }],
    ['site dist', { 'bundle.js': '', 'dist/index.html': '' }],
    ['site _build/html', { 'conf.py': '', '_build/html/index.html': '' }],
    ['site docs', { 'docs/index.htm': '' }],
    ['site _site', { '_config.yml': '', 'index.html': '---\n---', '_site/index.html': '' }],
  ])('starts %s (%#)', (line, files) => {
    expect(lineOf(files)).toBe(line);
  });

  const listing = scripts({ start: 'node a.js' }, { dependencies: { a: '1' } });

  it.each<[RegExp, Files]>([
    [/&& pnpm install\)/, { ...listing, 'pnpm-lock.yaml': '' }],
    [/&& yarn install\)/, { ...listing, 'yarn.lock': '' }],
    [/&& bun install\)/, { ...listing, 'bun.lockb': '' }],
    [/enableGlobalCache false/, { ...listing, '.pnp.cjs': '"packageLocation": "../../a.zip/"' }],
    [/\.next is not built.*npm run build/, scripts({ start: 'next start', build: 'next build' })],
    [/deno task build/, { 'deno.json': '{"tasks":{"start":"./a","build":"deno compile"}}' }],
    [/a\.js is not built.*npm run build/, scripts({ start: 'node dist/a.js', build: 'tsc' })],
    [/not built.*go build/, { 'go.mod': '', 'main.go': '', 'index.html': '' }],
    [/not built.*jekyll build/, { '_config.yml': '', 'index.html': '---\n---' }],
    [
      /it contains api, web\. .*mesh run shop \S+\/api$/,
      { 'api/app.py': '', 'web/index.html': '' },
    ],
    [
      /it contains apps\/web\. /,
      {
        Makefile: '',
        'pnpm-workspace.yaml': 'packages: [apps/*]',
        'apps/web/package.json': '{"scripts":{"start":"node a.js"}}',
        'apps/kit/package.json': '{"main":"a.js","scripts":{"dev":"tsc -w"}}',
      },
    ],
    [/line 1 is not "NAME: COMMAND"/, { Procfile: 'web node a.js\nworker: node b.js' }],
    [/go build -o bin\/a\)/, { Procfile: 'web: bin/a', 'go.mod': '', 'a.go': '' }],
    [/mvn -DskipTests package/, { Procfile: 'web: java -jar target/*.jar', 'pom.xml': '' }],
    [/npm install\)/, scripts({ start: 'ng serve' }, { devDependencies: { '@angular/cli': '1' } })],
    [/npm install\)/, scripts({ start: 'tsx a.ts' }, { devDependencies: { tsx: '1' } })],
    [/-o bin\/ \.\/cmd\/\.\.\./, { 'go.mod': '', 'store.go': '', 'cmd/a/main.go': '' }],
    [/not built.*&& make\)/, { Makefile: '', 'a.c': '', 'index.html': '' }],
    [/several programs \(a, b\)/, { Makefile: '', 'a.c': '', a: ELF, b: ELF }],
    [/go build -o server \*\.go/, { 'main.go': '' }],
    [/cp 'my page\.html' index\.html/, { 'my page.html': '' }],
    [/web: tool serve 'a b'$/, { Dockerfile: 'ENTRYPOINT ["tool"]\nCMD ["serve", \\\n "a b"]' }],
    [/line 1\); the line has a Markdown code fence/, { 'package.json': '```json\n{}\n```' }],
    [/it is empty/, { 'package.json': '' }],
    [/arguments belong in "args"/, { 'mesh.json': '{"runtime": {"command": "node a.js"}}' }],
    [/UTF-16/, { Procfile: 'web: sh a.sh', 'a.sh': Buffer.from('\uFEFFecho', 'utf16le') }],
  ])('refuses a project with the message %s', (words, files) => {
    expect(refusalOf(files)).toMatch(words);
  });

  it('suggests a Procfile line for migrations, unless the start is configured explicitly', () => {
    expect(found({ 'main.py': 'app = FastAPI()', 'alembic/env.py': '' }).notes).toEqual([
      expect.stringContaining(
        'web: alembic upgrade head && exec python3 -m uvicorn main:app --port $PORT',
      ),
    ]);
    expect(found({ 'mesh.json': '{}' }).notes).toBeUndefined();
  });

  it("loads Yarn's Plug'n'Play map, and finds programs in its archives", () => {
    const { manifest, needed } = found({
      ...scripts({ start: 'tool serve' }, { dependencies: { '@a/b': '1' } }),
      '.pnp.cjs': '',
      '.yarn/cache/a.zip': '',
      'yarn.lock': '"@a/b@npm:1":\n  bin:\n    tool: ./cli.js\n',
    });
    expect(needed).toEqual(['.pnp.cjs', '.yarn/cache']);
    expect(manifest.runtime?.env?.['NODE_OPTIONS']).toBe('--require "{dir}/.pnp.cjs"');
    expect(manifest.runtime?.args?.[1]).toMatch(/^exec node -e .* @a\/b\/cli\.js serve$/);
  });

  it.each(Object.entries(TEXT_ENCODINGS))('reads files that are saved as %s', (_, save) => {
    const samples: Record<string, string>[] = [
      { Procfile: 'web: node a.js\nworker: node b.js\n' },
      { 'package.json': '{\n"version": "1.2.3",\n"scripts": {"start": "node a.js"}}\n' },
      { 'mesh.json': '{ // ours\n"runtime": {"command": "a"},\n}\n' },
      { 'deno.json': '{\n"tasks": {"start": "deno run a.ts"}}\n' },
      { 'app.py': 'import streamlit\n', 'pyproject.toml': '[project]\nversion = "1.2.3"\n' },
    ];
    for (const [index, files] of samples.entries()) {
      const saved = Object.entries(files).map(([name, text]) => [name, save(text)]);
      put(folder.file(`clean-${index}`), files);
      put(folder.file(`saved-${index}`), Object.fromEntries(saved));
      expect(findStart(folder.file(`saved-${index}`), 'shop')).toEqual(
        findStart(folder.file(`clean-${index}`), 'shop'),
      );
    }
  });
});

describe('a script without the executable bit', () => {
  const SCRIPT = '#!/usr/bin/env sh\nif true; then\n  echo "up $1"\nfi\n';
  const run = ({ manifest: { runtime } }): string =>
    execFileSync(
      runtime.command,
      runtime.args.map((one) => one.replace('{dir}', folder.path)),
      { cwd: folder.path, encoding: 'utf8' },
    );

  it.each([
    ['line ends of two kinds', '#!/bin/sh\nif true; then\r\n  echo up\r\nfi\n'],
    ['a space behind a backslash', '#!/bin/sh\necho \\ \n  up\n'],
    ['a space behind the end of a here-document', '#!/bin/sh\ncat <<END\nup\nEND \ntrue\n'],
  ])('runs despite %s, with a note', (_, text) => {
    const start = found({ 'start.SH': text });
    expect([run(start), start.notes?.length]).toEqual(['up\n', 1]);
  });

  it.each([
    [/line 2; the line has a no-break space/, 'true\necho\u00A0up'],
    [/line 1; the line has curly quotes/, 'echo “up”'],
    [/line 2 is not UTF-8/, Buffer.from('# é\necho é', 'latin1')],
    [/^$/, 'echo "it’s\u00A0up" # it’s\ncut -d\\ \n  cat'],
  ])('gets a note that matches %s', (words, text) => {
    expect(found({ 'start.sh': text }).notes?.join() ?? '').toMatch(words);
  });

  it.each(['UTF-8', 'UTF-8 with a mark', 'CRLF', 'CR'])('runs if it is saved as %s', (way) => {
    const scriptOnly = found({ 'start.sh': TEXT_ENCODINGS[way]?.(SCRIPT) ?? '' });
    expect(run(scriptOnly)).toBe('up \n');
    expect(scriptOnly.notes?.length).toBe(way === 'UTF-8' ? undefined : 1);
    expect(run(findStartOfFile(folder.file('start.sh'), 'shop') ?? scriptOnly)).toBe('up \n');
    for (const line of ['./start.sh 1', 'sh start.sh 1', 'true && A=b ./start.sh 1'])
      expect(run(found({ Procfile: `web: ${line}` }))).toBe('up 1\n');
    const own = { runtime: { command: '{dir}/start.sh', args: ['2'] } };
    expect(run(found({ 'mesh.json': JSON.stringify(own) }))).toBe('up 2\n');
  });
});
