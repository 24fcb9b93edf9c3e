/** Type-checks the examples and the specs of an earlier release against this checkout. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { put, scratch } from '../../support/scratch.ts';
import { builtDist } from '../../support/types/compile.ts';
import { ROOT, SOURCES, checkOut } from '../releases.ts';
import { writePublicSpecs } from './public-specs.ts';

/** Compiles files as a user's strict project does, and returns the errors. */
async function typeErrors(folder: string, include: string[], options): Promise<string[]> {
  const compilerOptions = {
    strict: true,
    target: 'esnext',
    module: 'nodenext',
    types: ['node'],
    jsx: 'react-jsx',
    jsxImportSource: 'preact',
    allowImportingTsExtensions: true,
    skipLibCheck: true,
    noEmit: true,
    ...options,
  };
  put(folder, { 'tsconfig.json': JSON.stringify({ compilerOptions, include }) });

  const tsc = [
    join(ROOT, 'node_modules/typescript/bin/tsc'),
    '--checkers',
    '1',
    '--pretty',
    'false',
  ];
  const result = await execa(process.execPath, tsc, { cwd: folder, reject: false });
  if (result.failed && result.stdout === '') throw result;
  return result.stdout.split(/\n(?! )/).filter(Boolean);
}

/** The errors in the examples of these releases, against the built declarations. */
export async function errorsInExamples(releases: string[]): Promise<string[]> {
  using folder = scratch();
  for (const release of releases) checkOut(release, folder.file(release), ['specs/examples']);
  put(folder.path, { 'package.json': '{"type":"module"}' });

  const dist = builtDist();
  const { name, exports } = JSON.parse(readFileSync(join(dist, 'package.json'), 'utf8'));
  const paths = Object.entries(exports)
    .filter(([, { types }]) => types !== undefined)
    .map(([entry, { types }]) => [name + entry.slice(1), [join(dist, types)]]);
  return await typeErrors(folder.path, releases, {
    paths: {
      ...Object.fromEntries(paths),
      ...Object.fromEntries(
        paths.map(([entry, to]) => [entry.replace(name, 'mycelium-actors'), to]),
      ),
      'mycelium-actors': [join(dist, 'runtime/actors.d.ts')],
    },
    typeRoots: [join(ROOT, 'node_modules/@types')],
  });
}

/** Specs are not written to compile, so this returns the errors in the lines that their own release accepts. */
export async function newErrorsInSpecs(release: string, patterns: string[]): Promise<string[]> {
  async function errorsWith(checkout: string) {
    using folder = scratch();
    const files = writePublicSpecs({ release, checkout, folder: folder.path, patterns });
    const errors = await typeErrors(folder.path, files, { customConditions: ['mycelium-source'] });
    return errors.filter((error) => error.startsWith('specs/'));
  }
  const lineOf = (error: string) => error.split(',', 1)[0];

  using own = scratch();
  const before = await errorsWith(checkOut(release, own.path, [...SOURCES, 'specs/support']));
  const rejected = new Set(before.map(lineOf));
  return (await errorsWith(ROOT)).filter((error) => !rejected.has(lineOf(error)));
}
