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
    ['next start -H 0.0.0.0', 'next start -H 127.0.0.1'],
    ['true && gunicorn a:b 2>&1', 'true && gunicorn --bind 127.0.0.1:${PORT:-8000} a:b 2>&1'],
    ['gunicorn -b :$PORT a:b', 'gunicorn -b 127.0.0.1:$PORT a:b'],
    [
      'python -m gunicorn --bind="[::]:${PORT}" a',
      'python3 -m gunicorn --bind="127.0.0.1:${PORT}" a',
    ],
    ['uvicorn a:b --host 0.0.0.0 --port $PORT', 'uvicorn a:b --host 127.0.0.1 --port $PORT'],
    ['python manage.py runserver 0.0.0.0:$PORT', 'python3 manage.py runserver 127.0.0.1:$PORT'],
    ['uv run gunicorn -b 0.0.0.0:$PORT a:b', 'uv run gunicorn -b 127.0.0.1:$PORT a:b'],
    ['python3 -u -m gunicorn -b :$PORT a', 'python3 -u -m gunicorn -b 127.0.0.1:$PORT a'],
    ['pnpm exec next start', 'pnpm exec next start --hostname 127.0.0.1'],
    ['npx --yes next start', 'npx --yes next start --hostname 127.0.0.1'],
    ['streamlit run a.py', 'streamlit run --server.address 127.0.0.1 a.py'],
    ['bundle exec rails s -p $PORT', 'bundle exec rails s -b 127.0.0.1 -p $PORT'],
    ['bundle exec puma -p ${PORT:-3000}', 'bundle exec puma -b tcp://127.0.0.1:${PORT:-3000}'],
  ])('is bound to loopback: %s', (line, bound) => expect(lineOf(line)).toBe(bound));

  it('is bound to loopback behind npm', () => {
    const files = { 'package.json': '{ "scripts": { "start": "true && next start" } }' };
    expect(lineOf('npm start', files)).toBe('npm start -- --hostname 127.0.0.1');
  });

  it('is bound to loopback by its variable', () => {
    expect(runtimeOf({ Procfile: 'web: node .next/standalone/server.js' }).env).toMatchObject({
      HOSTNAME: '127.0.0.1',
    });
  });

  it.each([
    'next start --hostname 10.0.0.0',
    'gunicorn --bind 0.0.0.0:9000 a:b',
    'gunicorn --bind unix:a.sock a:b',
    'gunicorn -c own.py a:b',
    'echo next start',
    'node server.js --peer 0.0.0.0:$PORT',
  ])('keeps an address that was chosen, and other programs: %s', (line) => {
    expect(lineOf(line, { 'own.py': 'bind = "10.1.1.1:80"' })).toBe(line);
  });

  it('keeps the command of mesh.json', () => {
    const manifest = JSON.stringify({ runtime: { command: 'next', args: ['start'] } });
    expect(runtimeOf({ 'mesh.json': manifest }).line).toBe('next start');
  });
});
