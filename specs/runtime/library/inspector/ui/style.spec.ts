/** The library's page loads none of the dashboard's stylesheets, so it must not depend on them. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';

const read = (pattern) =>
  globSync(join(import.meta.dirname, '../../../../../runtime', pattern))
    .map((path) => readFileSync(path, 'utf8').replaceAll(/\/\*[^]*?\*\//g, ''))
    .join('\n');
const matches = (text, pattern) => text.match(pattern) ?? [];
const wordsIn = (texts) => matches(texts.join(' '), /[\w-]+/g);

const code = read('library/inspector/ui/**/*.{ts,tsx,html}');
const libraryCss = read('library/inspector/ui/**/*.css');
const dashboardCss = read('dashboard/ui/**/*.css');

/** The literal names in `class` attributes and in the code that computes them. */
function usedClasses() {
  const expressions = matches(code, /\bclass(?:=\{|es =|Name:|Of\(|List\.).*/g)
    .join('\n')
    .replaceAll(/[=!]== '.*?'/g, '');
  const templates = matches(expressions, /`.*?`/g).map((text) => text.replaceAll(/\$\{.*?\}/g, ''));
  return wordsIn([
    ...matches(code, /(?<=\bclass=")[^"]*/g),
    ...matches(expressions, /'.*?'/g),
    ...templates,
  ]);
}

it.each([
  ['class', usedClasses(), /(?<=\.)[a-z][\w-]*/g],
  ['variable', matches(code + libraryCss, /(?<=var\()--[\w-]+/g), /--[\w-]+(?=:)/g],
  ['animation', wordsIn(matches(libraryCss, /animation[^;]+/g)), /(?<=@keyframes )[\w-]+/g],
])('the inspector uses no %s that only the dashboard defines', (_, used, definition) => {
  const own = new Set(matches(libraryCss, definition));
  const dashboardOnly = new Set(matches(dashboardCss, definition)).difference(own);

  expect(used.some((name) => own.has(name))).toBe(true);
  expect(used.filter((name) => dashboardOnly.has(name))).toEqual([]);
});
