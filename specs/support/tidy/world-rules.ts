/** Nothing of the world outside runtime/ and specs/. */
import { isSourceIn, perFile, type Rule } from './rule.ts';
import {
  importsOf,
  isFunction,
  memberText,
  nameOf,
  nodeIn,
  nodesIn,
  walk,
  type SyntaxNode,
} from './syntax.ts';

/** What to use instead, by global or member. */
const WORLD: Readonly<Record<string, string>> = {
  'Date.now': 'Take a Clock.',
  'Math.random': 'Take a Random.',
  setTimeout: 'Take a Clock.',
  setInterval: 'Take a Clock.',
  setImmediate: 'Take a Clock or a defer port.',
  performance: 'Take a Clock.',
  console: 'Report a fact; the runtime logs.',
  process: 'Ask for the value through input or a port.',
  fetch: 'Ask for it through a port.',
  crypto: 'Ask for it through a port.',
};

const isPure = isSourceIn('machines/', 'supervisor/', 'actors/');
const NAMED_BY_PARENT: Readonly<Record<string, readonly string[]>> = {
  MemberExpression: ['property'],
  Property: ['key'],
  PropertyDefinition: ['key'],
  MethodDefinition: ['key'],
  TSPropertySignature: ['key'],
  TSMethodSignature: ['key'],
  TSQualifiedName: ['right'],
};

/** Whether the identifier is a mere label (`clock.setTimeout`, `{ process: … }`), or in a type. */
function isLabel(node: SyntaxNode, ancestors: readonly SyntaxNode[]): boolean {
  const parent = ancestors.at(-1);
  if (!parent) return false;
  if (parent['computed'] !== true)
    for (const field of NAMED_BY_PARENT[parent.type] ?? []) if (parent[field] === node) return true;
  return ancestors.some(({ type }) => /^TS(TypeAnnotation|TypeAlias|Interface)/.test(type));
}

function collectNames(pattern: SyntaxNode | undefined, into: Set<string>): void {
  if (!pattern) return;
  if (pattern.type === 'Identifier') into.add(nameOf(pattern) ?? '');
  else if (pattern.type === 'AssignmentPattern') collectNames(nodeIn(pattern, 'left'), into);
  else if (pattern.type === 'RestElement') collectNames(nodeIn(pattern, 'argument'), into);
  else if (pattern.type === 'Property') collectNames(nodeIn(pattern, 'value'), into);
  else
    for (const field of ['elements', 'properties'])
      for (const one of nodesIn(pattern, field)) collectNames(one, into);
}

/** Names that a function's parameters or a block's own statements declare. */
function declaredIn(scope: SyntaxNode): Set<string> {
  const names = new Set<string>();
  if (isFunction(scope)) for (const one of nodesIn(scope, 'params')) collectNames(one, names);
  for (const statement of nodesIn(scope, 'body')) {
    const declaration = nodeIn(statement, 'declaration') ?? statement;
    collectNames(nodeIn(declaration, 'id'), names);
    for (const one of nodesIn(declaration, 'declarations')) collectNames(nodeIn(one, 'id'), names);
    if (statement.type === 'ImportDeclaration')
      for (const one of nodesIn(statement, 'specifiers')) collectNames(nodeIn(one, 'local'), names);
  }
  return names;
}

/** A global or member of the table that the node reads, unless a declaration around it shadows. */
function worldUse(node: SyntaxNode, ancestors: readonly SyntaxNode[]): string | undefined {
  const member = memberText(node);
  if (member !== undefined) return member in WORLD ? member : undefined;
  if (node.type === 'NewExpression')
    return nameOf(nodeIn(node, 'callee')) === 'Date' && nodesIn(node, 'arguments').length === 0
      ? 'new Date()'
      : undefined;
  const name = node.type === 'Identifier' ? nameOf(node) : undefined;
  if (name === undefined || !Object.hasOwn(WORLD, name) || isLabel(node, ancestors))
    return undefined;
  return ancestors.some((scope) => declaredIn(scope).has(name)) ? undefined : name;
}

