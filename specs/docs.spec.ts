/** The documents say what is so: their snippets, links, commands and examples. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, normalize } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parse as parseToml } from 'smol-toml';
import { describe, expect, it } from 'vitest';
import { parseManifestSource } from '../machines/workload/manifest.schema.ts';
import { COMMANDS } from '../runtime/cli/command-table.ts';
import { parseProjectFile } from '../runtime/cli/config.schema.ts';
import { ALIASES, synonymsOf } from '../runtime/cli/aliases.ts';
import { commandsPage } from './support/docs/commands-page.ts';
import { withFailureTable } from './support/docs/failure-table.ts';
import { anchorsOf, blocksOf, linksOf, type Block } from './support/docs/markdown.ts';
import { runDocument } from './support/docs/run-document.ts';
import { stepsOf } from './support/docs/transcript.ts';
import { scratch } from './support/scratch.ts';
import { loadProject } from './support/tidy/project.ts';

const root = fileURLToPath(new URL('..', import.meta.url));
const { files } = await loadProject(root);
// docs/api is generated, and specs/deep/api-reference.spec.ts checks it.
const documents = files.filter(({ path }) => path.endsWith('.md') && !path.startsWith('docs/api/'));
const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const { scripts } = JSON.parse(read('package.json')) as { scripts: Record<string, string> };

/** Languages that are checked, and those that are only shown. */
const LANGUAGES = [
  'sh',
  'console',
  'ts',
  'js',
  'python',
  'go',
  'json',
  'toml',
  'yaml',
  'ini',
  'nginx',
  'mermaid',
  'text',
];

/** Faults of one block that need no running. */
function faultOf(block: Block): string | undefined {
  const { language, path, text } = block;
  if (!LANGUAGES.includes(language)) return `language "${language}" is none of ${LANGUAGES.join()}`;
  if (block.options['norun'] === '') return 'norun needs its reason';
  try {
    if (language === 'json') JSON.parse(text);
    if (language === 'toml') parseToml(text);
    if (language === 'sh' || language === 'console') stepsOf(block);
  } catch (cause) {
    return String(cause);
  }
  if (language === 'js' && path === undefined && !block.options['norun'])
    return 'js names no file for the reader to make';
  if (language !== 'ts' || (path === undefined && block.options['norun'])) return undefined;
  if (!path?.startsWith('specs/examples/')) return 'ts names no file below specs/examples/';
  if (!existsSync(join(root, path))) return `${path} does not exist`;
  return read(path).trim() === text.trim() ? undefined : `differs from ${path}`;
}

const faultsOf = (markdown: string): string[] =>
  blocksOf(markdown).flatMap((block) => {
    const fault = faultOf(block);
    return fault === undefined ? [] : [`line ${block.line}: ${fault}`];
  });

function brokenLinksOf(path: string, markdown: string): string[] {
  return linksOf(markdown)
    .filter(({ target }) => !/^https?:/.test(target))
    .filter(({ target }) => {
      const [file = '', anchor] = target.split('#');
      const to = normalize(join(dirname(path), file));
      if (file !== '' && !existsSync(join(root, to))) return true;
      return anchor !== undefined && !anchorsOf(file === '' ? markdown : read(to)).has(anchor);
    })
    .map(({ target, line }) => `line ${line}: ${target}`);
}

/** Sources named in running text that no file of the project is. */
function absentSourcesOf(markdown: string): string[] {
  const named = [...markdown.matchAll(/`([\w./-]+\.(?:ts|mjs))`/g)].map(([, name = '']) => name);
  return named.filter((name) => !files.some(({ path }) => `/${path}`.endsWith(`/${name}`)));
}

describe.each(documents)('$path', ({ path, text }) => {
  it('has snippets that are checked', () => {
    expect(faultsOf(text)).toEqual([]);
  });

  it('has no broken links', () => {
    expect(brokenLinksOf(path, text)).toEqual([]);
  });

  it('names sources that exist', () => {
    expect(absentSourcesOf(text)).toEqual([]);
  });
});

