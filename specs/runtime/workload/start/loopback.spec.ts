import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { findStart } from '../../../../runtime/workload/start-command.ts';
import { put } from '../../../support/scratch.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();

function runtimeOf(files: Record<string, string>) {
  put(folder.path, files);
  const { command, args = [], env } = findStart(folder.path, 'shop').manifest.runtime ?? {};
  return { line: [command, ...args].join(' ').replace(/^sh -c (?:exec )?/, ''), env };
}
const lineOf = (line: string, files = {}): string =>
  runtimeOf({ Procfile: `web: ${line}`, ...files }).line;

describe('a server that would listen on all addresses', () => {
  it.each([
    ['next start', 'next start --hostname 127.0.0.1'],
    ['npx next start -p $PORT', 'npx next start --hostname 127.0.0.1 -p $PORT'],
    ['pnpm exec next start', 'pnpm exec next start --hostname 127.0.0.1'],
    ['npx --yes next start', 'npx --yes next start --hostname 127.0.0.1'],
    [
      'streamlit run a.py',
      'streamlit run --server.address ${STREAMLIT_SERVER_ADDRESS:-127.0.0.1} a.py',
    ],
    ['bundle exec rails s -p $PORT', 'bundle exec rails s -b ${BINDING:-127.0.0.1} -p $PORT'],
    ['bundle exec puma -p ${PORT:-3000}', 'bundle exec puma -b tcp://127.0.0.1:${PORT:-3000}'],
  ])('is bound to loopback: %s', (line, bound) => expect(lineOf(line)).toBe(bound));

  it.each([
    ['true && gunicorn a:b 2>&1', '', '--bind 127.0.0.1:80 a:b'],
    ['python3 -u -m gunicorn a', '--backlog 9', '-u -m gunicorn --bind 127.0.0.1:80 a'],
    ['env GUNICORN_CMD_ARGS="-w 2" gunicorn a', '', '--bind 127.0.0.1:80 a'],
    ['uv run gunicorn a', '--workers=2 --bind=0.0.0.0:8000', 'run gunicorn a'],
    ['gunicorn a', '-b :8000', 'a'],
  ])(
    'is bound to loopback in `%s` unless GUNICORN_CMD_ARGS=%j has an address',
    (line, variable, args) => {
      for (const program of ['gunicorn', 'python3', 'uv'])
        writeFileSync(folder.file(program), '#!/bin/sh\necho "$@"', { mode: 0o755 });
      const env = { PATH: `${folder.path}:/usr/bin:/bin`, PORT: '80', GUNICORN_CMD_ARGS: variable };
      expect(execFileSync('sh', ['-c', lineOf(line)], { env, encoding: 'utf8' })).toBe(`${args}\n`);
    },
  );

  it('is bound to loopback behind npm', () => {
    const files = { 'package.json': '{ "scripts": { "start": "true && next start" } }' };
    expect(lineOf('npm start', files)).toBe('npm start -- --hostname 127.0.0.1');
  });

  it('is bound to loopback through an environment variable', () => {
    expect(runtimeOf({ Procfile: 'web: node .next/standalone/server.js' }).env).toMatchObject({
      HOSTNAME: '127.0.0.1',
    });
  });

  it.each([
    'next start --hostname 10.0.0.0',
    'next start -H 0.0.0.0',
    'gunicorn -b 0.0.0.0:$PORT a:b',
    'gunicorn -b :$PORT a:b',
    'gunicorn --bind="[::]:${PORT}" a',
    'uvicorn a:b --host 0.0.0.0 --port $PORT',
    'python3 manage.py runserver 0.0.0.0:$PORT',
    'puma -b tcp://0.0.0.0:9000 -p $PORT',
    'env GUNICORN_CMD_ARGS="-w 2 --bind 0.0.0.0:$PORT" gunicorn a:b',
    'env BINDING=0.0.0.0 rails s',
    'gunicorn --bind 0.0.0.0:9000 a:b',
    'gunicorn --bind unix:a.sock a:b',
    'gunicorn -c own.py a:b',
    'echo next start',
    'node server.js --peer 0.0.0.0:$PORT',
  ])('is left unchanged if it has an explicit address or is not recognized: %s', (line) => {
    expect(lineOf(line, { 'own.py': 'bind = "10.1.1.1:80"' })).toBe(line);
  });

  it.each([
    ['gunicorn a:b', 'gunicorn.conf.py', 'bind = "0.0.0.0:" + os.environ["PORT"]'],
    ['gunicorn a:b', 'mesh.json', '{ "runtime": { "env": { "GUNICORN_CMD_ARGS": "-b :80" } } }'],
    ['gunicorn -c "python:config.gunicorn" a:b', 'config/gunicorn.py', 'bind = "0.0.0.0:8000"'],
    ['gunicorn --config=file:own.py a:b', 'own.py', 'bind = ["[::]:8000"]'],
    ['puma -C "$PWD/own.rb"', 'own.rb', 'bind "tcp://0.0.0.0:3000"'],
    ['puma -p $PORT', 'config/puma.rb', 'bind "tcp://0.0.0.0:#{ENV["PORT"]}"'],
    ['streamlit run a.py', '.streamlit/config.toml', '[server]\naddress = "0.0.0.0"'],
  ])('is left unchanged in `%s` if %s has an address', (line, file, text) => {
    expect(lineOf(line, { [file]: text })).toBe(line);
  });

  it.each([
    ['application.properties', 'server.address=0.0.0.0', undefined],
    ['src/main/resources/application.yml', 'server:\n  port: 1\n  address: 0.0.0.0', undefined],
    ['application.yml', 'server:\n  port: 1\nredis:\n  host: cache', '127.0.0.1'],
  ])('gets SERVER_ADDRESS only if %s has no address: %j', (file, text, address) => {
    const { env } = runtimeOf({ Procfile: 'web: java -jar a.jar', [file]: text });
    expect(env.SERVER_ADDRESS).toBe(address);
  });

  it('is left unchanged if mesh.json sets the command', () => {
    const manifest = JSON.stringify({ runtime: { command: 'next', args: ['start'] } });
    expect(runtimeOf({ 'mesh.json': manifest }).line).toBe('next start');
  });
});
