import { readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { parseProject, serializeProject, readText } from '../../../runtime/deploy/apps-file.ts';
import { scratch } from '../../support/scratch.ts';
import { errorWith } from '../../support/thrown-code.ts';

const app = (name, lines = '') => `[apps.${name}]\nsource = "."\n${lines}\n`;

describe('parseProject', () => {
  it.each([
    [/"shpo".*shop\?/, app('shop') + app('a', 'after = ["shpo"]')],
    [
      'circular dependency: b after c after b',
      app('a', 'after = ["b"]') + app('b', 'after = ["c"]') + app('c', 'after = ["b"]'),
    ],
    ['circular dependency: a after a', app('a', 'after = ["a"]')],
    [
      /x\.example.* a .* b\b/,
      app('a', 'hosts = ["x.example"]') + app('b', 'hosts = ["X.example./"]'),
    ],
    ['host name', app('a', 'hosts = ["https://x.example"]')],
    [/"host".*hosts\?/, app('a', 'host = "x.example"')],
    ['apps.Shop: ', app('Shop')],
    ['apps.a.source: ', '[apps.a]'],
    ['env.PORT: ', app('a', 'env.PORT = 1')],
    [/env\.V: .*quoted/, app('a', 'env.V = 1.10')],
    ['without a value', app('a', 'secrets = ["A=b"]')],
    [/\bA .*env.*secrets/, app('a', 'secrets = ["A"]\nenv.A = "b"')],
    ['max', app('a', 'instances = { min = 2, max = 1 }')],
    ['line 4', app('a') + app('a')],
    ['mesh convert', 'services:\n  a: {}'],
    ['[apps.shop]', ''],
  ])('refuses an invalid file with the message %s', (message, text) => {
    expect(() => parseProject(text, 'apps.toml')).toThrow(
      errorWith('MESH_ERR_CLI_PROJECT_INVALID', message),
    );
  });

  it.each(['utf8', 'utf16le'])('reads %s with a byte order mark and CRLF', async (encoding) => {
    using dir = scratch();
    const text = app('a', 'env.TEXT = """ä\nb"""').replaceAll('\n', '\r\n');
    writeFileSync(dir.file('apps.toml'), `\uFEFF${text}`, encoding);
    expect(parseProject(await readText(dir.file('apps.toml')), '').get('a').env).toEqual({
      TEXT: 'ä\nb',
    });
  });

  it('parses the example in the manual, and round-trips it through serializeProject', () => {
    const page = readFileSync(new URL('../../../docs/projects.md', import.meta.url), 'utf8');
    const project = parseProject(/toml apps.toml\n([^`]*)/.exec(page)[1], '');
    expect([...project.keys()]).toEqual(['db', 'shop', 'report']);
    const text = serializeProject([...project].map(([name, fields]) => ({ app: name, fields })));
    expect(parseProject(text, '')).toEqual(project);
  });
});