it('names only npm scripts that exist, in documents, hints and comments', () => {
  const absent = files.flatMap(({ path, text }) =>
    [...text.matchAll(/npm run (?:-s )?([a-z:]+)/g)]
      .filter(([, name = '']) => !(name in scripts))
      .map(([words]) => `${path}: ${words}`),
  );
  expect(absent).toEqual([]);
});

/**
 * A command that fetches one of our packages from a registry, where anybody could register the name.
 * `npx mycelium-actors` is allowed, because it runs the command of the installed package.
 */
const INSTALL_BY_NAME =
  /\b(?!npx (?:--no -- )?mycelium-actors(?!@))(?:(?:npm|pnpm|yarn|bun)(?: global)? (?:install|i|add|update|exec|dlx)|npx|bunx)(?: [\w@=.-]+)* mycelium-(?:mesh|actors)(?![\w-])/;

it('never installs our packages by name, in documents, recipes or help texts', () => {
  const found = files
    .filter(({ path }) => !path.endsWith('.spec.ts'))
    .flatMap(({ path, lines }) =>
      lines.filter((line) => INSTALL_BY_NAME.test(line)).map((line) => `${path}: ${line}`),
    );
  expect(found).toEqual([]);
});

it.each([
  ['npm install --global mycelium-mesh', true],
  ['pnpm add xstate mycelium-actors@latest', true],
  ['npx mycelium-mesh up', true],
  ['npx --yes mycelium-actors journal ls', true],
  ['npx mycelium-actors@latest journal ls', true],
  ['npx mycelium-actors journal ls', false],
  ['npm install -g ./mycelium-mesh-0.2.0.tgz', false],
])('recognizes an install by name in "%s": %s', (line, isByName) => {
  expect(INSTALL_BY_NAME.test(line)).toBe(isByName);
});

/** Paths of the leaves of a manifest, with their defaults as JSON. */
function fieldsOf(value: object, prefix = ''): [path: string, value: string][] {
  return Object.entries(value).flatMap(([key, inner]: [string, unknown]) =>
    typeof inner === 'object' && inner !== null && !Array.isArray(inner) && inner !== EMPTY_ENV
      ? fieldsOf(inner, `${prefix}${key}.`)
      : [[`${prefix}${key}`, JSON.stringify(inner)] as [string, string]],
  );
}
const EMPTY_ENV = {};

