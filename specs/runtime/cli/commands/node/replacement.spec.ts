import { execFileSync } from 'node:child_process';
import { afterEach, expect, it, vi } from 'vitest';
import { replacementOf } from '../../../../../runtime/cli/commands/node/replacement.ts';
import { configurationOf } from '../../../../../runtime/cli/commands/up/configuration.ts';
import { loadSettings } from '../../../../../runtime/cli/config.ts';
import { put, scratch } from '../../../../support/scratch.ts';

afterEach(() => void vi.unstubAllEnvs());

const withOptions = (options) => replacementOf('beta', { options, variables: {}, file: null });

it('configurationOf records options, variables and mesh.toml, but no invitation or comment', async () => {
  using folder = scratch();
  put(folder.path, { 'mesh.toml': '# token: abc\nlisten = [":80"] # abc\n' });
  vi.stubEnv('MESH_ID', 'office');
  vi.stubEnv('MESH_HOME', folder.path);
  const path = folder.file('mesh.toml');
  const options = { config: path, join: 'mesh1.abc', name: 'beta', port: '81', announce: true };
  const configuration = configurationOf({ options }, await loadSettings(options, 'up'));
  expect(configuration).toEqual({
    options: { port: '81', announce: true },
    variables: { MESH_ID: 'office' },
    file: { path, text: 'listen = [ ":80" ]' },
  });
  expect(replacementOf('beta', configuration)).toEqual({
    words: ['--port', '81', '--announce'],
    steps: [expect.stringContaining('export MESH_ID=office'), expect.stringContaining(path)],
  });
});

it('configurationOf does not block on a named pipe that was already read', () => {
  using folder = scratch();
  const projectFile = folder.file('pipe');
  execFileSync('mkfifo', [projectFile]);
  expect(configurationOf({ options: {} }, { sources: {}, projectFile }).file).toBeNull();
});

it('replacementOf quotes options for the shell', () => {
  expect(withOptions({ listen: '[::]:80, 127.0.0.2:81', email: "o'x@example.com" })).toEqual({
    words: ['--listen', "'[::]:80, 127.0.0.2:81'", '--email', `'o'\\''x@example.com'`],
    steps: [],
  });
});

it.each([
  ['listen', ':80,10.0.0.2:443'],
  ['certificate', '/etc/site.crt:/etc/site.key'],
  ['acme-eab-key-file', '/etc/eab'],
])('replacementOf leaves all options to the operator if one of them is --%s %s', (flag, value) => {
  expect(withOptions({ port: '81', [flag]: value })).toEqual({
    words: [],
    steps: [expect.stringContaining(`--port 81 --${flag} ${value}`)],
  });
});

it('replacementOf reminds the operator to set options if the server stored none', () => {
  expect(replacementOf('beta', undefined)).toEqual({
    words: [],
    steps: [expect.stringContaining('--listen')],
  });
});
