/** Who may import whom: the table of ARCHITECTURE.md. */
import type { Project } from './project.ts';
import { perFile, type Rule, type Violation } from './rule.ts';
import { importsOf, resolveImport, type Import } from './syntax.ts';

interface ImportRow {
  /** A file whose path matches obeys this row; the first match counts. `$1` is its domain. */
  readonly from: RegExp;
  /** Project paths; `$1` stands for the importing file's domain. */
  readonly paths: readonly string[];
  /** Project paths of which only types may be imported. */
  readonly types: readonly string[];
  /** Packages by name; a trailing slash takes all that begin so. */
  readonly packages: readonly string[];
}

const ANYTHING = 'any of the dependencies';

/** Rooms of `runtime/`: each may import itself and those after it; what stands side by side, not each other. */
const ROOMS: readonly (readonly string[])[] = [
  ['cli'],
  ['deploy'],
  ['mesh'],
  ['dashboard', 'built-in-machines'],
  ['coordinator', 'gossip'],
  ['workload'],
  ['edge'],
  ['library'],
  ['system'],
];

const ROOM_ROWS: readonly ImportRow[] = ROOMS.flatMap((side, level) =>
  side.map((room) => ({
    from: new RegExp(`^runtime/${room}/`),
    paths: [
      'machines/',
      'supervisor/',
      'actors/',
      ...[room, ...ROOMS.slice(level + 1).flat()].map((one) => `runtime/${one}/`),
    ],
    types: [],
    packages: ['node:', ANYTHING],
  })),
);

/** Modules that worker threads load. */
const WORKER = /^runtime\/(system\/pool|workload\/spore)\/[\w-]+\.worker\.ts$/;

/** What code in a browser may import. It shares the text and layout of statecharts with the exported pictures. */
const INSPECTOR_UI = {
  paths: [
    'machines/kernel/json.ts',
    'runtime/library/inspector/ui/',
    'runtime/library/charts/chart.ts',
    'runtime/library/charts/geometry.ts',
    'runtime/library/charts/layout/',
    'runtime/library/charts/mermaid.ts',
  ],
  types: [
    'machines/kernel/',
    'supervisor/keyed/keyed.types.ts',
    'runtime/library/charts/',
    'runtime/library/testing/',
    'runtime/library/flows/flow.types.ts',
  ],
  packages: ['preact', '@preact/signals'],
};

const IMPORT_TABLE: readonly ImportRow[] = [
  {
    from: /^machines\/(\w[\w-]*)\//,
    paths: ['machines/$1/', 'machines/kernel/'],
    types: [],
    packages: ['xstate', 'zod'],
  },
  {
    from: /^supervisor\//,
    paths: ['supervisor/', 'machines/kernel/'],
    types: [],
    packages: ['xstate'],
  },
  {
    from: /^actors\/(\w[\w-]*)\//,
    paths: ['actors/$1/', 'machines/'],
    types: ['supervisor/', 'actors/'],
    packages: ['xstate'],
  },
  {
    from: WORKER,
    paths: ['runtime/system/', 'runtime/workload/spore/', 'machines/'],
    types: ['actors/'],
    packages: ['node:', ANYTHING],
  },
  {
    from: /^runtime\/library\/inspector\/ui\//,
    ...INSPECTOR_UI,
  },
  {
    from: /^runtime\/dashboard\/ui\//,
    paths: [...INSPECTOR_UI.paths, 'runtime/dashboard/ui/'],
    types: [
      ...INSPECTOR_UI.types,
      'machines/',
      'runtime/coordinator/',
      'runtime/gossip/',
      'runtime/workload/',
    ],
    packages: INSPECTOR_UI.packages,
  },
  {
    // The library ships without the platform, as `mycelium-actors`.
    from: /^runtime\/(library\/|actors\.ts)/,
    paths: ['runtime/library/', 'runtime/system/', 'supervisor/', 'machines/kernel/'],
    types: [],
    packages: ['node:', ANYTHING],
  },
  ...ROOM_ROWS,
  {
    // What scripts import: `index.ts` and what it is put together from.
    from: /^runtime\/[\w-]+\.ts$/,
    paths: ['machines/', 'supervisor/', 'actors/', 'runtime/'],
    types: [],
    packages: ['node:', ANYTHING],
  },
];

