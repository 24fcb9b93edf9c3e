import { describe, expect, it } from 'vitest';
import { logLineText } from '../../../../machines/kernel/terminal-text.ts';
import { parseProject, readText } from '../../../../runtime/deploy/apps-file.ts';
import { draftProject } from '../../../../runtime/deploy/compose-file.ts';
import { hintFor } from '../../../../runtime/deploy/deployment-error.ts';
import { parseEnvFile } from '../../../../runtime/deploy/env-file.ts';
import { repairHead } from '../../../../runtime/edge/wire/response-head.ts';
import { plainJson, savedText } from '../../../../runtime/system/saved-text.ts';
import { pathWithNode } from '../../../../runtime/workload/find-programs.ts';
import { readProcfile } from '../../../../runtime/workload/procfile.ts';
import { IgnoreRules } from '../../../../runtime/workload/spore/ignore-rules.ts';
import { startedBy, withScriptsOf } from '../../../../runtime/workload/start-line.ts';
import { onLoopback } from '../../../../runtime/workload/start/loopback.ts';
import {
  IN_WORKSPACE,
  workspaceRoot,
  workspacesOf,
  yamlIn,
} from '../../../../runtime/workload/workspace.ts';
import { put, scratch } from '../../../support/scratch.ts';
import { finished } from '../../../support/watchdog.ts';

const NAME = 'a'.repeat(200);
const STARS = `${'*a'.repeat(20)}*b`;
const LONG = 1_000_000;
const lines = (count: number, line: (at: number) => string): string =>
  Array.from({ length: count }, (_, at) => line(at)).join('\n');
const coded = (code: string) => expect.objectContaining({ code });
const rules = (text: string) => new IgnoreRules(Buffer.from(text), '.gitignore', '');

describe('patterns', () => {
  it.each([STARS, '+(a|aa|+(a))b'])(
    'matches the workspace pattern %s without backtracking',
    (one) => {
      using folder = scratch();
      put(folder.path, {
        'package.json': JSON.stringify({ workspaces: [one] }),
        [`${NAME}/package.json`]: '{}',
        [`${NAME}b/package.json`]: '{}',
      });
      expect(finished(() => workspaceRoot(folder.file(NAME)))).toBeUndefined();
      expect(finished(() => workspacesOf(folder.path))).toEqual([`${NAME}b`]);
    },
  );

  it('matches ignore patterns without backtracking', () => {
    const [ignored, deep] = [rules(`${STARS}\n${'**/a/'.repeat(20)}b*`), 'a/'.repeat(100)];
    const paths = [NAME, `${NAME}b`, `${deep}c`, `${deep}b`];
    const verdicts = finished(() => paths.map((path) => ignored.ignores(path, false)));
    expect(verdicts).toEqual([undefined, true, undefined, true]);
    expect(() => rules('a'.repeat(4_097))).toThrow(coded('MESH_ERR_SPORE_UNREADABLE'));
  });

  it('matches the wildcards in a start command without backtracking', () => {
    using folder = scratch();
    put(folder.path, { [NAME]: '', [`${NAME}b`]: '' });
    const { needed } = finished(() => startedBy(folder.path, 'Procfile', `cat a${STARS}`));
    expect(needed).toEqual([`${NAME}b`]);
  });

  it('looks for a known server in a start command without backtracking', () => {
    const command = `${'A=python '.repeat(60)}serve`;
    expect(finished(() => onLoopback('/none', command))).toBe(command);
  });

  it('evaluates no workspace pattern when the server starts an instance', () => {
    using folder = scratch();
    // Evaluating this pattern throws.
    const about = { workspaces: ['{1..9999}'], engines: { node: process.version } };
    put(folder.path, { 'package.json': JSON.stringify(about), 'web/package.json': '{}' });
    put(folder.path, { 'web/node_modules/a/package.json': '{}' });
    const runtime = { command: 'sh', args: ['-c', IN_WORKSPACE, 'web', 'node', 'a.js'] };
    expect(() => workspaceRoot(folder.file('web'))).toThrow(coded('MESH_ERR_SPORE_UNREADABLE'));
    expect(pathWithNode(folder.path, { ...runtime, env: { PATH: '/none' } })).toMatch(/:\/none$/);
  });

  it('reads a limited amount of package.json when the server starts an instance', () => {
    using folder = scratch();
    const names = Array.from({ length: 20_000 }, (_, at) => [`${at}/../a`, '1']);
    const large = JSON.stringify({ dependencies: Object.fromEntries(names) });
    put(folder.path, { 'package.json': large, 'node_modules/a/package.json': large });
    const runtime = { command: 'node', env: { PATH: '/none' } };
    expect(finished(() => pathWithNode(folder.path, runtime))).toMatch(/:\/none$/);
  });
});

