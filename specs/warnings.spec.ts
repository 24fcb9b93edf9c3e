/** Every warning of the actor library has a row in `docs/warnings.md`, which says why the result is still right. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { SourceFile } from './support/tidy/project.ts';
import { warningSitesIn } from './support/warning-sites.ts';

const ROOT = join(import.meta.dirname, '..');
const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');

/** It logs the reports, whose levels are in a table. */
const REPORTS = 'supervisor/reports.ts lineOf';
/** It passes on the warnings of Node. */
const NOT_OURS = 'runtime/library/charts/load-module.ts withoutTypelessWarning';

describe('the table of warnings', () => {
  const rows = read('docs/warnings.md')
    .split('\n')
    .filter((line) => line.includes('](../') && line.startsWith('| '))
    .map((line) => line.split(' | '));

  it('has a row for each warning in the source, and no other', () => {
    const sites = globSync('{supervisor,runtime/library,machines/kernel}/**/*.ts', { cwd: ROOT })
      .flatMap((path) => warningSitesIn(new SourceFile(path, read(path))))
      .filter((site) => site !== NOT_OURS);
    const listed = rows.flatMap(([, , source]) =>
      Array.from(
        source.matchAll(/\[`(\w+)`\]\(\.\.\/(.*?)\)/g),
        ([, name, path]) => `${path} ${name}`,
      ),
    );
    expect(listed.sort()).toEqual([...sites, REPORTS].sort());
  });

  it('gives a reason in each row', () => {
    expect(rows.filter(([, reason]) => !/\w+ \w+.*\.$/.test(reason))).toEqual([]);
  });
});

describe('warningSitesIn', () => {
  it.each([
    "function save() { logger({ level: 'warn', message }); }",
    "const save = () => logger({ level: isBad ? 'error' : 'warn', message });",
    'class Store { #save() { this.actor.warn(subject, message); } }',
    'function save() { items.forEach(() => host.warnings.once(subject, message)); }',
    'function save() { process.emitWarning(message); }',
  ])('finds %s', (text) => {
    expect(warningSitesIn(new SourceFile('store.ts', text))).toEqual(['store.ts save']);
  });
});