/** Worker threads load no actor system: it would cost each of them its memory and start-up. */
const WORKER_MUST_NOT_LOAD = /^(xstate|@xstate\/)/;

/** Builds a plain object and infers its type; as harmless as the type itself. */
const TYPE_BUILDERS: ReadonlySet<string> = new Set(['childSpec']);

const packageOf = (specifier: string): string =>
  specifier.split('/', specifier.startsWith('@') ? 2 : 1).join('/');

function isPackageAllowed(row: ImportRow, specifier: string, project: Project): boolean {
  const name = packageOf(specifier);
  return row.packages.some((allowed) =>
    allowed === ANYTHING
      ? project.dependencies.has(name)
      : allowed.endsWith(':')
        ? specifier.startsWith(allowed)
        : allowed === name,
  );
}

function refusal(
  from: string,
  row: ImportRow,
  found: Import,
  project: Project,
): string | undefined {
  const target = resolveImport(from, found.specifier);
  if (target === undefined) {
    if (row.from === WORKER && WORKER_MUST_NOT_LOAD.test(found.specifier))
      return `A worker must not load ${found.specifier}; move what it needs into a pure file.`;
    return isPackageAllowed(row, found.specifier, project)
      ? undefined
      : `${found.specifier} is not among what this folder may import (${row.packages.join(', ')}).`;
  }
  const domain = row.from.exec(from)?.[1] ?? '';
  const startsWithOne = (list: readonly string[]): boolean =>
    list.some((path) => target.startsWith(path.replace('$1', domain)));
  const isTyping =
    found.isTypeOnly ||
    (found.values.length > 0 && found.values.every((name) => TYPE_BUILDERS.has(name)));
  if (startsWithOne(row.paths) || (isTyping && startsWithOne(row.types))) return undefined;
  return startsWithOne(row.types)
    ? `Only types may come from ${target}; use import type, or move the value.`
    : `${target} is out of bounds for this folder; ask for it through a port or move it.`;
}

function checkTable(project: Project): Violation[] {
  const found: Violation[] = [];
  for (const file of project.files) {
    const row = file.isTypeScript && IMPORT_TABLE.find(({ from }) => from.test(file.path));
    if (!row) continue;
    for (const one of importsOf(file)) {
      const message = refusal(file.path, row, one, project);
      if (message !== undefined) found.push({ path: file.path, line: one.line, message });
    }
  }
  return found;
}

const importTable: Rule = {
  name: 'every import is in the import table',
  reason: 'Decisions stay pure and testable only while nothing of the world can reach them.',
  check: checkTable,
  planted: [
    {
      files: { 'machines/gossip/a.ts': "\nimport { b } from '../workload/b.ts';\n" },
      at: 'machines/gossip/a.ts:2',
    },
    {
      files: { 'machines/gossip/a.ts': "import { readFile } from 'node:fs';\n" },
      at: 'machines/gossip/a.ts:1',
    },
    {
      files: { 'supervisor/a.ts': "import type { B } from '../actors/pool/b.ts';\n" },
      at: 'supervisor/a.ts:1',
    },
    {
      files: { 'actors/pool/a.ts': "import { createTree } from '../../supervisor/index.ts';\n" },
      at: 'actors/pool/a.ts:1',
    },
    {
      files: { 'runtime/system/pool/a.worker.ts': "import { b } from '../../mesh/b.ts';\n" },
      at: 'runtime/system/pool/a.worker.ts:1',
    },
    {
      files: { 'runtime/a.ts': "const b = await import('../specs/support/b.ts');\n" },
      at: 'runtime/a.ts:1',
    },
    { files: { 'runtime/a.ts': "import { it } from 'vitest';\n" }, at: 'runtime/a.ts:1' },
    {
      files: { 'runtime/workload/a.ts': "import type { B } from '../mesh/b.ts';\n" },
      at: 'runtime/workload/a.ts:1',
    },
    {
      files: { 'runtime/gossip/a.ts': "import { b } from '../coordinator/b.ts';\n" },
      at: 'runtime/gossip/a.ts:1',
    },
    ...[
      ['runtime/library/a.ts', '../dashboard/b.ts'],
      ['runtime/library/b.ts', '../../machines/workload/b.ts'],
      ['runtime/library/inspector/ui/a.ts', '../../../gossip/b.ts'],
      ['runtime/actors.ts', './mesh/b.ts'],
    ].map(([path = '', from]) => ({
      files: { [path]: `import type { B } from '${from}';\n` },
      at: `${path}:1`,
    })),
  ],
  clean: {
    'machines/gossip/a.ts': "import { z } from 'zod';\nimport { c } from '../kernel/c.ts';\n",
    'actors/pool/a.ts': "import type { ChildSpec } from '../../supervisor/index.ts';\n",
    'actors/pool/b.ts': "import { childSpec } from '../../supervisor/index.ts';\n",
    'runtime/b.ts': 'const b = await import(url);\n',
    'runtime/cli/commands/b.ts': "import { c } from '../../system/c.ts';\n",
    'runtime/system/pool/a.worker.ts':
      "import { open } from 'node:fs';\nimport { b } from './b.ts';\n",
    'specs/a.spec.ts': "import { it } from 'vitest';\nimport { b } from '../runtime/b.ts';\n",
  },
};