const noWorld: Rule = {
  name: 'machines, supervisor and actors do no I/O of their own',
  reason:
    'Time, chance, disk, network and processes come in through ports, so that the whole mesh ' +
    'runs in one process under a virtual clock with injected faults.',
  check: perFile(isPure, (file, report) => {
    for (const { specifier, line } of importsOf(file))
      if (specifier.startsWith('node:'))
        report(line, `Ask for what ${specifier} does through a port.`);
    walk(file.program, (node, ancestors) => {
      const use = worldUse(node, ancestors);
      if (use !== undefined)
        report(file.lineAt(node.start), `${use} is the world. ${WORLD[use] ?? 'Take a Clock.'}`);
    });
  }),
  planted: [
    ...['Date.now()', 'Math.random()', 'new Date()', 'console.log(1)', 'process.pid'].map(
      (use) => ({
        files: { 'machines/a/b.ts': `\nexport const b = ${use};\n` },
        at: 'machines/a/b.ts:2',
      }),
    ),
    ...['setTimeout(b, 1)', 'setInterval(b, 1)', "fetch('x')"].map((use) => ({
      files: { 'actors/a/b.ts': `function b(): void {\n  ${use};\n}\n` },
      at: 'actors/a/b.ts:2',
    })),
    { files: { 'supervisor/a.ts': "import 'node:fs';\n" }, at: 'supervisor/a.ts:1' },
    { files: { 'supervisor/a.ts': 'const a = { fetch };\n' }, at: 'supervisor/a.ts:1' },
  ],
  clean: {
    'machines/a/b.ts': 'export const b = (atMs: number): Date => new Date(atMs);\n',
    'actors/a/b.ts':
      'export function b(process: { pid: number }, clock: Clock): number {\n' +
      '  clock.setTimeout(b, 1);\n  return process.pid;\n}\n',
    'actors/a/c.ts':
      'const { process } = ports;\nexport const c = { console: 1, fetch: process };\n',
    'machines/a/d.ts': 'export interface D { readonly process: string }\n// Date.now()\n',
    'runtime/a.ts': 'export const a = Date.now();\n',
  },
};

/** A promise made of nothing but a timer, or the ready-made one. */
function isSleep(node: SyntaxNode): boolean {
  if (node.type !== 'NewExpression' || nameOf(nodeIn(node, 'callee')) !== 'Promise') return false;
  const executor = nodesIn(node, 'arguments')[0];
  const body = executor && nodeIn(executor, 'body');
  if (!body) return false;
  const only = body.type === 'BlockStatement' ? nodesIn(body, 'body') : [body];
  const call =
    only.length === 1 && only[0] ? (nodeIn(only[0], 'expression') ?? only[0]) : undefined;
  const callee = call && nodeIn(call, 'callee');
  const resolve = call && nodesIn(call, 'arguments')[0];
  return nameOf(callee) === 'setTimeout' && resolve?.type === 'Identifier';
}

/** What gives up after seconds of the wall clock. */
const WALL_LIMITS = new Set(['expect.poll', 'vi.waitFor', 'vi.waitUntil', 'AbortSignal.timeout']);