describe('the reference', () => {
  const manifest = read('docs/configuration.md');
  const required = { name: 'a', version: '1.0.0' };

  it('lists every field of the manifest with its default', () => {
    const defaults = parseManifestSource(required);
    const rows = fieldsOf({ ...defaults, runtime: { ...defaults.runtime, env: EMPTY_ENV } })
      .filter(([field]) => !(field in required))
      .map(([field, value]) => `| \`${field}\` | \`${value}\` |`);
    expect(rows.filter((row) => !manifest.includes(row))).toEqual([]);
  });

  it('matches the command table for every command', async () => {
    const page = commandsPage(read('docs/commands.md'));
    await expect(page).toMatchFileSnapshot(join(root, 'docs/commands.md'));
  });

  it("matches the runtime's table of failures", async () => {
    const page = withFailureTable(read('docs/actor-model.md'));
    await expect(page).toMatchFileSnapshot(join(root, 'docs/actor-model.md'));
  });

  it('mentions no command that does not exist', () => {
    const named = documents.flatMap(({ text }) =>
      [...text.matchAll(/`mesh (?!needs Node)([a-z]+)/g)].map(([, name = '']) => name),
    );
    const withSynonyms = COMMANDS.flatMap(({ name }) => {
      const [first = '', ...rest] = name.split(' ');
      return [first, ...synonymsOf(first)].map((word) => [word, ...rest].join(' '));
    });
    const known = [...withSynonyms, ...Object.keys(ALIASES)];
    const words = new Set(known.map((name) => name.split(/[ :]/)[0]));
    expect(named.filter((name) => !words.has(name))).toEqual([]);
  });

  it('lists exactly the settings that the mesh has', () => {
    const page = read('docs/configuration.md').split('\n## Server configuration')[1] ?? '';
    let error = '';
    try {
      parseProjectFile('no_setting_is_called_so = 1', 'mesh.toml');
    } catch (thrown) {
      error = String(thrown);
    }
    const known = /valid keys: ([^)]+)/.exec(error)?.[1]?.split(', ') ?? [];
    const listed = [...page.matchAll(/^\| ((?:`[a-z_]+`(?:, )?)+) \|/gm)].flatMap(([, cell = '']) =>
      cell.replaceAll('`', '').split(', '),
    );
    expect(listed.toSorted()).toEqual(known.toSorted());
    const [example] = blocksOf(page).filter(({ language }) => language === 'toml');
    expect(parseProjectFile(example?.text ?? '', 'mesh.toml')).toHaveProperty('listen');
  });
});

describe('the threat model', () => {
  const lines = read('SECURITY.md').split('\n');
  const provenBy = (line: string) => [...line.matchAll(/\]\((?:\.\.\/)*(specs\/\S+) "([^"]+)"\)/g)];

  it('cites an existing spec title for every mitigation', () => {
    const rows = lines.filter((line) => /^\| (?!What |Attack |-)/.test(line));
    expect(rows.length).toBeGreaterThan(10);
    expect(rows.filter((row) => provenBy(row).length === 0)).toEqual([]);
    const named = lines.flatMap(provenBy);
    const absent = named.filter(([, path = '', title = '']) => !read(path).includes(title));
    expect(absent.map(([link]) => link)).toEqual([]);
  });
});

it('names a spec of `npm test` for each guarantee', () => {
  const list = /## Guarantees\n\n[^\n]*\n\n([\s\S]*?)\n\n/.exec(read('docs/concepts.md'));
  const guarantees = (list?.[1] ?? '').split(/^- /m).slice(1);
  expect(guarantees.length).toBeGreaterThan(5);
  const unshown = guarantees.filter((text) => !/specs\/(?!deep|scenarios)\S+\.spec\.ts/.test(text));
  expect(unshown).toEqual([]);
});

it("lists every page of the manual in the README, whose table is the site's sidebar", () => {
  const listed = linksOf(read('README.md').split('\n## Manual\n')[1]).map(({ target }) => target);
  const pages = documents.map(({ path }) => path).filter((path) => path.startsWith('docs/'));
  expect(pages.filter((path) => !listed.includes(path))).toEqual([]);
});

it('gives each release in the changelog a date', () => {
  for (const heading of read('CHANGELOG.md').match(/^## (?!Unreleased$).*/gm))
    expect(heading).toMatch(/^## \d+\.\d+\.\d+ - \d{4}-\d\d-\d\d$/);
});

it('quotes the tutorial on live actors in the README', () => {
  const excerpt = blocksOf(read('README.md')).find(({ path }) => path === 'server.js');
  const lines = excerpt.text.split('\n').map((line) => line.replace(/;$| \/\/.*/, '').trim());
  expect(lines.filter((line) => !read('docs/live-actors.md').includes(line))).toEqual([]);
});

it.each(['docs/protocols.md', 'README.md'])('%s runs only specs that exist', (page) => {
  const specs = files.filter(({ path }) => path.endsWith('.spec.ts'));
  const commands = [...read(page).matchAll(/`npx vitest run ([^`]+?)(?: -t (\w+))?`/g)];
  expect(commands.length).toBeGreaterThan(0);
  for (const [command, filters, title = ''] of commands)
    for (const filter of filters.split(' ')) {
      const found = specs.filter(({ path, text }) => path.includes(filter) && text.includes(title));
      expect(found.length, command).toBe(1);
    }
});

it.each(['docs/benchmarks.md', 'README.md'])('%s quotes the measured figures', (path) => {
  const measured = read('specs/benches/figures.tsv')
    .split('\n')
    .map((line) => line.split('\t'))
    .map(([bench, , ours, , , rival]) => `${bench} ${ours} ${rival}`);
  const valueOf = (cell) => /[\d,.]+(?= \w*µ?s?\**$|\**$)/.exec(cell)?.[0].replaceAll(',', '');
  const quoted = [
    ...read(path).matchAll(/\| ([^|]+) \| ([^|]+) \| `npm run bench -- ([\w-]+)` \|$/gm),
  ].map(([, ours, rival, bench]) => `${bench} ${valueOf(ours)} ${valueOf(rival)}`);
  expect(quoted.length).toBeGreaterThan(3);
  expect(quoted.filter((row) => !measured.includes(row))).toEqual([]);
});

describe('the checks of documents', () => {
  it.each([
    ['an unknown language', '```bash\nls\n```'],
    ['no language', '```\nls\n```'],
    ['broken JSON', '```json\n{"a":}\n```'],
    ['broken TOML', '```toml\na =\n```'],
    ['an example without a source file', '```ts\nconst a = 1;\n```'],
    ['an example that differs', '```ts specs/examples/absent.ts\nconst a = 1;\n```'],
    ['a script without a source file', '```js\na();\n```'],
    ['output before a command', '```console\nhello\n```'],
    ['a norun without a reason', '```sh norun=""\nls\n```'],
  ])('detect %s', (_, markdown) => {
    expect(faultsOf(`\n${markdown}\n`)).toHaveLength(1);
  });

  it('detect a link to a missing file or heading', () => {
    const markdown = '# A b\n[x](absent.md) [y](#a-b) [z](#c) [w](specs/docs.spec.ts)\n';
    expect(brokenLinksOf('README.md', markdown)).toEqual(['line 2: absent.md', 'line 2: #c']);
  });
});

describe('absentSourcesOf', () => {
  it('finds a file that was moved or renamed', () => {
    const text = 'Read `tidy.spec.ts`, `specs/docs.spec.ts`, `x.actor.md` and `gone/tidy.spec.ts`.';
    expect(absentSourcesOf(text)).toEqual(['gone/tidy.spec.ts']);
  });
});

describe('runDocument', () => {
  const run = async (markdown: string): Promise<string[]> => {
    using folder = scratch();
    const env = { PATH: process.env['PATH'] ?? '', LC_ALL: 'C.UTF-8' };
    return await runDocument(markdown, { cwd: folder.path, env, replace: { PORT: '4711' } });
  };

  it('keeps variables and files from block to block', async () => {
    const markdown = [
      '```json a/b.json\n{ "c": 1 }\n```',
      '```sh\nD=$(cat a/b.json)\n```',
      '```console\n$ echo "$D PORT" \\\n  here\n{ "c": 1 } 4711 here\n$ printf "x\\ny\\nz"\n…\nz\n```',
    ].join('\n');
    expect(await run(markdown)).toEqual([]);
  });

  it.each([
    ['different output', '```console\n$ echo hello\nhallo\n```', 'found:\nhello'],
    ['more output', '```console\n$ printf "a\\nb\\n"\na\n```', 'found:\na\nb'],
    ['less output', '```console\n$ echo a\na\nb\n```', 'found:\na'],
    ['a failing command', '```sh\nfalse\n```', 'exit code 1'],
    ['an unexpected success', '```sh exit=3\ntrue\n```', 'exit code 0'],
    ['a background program that exits', '```sh background="ready"\ntrue\n```', 'ended before'],
  ])('reports %s', async (_, markdown, fault) => {
    expect(await run(markdown)).toEqual([expect.stringContaining(fault)]);
  });

  it('accepts tables whose column widths differ', async () => {
    expect(
      await run('```console\n$ printf "PID     PORT\\n12345   1\\n"\nPID  PORT\n…  1\n```'),
    ).toEqual([]);
  });

  it('stops at the first failure, and skips norun blocks', async () => {
    const markdown =
      '```sh norun="needs a network"\nfalse\n```\n```sh\nfalse\n```\n```sh\nfalse\n```';
    expect(await run(markdown)).toHaveLength(1);
  });

  it('keeps a program in the background until the end', async () => {
    const markdown =
      '```sh background="is up"\nsh -c "echo $$ > pid; echo it is up; sleep 60"\n```\n' +
      '```console\n$ kill -0 $(cat pid) && echo alive\nalive\n```';
    expect(await run(markdown)).toEqual([]);
  });
});