describe('parsers', () => {
  const spaces = ' '.repeat(LONG);
  const returns = `${'\r'.repeat(LONG)}a`;
  const env = (text: string) => parseEnvFile(text, '.env').variables['A'];
  const logTail = ['error load '.repeat(LONG / 10), 'A_'.repeat(LONG)];
  const scripts = { a: `${'yarn a && '.repeat(100)}b` };
  it.each([
    [
      'scripts that call each other',
      () => withScriptsOf({ scripts }, 'yarn a', /yarn/).at(-1),
      'b',
    ],
    [
      'a status line',
      () => repairHead(`HTTP/1.1 200${spaces}a${spaces}\rb\n\n`),
      'an invalid status line',
    ],
    [
      'a header',
      () => repairHead(`HTTP/1.1 200\na${spaces}b\n\n`),
      'a header line without a colon',
    ],
    ['a log line', () => logLineText(returns).at(-1), 'a'],
    ['the log of a failed deployment', () => hintFor({ message: '', logTail }), {}],
    ['line endings', () => savedText(Buffer.from(returns), 'file').length, LONG + 1],
    ['unclosed JSON comments', () => plainJson('/* '.repeat(LONG)).at(-2), '*'],
    ['an unclosed JSON string', () => plainJson('"\\'.repeat(LONG)).length, 2 * LONG],
    ['unclosed braces in .env', () => env(`A=${'${'.repeat(100_000)}`).length, 200_000],
    ['multi-line values in .env', () => env('A=`\n`\n'.repeat(60_000)), '\n'],
  ])('reads %s in one pass', (_, read, expected) => {
    expect(finished(read)).toEqual(expected);
  });
});

describe('limits', () => {
  const INVALID = coded('MESH_ERR_CLI_PROJECT_INVALID');

  it('refuses a project with more than 1,000 apps, and orders the longest possible chain', () => {
    const chain = (count: number) =>
      lines(
        count,
        (at) => `[apps.a${at}]\nsource="."\nafter=[${at < count - 1 ? `"a${at + 1}"` : ''}]`,
      );
    expect(parseProject(chain(1_000), 'apps.toml').size).toBe(1_000);
    for (const count of [1_001, 10_000])
      expect(() => parseProject(chain(count), 'apps.toml')).toThrow(INVALID);
  });

  it('refuses an oversized project or compose file without reading all of it', async () => {
    await expect(readText('/dev/zero')).rejects.toEqual(INVALID);
    expect(() => parseProject(`[apps]\n#${'a'.repeat(4 * 2 ** 20)}`, 'apps.toml')).toThrow(INVALID);
    expect(() => draftProject(`services: {}\n#${'a'.repeat(2 ** 20)}`, 'compose.yml')).toThrow(
      INVALID,
    );
    const many = `services:\n${lines(1_001, (at) => `  a${at}: {}`)}`;
    expect(() => draftProject(many, 'compose.yml')).toThrow(INVALID);
  });

  it.each([
    [
      'merge keys',
      `a0: &a0 {b: c}\n${lines(40, (at) => `a${at + 1}: &a${at + 1} {<<: [*a${at}, *a${at}]}`)}`,
    ],
    ['a long value', `a: &a ${'a'.repeat(100_000)}\nb: [${'*a,'.repeat(20)}]`],
  ])('refuses YAML aliases that multiply %s', (_, aliases) => {
    using folder = scratch();
    const text = `${aliases}\nservices: {}`;
    put(folder.path, { 'a.yaml': text });
    expect(() => finished(() => draftProject(text, 'compose.yml'))).toThrow(INVALID);
    expect(finished(() => yamlIn(folder.path, 'a.yaml'))).toEqual({});
  });

  it.each([
    ['64 KiB', (more: number) => `web: ${'a'.repeat(65_531 + more)}`],
    ['100 process types', (more: number) => lines(100 + more, (at) => `p${at}: a`)],
  ])('refuses a Procfile with more than %s', (_, textOf) => {
    using folder = scratch();
    put(folder.path, { Procfile: textOf(0) });
    expect(readProcfile(folder.path)?.notes).toEqual([]);
    put(folder.path, { Procfile: textOf(1) });
    expect(() => readProcfile(folder.path)).toThrow(coded('MESH_ERR_SPORE_TOO_LARGE'));
  });
});