const noSleep: Rule = {
  name: 'no spec sleeps or depends on elapsed time',
  reason:
    'A sleep and a limit in seconds are too short on a busy machine: look again until it holds.',
  check: perFile(
    (file) => isSourceIn('specs/')(file) && !isSourceIn('specs/support/', 'specs/benches/')(file),
    (file, report) => {
      const message = 'Advance the virtual clock, or use specs/support/until.ts.';
      for (const { specifier, line } of importsOf(file))
        if (specifier === 'node:timers/promises') report(line, message);
      walk(file.program, (node, ancestors) => {
        const isPoll = ancestors.some(({ type }) => type === 'WhileStatement');
        const above = file.lines[file.lineAt(node.start) - 2] ?? '';
        // A moment that is chosen, such as that of a crash, is said to be one.
        if (isSleep(node) && !isPoll && !above.trim().startsWith('//'))
          report(file.lineAt(node.start), message);
        if (WALL_LIMITS.has(memberText(node) ?? '')) report(file.lineAt(node.start), message);
      });
    },
  ),
  planted: [
    {
      files: { 'specs/a.spec.ts': '\nawait expect.poll(() => count).toBe(1);\n' },
      at: 'specs/a.spec.ts:2',
    },
    {
      files: { 'specs/a.spec.ts': '\nawait new Promise((resolve) => setTimeout(resolve, 50));\n' },
      at: 'specs/a.spec.ts:2',
    },
    {
      files: { 'specs/a.spec.ts': 'await new Promise((done) => {\n  setTimeout(done, 50);\n});\n' },
      at: 'specs/a.spec.ts:1',
    },
    {
      files: { 'specs/a.spec.ts': "import { setTimeout } from 'node:timers/promises';\n" },
      at: 'specs/a.spec.ts:1',
    },
  ],
  clean: {
    'specs/a.spec.ts': 'const timer = setTimeout(() => server.close(), 50);\n',
    'specs/b.spec.ts':
      'while (!done()) await new Promise((resolve) => setTimeout(resolve, 5));\n' +
      '// The crash comes at any moment of the switch.\n' +
      'await new Promise((resolve) => setTimeout(resolve, moment));\n',
    'specs/support/poll.ts': 'await new Promise((resolve) => setTimeout(resolve, 5));\n',
  },
};

/** Files of `runtime/mesh` that may set a timer of their own, and why a child of the tree cannot replace it. */
const OWN_TIMERS: Readonly<Record<string, string>> = {
  'data/transfer.ts': 'keeps one long request alive',
  'ingress/edge-process.ts': 'runs in another process',
  'server-api/server-logs.ts': 'the timeout and retry of one log stream',
  'servers/fenced-workers.ts': 'must stop workers even if the tree has failed',
  'servers/join-mesh.ts': 'socket timeouts, before the tree exists',
  'servers/server-links.ts':
    'socket timeouts and reconnects, which outlive the tree in a hand-over',
  'servers/server-listener.ts': 'the timeout of one handshake',
  'login/dashboard-auth.ts': 'runs in the thread of a supervised child',
};

const noOwnTimers: Rule = {
  name: 'the mesh sets no timer of its own',
  reason: 'Nobody restarts or sees work that runs on a timer outside of the supervision tree.',
  check: perFile(
    (file) =>
      isSourceIn('runtime/mesh/')(file) && !(file.path.slice('runtime/mesh/'.length) in OWN_TIMERS),
    (file, report) => {
      const message = 'Use `periodic` for repeated work, or the Clock port for one timeout.';
      walk(file.program, (node, ancestors) => {
        const isImport = node.type === 'ImportSpecifier';
        const use = isImport ? nameOf(nodeIn(node, 'imported')) : worldUse(node, ancestors);
        if (
          ancestors.at(-1)?.type !== 'ImportSpecifier' &&
          (use === 'setTimeout' || use === 'setInterval')
        )
          report(file.lineAt(node.start), message);
      });
    },
  ),
  planted: [
    'setInterval(b, 1);',
    'setTimeout(b, 1);',
    "import { setTimeout as pause } from 'node:timers/promises';",
  ].map((use) => ({ files: { 'runtime/mesh/a.ts': `${use}\n` }, at: 'runtime/mesh/a.ts:1' })),
  clean: {
    'runtime/mesh/a.ts': 'clock.setTimeout(b, 1);\n',
    'runtime/mesh/data/transfer.ts': 'setInterval(b, 1);\n',
  },
};

export const WORLD_RULES: readonly Rule[] = [noWorld, noSleep, noOwnTimers];
