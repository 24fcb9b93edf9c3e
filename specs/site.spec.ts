/** The steps before and after VitePress. `.ci/run docs` builds the real site. */
import { describe, expect, it } from 'vitest';
import { deadLinksIn } from '../.ci/site/dead-links.ts';
import { collectSite } from '../.ci/site/pages.ts';
import { put, scratch } from './support/scratch.ts';

function withFiles(files, use) {
  using folder = scratch();
  put(folder.path, files);
  return use(folder.path);
}

describe('collectSite', () => {
  it('makes pages of linked files, and leaves code as it is', () => {
    const code = '`a[0](b)`\n```js\na[0](b)\n```';
    const repository = {
      'README.md': '',
      'docs/a.md': `[\`b\`](../lib/b.ts) [lib](../lib#use) ${code}`,
      'lib/README.md': '# Use',
      'lib/b.ts': 'a[0](b);',
    };
    const { files } = withFiles(repository, collectSite);

    expect(files.get('docs/a.md')).toBe(
      `[\`b\`](/source/lib/b-ts.md) [lib](/lib/index.md#use) ${code}`,
    );
    expect(files.get('source/lib/b-ts.md')).toContain('\na[0](b);\n');
    expect(files.get('lib/index.md')).toBe('# Use');
  });

  it('splits a long API page, and points each link to the part with its anchor', () => {
    const declare = (name) =>
      `<a id="${name}-1"></a>\n\n### ${name}()\n\n${'word '.repeat(4_000)}\n\n`;
    const repository = {
      'README.md': '[stop](docs/api/mesh.md#stop-1)',
      'docs/api/mesh.md': `# mesh\n\n## Functions\n\n${declare('start')}${declare('stop')}`,
    };
    const { files } = withFiles(repository, collectSite);

    expect(files.get('index.md')).toBe('[stop](/docs/api/mesh/functions-2.md#stop-1)');
    expect(files.get('docs/api/mesh/functions-2.md')).toContain('\n## stop()');
  });

  it.each(['absent.md', '..'])('refuses a link to %s', (target) => {
    expect(() => withFiles({ 'README.md': `[a](${target})` }, collectSite)).toThrow(
      `README.md: ${target}`,
    );
  });
});

describe('deadLinksIn', () => {
  it.each([
    ['<a href="/#top">', 0],
    ['<a href="../index.html">', 0],
    ['<a href="https://example.com/">', 0],
    ['<a href="#top">', 1],
    ['<a href="/#bottom">', 1],
    ['<a class="link" href="index.html">', 1],
    ['<img src="https://example.com/a.png">', 1],
  ])('counts %s as %i dead links', (html, count) => {
    const site = { 'index.html': '<h1 id="top">', 'docs/a.html': html };
    expect(withFiles(site, deadLinksIn)).toHaveLength(count);
  });
});