/** Where classes hold each other: a supervisor and its children. */
const TYPES_MAY_CIRCLE = /^(supervisor|specs)\//;

/** Where a dynamic import counts too: a command's handler must not import what loads it. */
const DYNAMIC_COUNTS = /^runtime\/(cli|deploy)\//;

/** One circle per file at most: the first found, from the file that comes first by path. */
function checkCircles(project: Project): Violation[] {
  const graph = new Map(
    project.files
      .filter((file) => file.isTypeScript)
      .map(
        (file) =>
          [
            file.path,
            importsOf(file).filter(
              (one) =>
                (!one.isDynamic || DYNAMIC_COUNTS.test(file.path)) &&
                !(one.isTypeOnly && TYPES_MAY_CIRCLE.test(file.path)),
            ),
          ] as const,
      ),
  );
  const found: Violation[] = [];
  const done = new Set<string>();
  const visit = (path: string, trail: readonly string[]): void => {
    for (const one of graph.get(path) ?? []) {
      const target = resolveImport(path, one.specifier);
      if (target === undefined || !graph.has(target)) continue;
      const at = [...trail, path].indexOf(target);
      if (at !== -1) {
        const circle = [...[...trail, path].slice(at), target].join(' → ');
        found.push({ path, line: one.line, message: `Imports go in a circle: ${circle}.` });
      } else if (!done.has(target)) visit(target, [...trail, path]);
    }
    done.add(path);
  };
  for (const path of graph.keys()) if (!done.has(path)) visit(path, []);
  return found;
}

const noCircles: Rule = {
  name: 'there are no circular imports',
  reason: 'Files in a circle can only be read, moved and loaded together.',
  check: checkCircles,
  planted: [
    {
      files: {
        'machines/a/b.ts': "import { c } from './c.ts';\n",
        'machines/a/c.ts': "import { d } from './d.ts';\n",
        'machines/a/d.ts': "\nimport { b } from './b.ts';\n",
      },
      at: 'machines/a/d.ts:2',
    },
    {
      files: {
        'runtime/cli/a.ts': "const b = () => import('./b.ts');\n",
        'runtime/cli/b.ts': "import { a } from './a.ts';\n",
      },
      at: 'runtime/cli/b.ts:1',
    },
  ],
  clean: {
    'machines/a/b.ts': "import { c } from './c.ts';\nimport { d } from './d.ts';\n",
    'machines/a/c.ts': "import { d } from './d.ts';\n",
    'supervisor/b.ts': "import { c } from './c.ts';\n",
    'supervisor/c.ts': "import type { b } from './b.ts';\n",
    'machines/a/d.ts': "const b = () => import('./b.ts');\n",
  },
};

