/** The project's conventions as a table of rules. Each row also proves that it can fail. */
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { projectOf, loadProject } from './support/tidy/project.ts';
import { IMPORT_RULES } from './support/tidy/import-rules.ts';
import { NAME_RULES } from './support/tidy/name-rules.ts';
import { PRIVILEGE_RULES } from './support/tidy/privilege-rules.ts';
import { PROOF_RULES } from './support/tidy/proof-rules.ts';
import { formatViolation, type Rule } from './support/tidy/rule.ts';
import { TEXT_RULES } from './support/tidy/text-rules.ts';
import { WORD_RULES } from './support/tidy/word-rules.ts';
import { WORLD_RULES } from './support/tidy/world-rules.ts';
import { XSTATE_RULES } from './support/tidy/xstate-rules.ts';

const RULES: readonly Rule[] = [
  ...NAME_RULES,
  ...IMPORT_RULES,
  ...XSTATE_RULES,
  ...WORLD_RULES,
  ...PRIVILEGE_RULES,
  ...TEXT_RULES,
  ...WORD_RULES,
  ...PROOF_RULES,
];

const project = await loadProject(fileURLToPath(new URL('..', import.meta.url)));
const placesOf = (rule: Rule, files: Readonly<Record<string, string>>): string[] =>
  rule.check(projectOf(files)).map(({ path, line }) => (line === 0 ? path : `${path}:${line}`));

describe.each(RULES)('tidy: $name', (rule) => {
  it('holds in the whole project', () => {
    const found = rule.check(project).map(formatViolation);
    if (found.length > 0) expect.fail([rule.name, rule.reason, ...found].join('\n  '));
  });

  it.each(rule.planted)('reports a planted violation at $at', ({ files, at }) => {
    expect(placesOf(rule, files)).toEqual([at]);
  });

  it('reports nothing for a compliant project', () => {
    expect(placesOf(rule, rule.clean)).toEqual([]);
  });
});

describe('loadProject', () => {
  it('loads the sources of all five folders, and no installed packages', () => {
    const folders = new Set(project.files.map(({ path }) => path.replace(/\/.*$/, '/')));
    const missing = ['machines/', 'supervisor/', 'actors/', 'runtime/', 'specs/'].filter(
      (folder) => !folders.has(folder),
    );
    expect(missing).toEqual([]);
    expect(project.files.some(({ path }) => path.includes('node_modules'))).toBe(false);
  });
});
