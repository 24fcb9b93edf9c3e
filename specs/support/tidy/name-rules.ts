/** Where files live and what they are called. */
import type { Project } from './project.ts';
import type { Rule, Violation } from './rule.ts';

const FOLDERS = ['machines/', 'supervisor/', 'actors/', 'runtime/', 'specs/'];
/** Beside the sources: the manual, and what builds and checks. */
const OTHER_FOLDERS = ['docs/', '.ci/', '.github/'];
const ROOT_FILES = [
  '.git-blame-ignore-revs',
  '.gitignore',
  '.knip.jsonc',
  '.node-version',
  '.oxfmtrc.json',
  '.oxlintrc.json',
  'ARCHITECTURE.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'LICENSE',
  'README.md',
  'SECURITY.md',
  'package-lock.json',
  'package.json',
  'tsconfig.json',
  'vitest.config.ts',
];
const ROLES = ['machine', 'actor', 'schema', 'worker', 'suite', 'spec', 'bench', 'types'];
/** An adapter of `runtime/` bears its technology in place of a role. */
const TECHNOLOGIES = [
  'etcd',
  'execa',
  'fs',
  'http',
  'node',
  'piscina',
  'postgres',
  'sqlite',
  'system',
];
const FORBIDDEN_WORDS = ['util', 'utils', 'helper', 'helpers', 'common', 'misc', 'manager'];

const inFolders = (project: Project): Project['files'] =>
  project.files.filter(({ path }) => FOLDERS.some((folder) => path.startsWith(folder)));

const stemOf = (path: string): string => path.slice(path.lastIndexOf('/') + 1);

const fiveFolders: Rule = {
  name: 'the root has only the five source folders and the known files',
  reason: 'Five verbs (decide, restart, bind, compose, prove) say where everything belongs.',
  check: ({ roots }) =>
    roots
      .filter((name) => ![...FOLDERS, ...OTHER_FOLDERS, ...ROOT_FILES].includes(name))
      .map((path) => ({
        path,
        line: 0,
        message: `Move it into one of ${FOLDERS.join(', ')}, or remove it.`,
      })),
  planted: [
    { files: { 'lib/a.ts': '' }, at: 'lib/' },
    { files: { 'notes.md': '' }, at: 'notes.md' },
  ],
  clean: { 'machines/pool/a.ts': '', 'README.md': '', 'docs/a.md': '', '.ci/build.ts': '' },
};

function nameFault(path: string): string | undefined {
  const name = stemOf(path);
  if (!name.endsWith('.ts')) return undefined;
  // A spec bears the whole name of what it proves: agent-app.machine.spec.ts, fabric.sqlite.spec.ts.
  const isMirror = /^specs\/.*\.[a-z0-9-]+\.(spec|suite)\.ts$/.test(path);
  const [stem = '', role, ...rest] = name
    .slice(0, -3)
    .split('.')
    .filter((_, at) => !isMirror || at !== 1);
  if (!/^[a-z0-9]+(-[a-z0-9]+)*$/.test(stem)) return 'Write the name in kebab-case.';
  if (rest.length > 0) return 'Give the file one role, or none.';
  if (role === undefined || ROLES.includes(role)) return undefined;
  if (path.startsWith('runtime/') && TECHNOLOGIES.includes(role)) return undefined;
  return `.${role} is no role; the roles are .${ROLES.join(' .')}, and none.`;
}

const fileGrammar: Rule = {
  name: 'a file is named kebab-case.role.ts, with a role from the fixed list',
  reason: 'The name alone says what to expect inside; adapters name their technology instead.',
  check: (project) =>
    inFolders(project).flatMap(({ path }): Violation[] => {
      const message = nameFault(path);
      return message === undefined ? [] : [{ path, line: 0, message }];
    }),
  planted: [
    { files: { 'actors/pool/workerPool.ts': '' }, at: 'actors/pool/workerPool.ts' },
    { files: { 'actors/pool/pool.service.ts': '' }, at: 'actors/pool/pool.service.ts' },
    { files: { 'machines/pool/a.sqlite.ts': '' }, at: 'machines/pool/a.sqlite.ts' },
    { files: { 'specs/a.b.c.spec.ts': '' }, at: 'specs/a.b.c.spec.ts' },
  ],
  clean: {
    'actors/pool/worker-pool.actor.ts': '',
    'runtime/workload/fabric/fabric.sqlite.ts': '',
    'runtime/edge/README.md': '',
    'specs/tidy.spec.ts': '',
    'specs/machines/pool/worker-pool.machine.spec.ts': '',
  },
};

const forbiddenNames: Rule = {
  name: 'no file or folder has a vague name',
  reason: 'utils, helpers, common, misc, types.ts and manager collect what nobody thought about.',
  check: (project) =>
    inFolders(project).flatMap(({ path }): Violation[] => {
      const words = path.split(/[/.-]/);
      const word = words.find((one) => FORBIDDEN_WORDS.includes(one));
      if (stemOf(path) === 'types.ts')
        return [{ path, line: 0, message: 'Name the types by what they describe.' }];
      if (word === undefined) return [];
      return [{ path, line: 0, message: `Say what it does instead of "${word}".` }];
    }),
  planted: [
    { files: { 'runtime/utils/a.ts': '' }, at: 'runtime/utils/a.ts' },
    { files: { 'runtime/spec-helpers.ts': '' }, at: 'runtime/spec-helpers.ts' },
    { files: { 'machines/pool/types.ts': '' }, at: 'machines/pool/types.ts' },
  ],
  clean: { 'runtime/commonality.ts': '', 'machines/pool/frame.types.ts': '' },
};

export const NAME_RULES: readonly Rule[] = [fiveFolders, fileGrammar, forbiddenNames];