/** Modules that read an app's files or decode a package, and take as long as its author wants. */
const READERS =
  /^runtime\/workload\/(inspection\/(?!inspect\.ts)|start\/|spore\/(reader|list-folder|ignore-rules|checkout|pack)\.ts|(find-programs|folder-manifest|procfile|procfile-processes|start-command|start-line|workspace)\.ts)/;
/** The same kind of function, in modules that have other exports too. */
const READING = new Set(['visiblePrograms', 'reachable']);
const NOT_READING = new Set(['processName', 'findServerProgram']);
const IN_MESH_PROCESS = /^runtime\/(mesh|dashboard|coordinator|gossip|workload|edge)\//;

const inspectedOnly: Rule = {
  name: 'a mesh reads packages and images only through inspect()',
  reason:
    "The mesh's main thread is the proxy of all apps, and a crafted package can occupy it for minutes.",
  check: perFile(
    ({ path, isTypeScript }) =>
      isTypeScript &&
      IN_MESH_PROCESS.test(path) &&
      !READERS.test(path) &&
      !path.endsWith('.worker.ts') &&
      // Its trial run looks up a program of the server.
      path !== 'runtime/workload/process/sandbox.ts',
    (file, report) => {
      for (const { specifier, values, isTypeOnly, line } of importsOf(file)) {
        const isReader = READERS.test(resolveImport(file.path, specifier) ?? '');
        const isHarmless = values.length > 0 && values.every((name) => NOT_READING.has(name));
        if (isReader ? !isTypeOnly && !isHarmless : values.some((name) => READING.has(name)))
          report(
            line,
            'Add this function to inspection/inspect.worker.ts, and call it with inspect().',
          );
      }
    },
  ),
  planted: [
    "import { readProcfile } from '../workload/procfile.ts';",
    "await import('../workload/inspection/image-contents.ts');",
    "import { visiblePrograms } from '../workload/process/visible-programs.ts';",
  ].map((text) => ({ files: { 'runtime/mesh/a.ts': `${text}\n` }, at: 'runtime/mesh/a.ts:1' })),
  clean: {
    'runtime/mesh/a.ts': "import { inspect } from '../workload/inspection/inspect.ts';\n",
    'runtime/deploy/a.ts': "import { readProcfile } from '../workload/procfile.ts';\n",
  },
};

/** All of `supervisor/` that is not an optional feature, the barrel or the composition file. */
const PLAIN_SUPERVISION = /^supervisor\/(delivery\/|xstate\/|(?!index\.ts|create-tree\.ts)[^/]+$)/;
const OPTIONAL_FEATURE = /^supervisor\/(durable\/|keyed\/|plans\/|index\.ts|create-tree\.ts)/;

const plainSupervision: Rule = {
  name: 'plain supervision imports only types from durable/, keyed/ and plans/',
  reason: 'A newcomer must be able to read how supervision works without those folders.',
  check: perFile(
    ({ path, isTypeScript }) => isTypeScript && PLAIN_SUPERVISION.test(path),
    (file, report) => {
      for (const { specifier, isTypeOnly, line } of importsOf(file))
        if (!isTypeOnly && OPTIONAL_FEATURE.test(resolveImport(file.path, specifier) ?? ''))
          report(
            line,
            'Use import type, or call this code through a hook of supervisor/policy.ts.',
          );
    },
  ),
  planted: [
    ['supervisor/a.ts', './durable/b.ts'],
    ['supervisor/a.ts', './create-tree.ts'],
    ['supervisor/delivery/a.ts', '../keyed/b.ts'],
    ['supervisor/xstate/a.ts', '../plans/b.ts'],
  ].map(([path = '', from]) => ({
    files: { [path]: `import { b } from '${from}';\n` },
    at: `${path}:1`,
  })),
  clean: {
    'supervisor/a.ts': "import type { B } from './durable/b.ts';\n",
    'supervisor/create-tree.ts': "import { b } from './durable/b.ts';\n",
    'supervisor/keyed/a.ts': "import { b } from '../durable/b.ts';\n",
  },
};

export const IMPORT_RULES: readonly Rule[] = [
  importTable,
  noCircles,
  inspectedOnly,
  plainSupervision,
];
