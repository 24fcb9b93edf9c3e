/** Every warning of the actor library or a command has a row in `docs/warnings.md`, which says why the result is still right. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { SourceFile } from './support/tidy/project.ts';
import { isReturnedWarning, warningSitesIn } from './support/warning-sites.ts';

const ROOT = join(import.meta.dirname, '..');
const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');

/** It logs the reports, whose levels are in a table. */
const REPORTS = 'supervisor/reports.ts lineOf';
/** It passes on the warnings of Node. */
const NOT_OURS = 'runtime/library/charts/load-module.ts withoutTypelessWarning';

/** It prints the warnings of `runtime/deploy`, and it sets a log level. */
const NOT_WARNINGS = [
  'runtime/cli/output/deploy-events.ts print',
  'runtime/cli/commands/up/dev.ts runIn',
];

const sitesIn = (folders: string, isSite?): string[] =>
  globSync(`{${folders}}/**/*.ts`, { cwd: ROOT }).flatMap((path) =>
    warningSitesIn(new SourceFile(path, read(path)), isSite),
  );

const rowsOf = (table: string): string[][] =>
  table
    .split('\n')
    .filter((line) => line.includes('](../') && line.startsWith('| '))
    .map((line) => line.split(' | '));

const listedIn = (rows: string[][]): string[] =>
  rows.flatMap(([, , source]) =>
    Array.from(
      source.matchAll(/\[`(\w+)`\]\(\.\.\/(.*?)\)/g),
      ([, name, path]) => `${path} ${name}`,
    ),
  );

describe('the tables of warnings', () => {
  const [, library, commands] = read('docs/warnings.md').split(/^## /m).map(rowsOf);

  it('have a row for each warning of the library, and no other', () => {
    const sites = sitesIn('supervisor,runtime/library,machines/kernel').filter(
      (site) => site !== NOT_OURS,
    );
    expect(listedIn(library).sort()).toEqual([...sites, REPORTS].sort());
  });

  it('have a row for each function that gives a warning of a command, and no other', () => {
    const sites = [
      ...sitesIn('runtime/cli,runtime/deploy'),
      ...sitesIn('runtime/deploy,runtime/mesh,runtime/workload', isReturnedWarning),
    ];
    expect(new Set([...listedIn(commands), ...NOT_WARNINGS])).toEqual(new Set(sites));
  });

  it('give a reason in each row', () => {
    const rows = [...library, ...commands];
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
