/** What the project's text says, and what it must not. */
import type { SourceFile } from './project.ts';
import { isSourceIn, perFile, type Rule } from './rule.ts';
import {
  isFunction,
  memberText,
  nameOf,
  nodeIn,
  nodesIn,
  walk,
  type SyntaxNode,
} from './syntax.ts';

/** This file spells out what it forbids. */
const OWN_PATH = 'specs/support/tidy/word-rules.ts';

const anyFile = (file: SourceFile): boolean => file.path !== OWN_PATH;

/** A rule about lines of text that match a pattern. */
const lineRule = (
  isFor: (file: SourceFile) => boolean,
  pattern: RegExp,
  message: string,
): Rule['check'] =>
  perFile(isFor, (file, report) => {
    for (const [index, line] of file.lines.entries())
      if (pattern.test(line)) report(index + 1, message);
  });

const noTickets: Rule = {
  name: 'no text refers to a ticket',
  reason: 'A number means nothing to who has no access to the list it counts; say the reason.',
  check: lineRule(
    anyFile,
    // A statechart numbers competing transitions before their guards.
    // A behaviour file numbers its sections after "in STATE" and "→ STATE".
    /(^|(?<!PKCS|:|(?:\bin|→) [\w.]+)[\s(,;])#\d+\b(?! \[| \(never|<\/text|;\d)|\b(issue|ticket|bug|pull request|PR) ?#?\d+\b/i,
    'Say the reason itself.',
  ),
  planted: [
    { files: { 'README.md': `\nsee #12\n` }, at: 'README.md:2' },
    { files: { 'runtime/a.ts': `// works around issue 7\n` }, at: 'runtime/a.ts:1' },
    { files: { 'ARCHITECTURE.md': 'PR 12\n' }, at: 'ARCHITECTURE.md:1' },
  ],
  clean: {
    'runtime/a.ts': 'class A { #b = 1; } // SHA-256, RFC 8785 §3, row 2\n',
    'runtime/a.html': 'color: #777; PKCS #8\n',
  },
};

const noLocalPaths: Rule = {
  name: "no text contains a path from a developer's computer",
  reason: 'It exists on one machine only; temporary files go below os.tmpdir().',
  check: lineRule(
    anyFile,
    /(?<![\w.:/@}*-])\/(tmp|work|root|home\/\w+)\//,
    'Use a path relative to the project, MESH_HOME or os.tmpdir().',
  ),
  planted: [
    { files: { 'README.md': `\ncd /work/x\n` }, at: 'README.md:2' },
    { files: { 'specs/a.ts': `const a = '/tmp/x';\n` }, at: 'specs/a.ts:1' },
    { files: { 'specs/a.ts': `const a = '/home/eve/x';\n` }, at: 'specs/a.ts:1' },
  ],
  clean: { 'README.md': 'https://host/work/x and ./tmp/y and $HOME/root/\n' },
};

const noSilencedTypes: Rule = {
  name: 'no check is disabled without a reason',
  reason: 'A silenced checker also keeps silent about the next mistake on that line.',
  check: lineRule(
    (file) => file.isTypeScript && anyFile(file),
    /@ts-(ignore|nocheck)|(ox|es)lint-disable(?!.*--)/,
    'Mend the cause; a lint rule may be disabled on one line with `-- reason`.',
  ),
  planted: [
    { files: { 'runtime/a.ts': `\n// @ts-ignore\n` }, at: 'runtime/a.ts:2' },
    { files: { 'runtime/a.ts': `// oxlint-disable no-eval\n` }, at: 'runtime/a.ts:1' },
  ],
  clean: { 'runtime/a.ts': `// oxlint-disable-next-line no-eval -- the plan is data\n` },
};

const containsComment = (text: string): boolean => /\/\/|\/\*/.test(text);
const isNothing = (node: SyntaxNode | undefined): boolean =>
  node?.type === 'BlockStatement'
    ? nodesIn(node, 'body').length === 0
    : nameOf(node) === 'undefined' || (node?.type === 'Literal' && node['value'] === null);

/** Whether the node or the line above it has a comment. */
function hasComment(file: SourceFile, node: SyntaxNode): boolean {
  const line = file.lineAt(node.start);
  const last = file.lineAt(node.end);
  return containsComment(file.lines.slice(Math.max(0, line - 2), last).join('\n'));
}

const noSilentCatch: Rule = {
  name: 'a catch block rethrows, handles the error, or explains why it is ignored',
  reason: 'A swallowed error comes back as a puzzle, far from its cause.',
  check: perFile(isSourceIn(''), (file, report) => {
    const message = 'Rethrow with the cause, turn it into a fact, or say why silence is right.';
    walk(file.program, (node) => {
      if (node.type === 'CatchClause' && isNothing(nodeIn(node, 'body')) && !hasComment(file, node))
        report(file.lineAt(node.start), message);
      if (node.type !== 'CallExpression') return;
      const callee = nodeIn(node, 'callee');
      const listener = nodesIn(node, 'arguments')[0];
      if (!callee || nameOf(nodeIn(callee, 'property')) !== 'catch') return;
      if (!listener || !isFunction(listener) || !isNothing(nodeIn(listener, 'body'))) return;
      if (!hasComment(file, listener)) report(file.lineAt(listener.start), message);
    });
  }),
  planted: [
    { files: { 'runtime/a.ts': 'try {\n  b();\n} catch {}\n' }, at: 'runtime/a.ts:3' },
    { files: { 'runtime/a.ts': '\nawait b().catch(() => {});\n' }, at: 'runtime/a.ts:2' },
    { files: { 'runtime/a.ts': '\nawait b().catch(() => undefined);\n' }, at: 'runtime/a.ts:2' },
  ],
  clean: {
    'runtime/a.ts':
      'try {\n  b();\n} catch {\n  // The file may be gone: that is what was wanted.\n}\n' +
      '// The socket may be closed already.\nawait b().catch(() => undefined);\n' +
      'await c().catch((cause) => report(cause));\n',
  },
};

const noFocus: Rule = {
  name: 'no spec is focused or skipped by hand',
  reason: 'A focused spec hides all others; a skipped one proves nothing and looks green.',
  check: perFile(isSourceIn('specs/'), (file, report) => {
    walk(file.program, (node) => {
      const member = memberText(node) ?? '';
      if (/^(it|test|describe|suite)\.(only|skip|skipIf|runIf|todo|fails)$/.test(member))
        report(
          file.lineAt(node.start),
          `Remove ${member}, or say what it needs: support/needs.ts.`,
        );
    });
  }),
  planted: [
    { files: { 'specs/a.spec.ts': "\nit.only('a', () => {});\n" }, at: 'specs/a.spec.ts:2' },
    { files: { 'specs/a.spec.ts': "describe.skip('a', () => {});\n" }, at: 'specs/a.spec.ts:1' },
    { files: { 'specs/a.spec.ts': "it.skip.each([1])('a', b);\n" }, at: 'specs/a.spec.ts:1' },
    { files: { 'specs/a.spec.ts': "it.skipIf(a)('a', b);\n" }, at: 'specs/a.spec.ts:1' },
  ],
  clean: { 'specs/a.spec.ts': "it('a', needs('openssl'), b);\nit.each([1])('b', c);\n" },
};

/** Words that the manual does not use, each with the term that it uses instead. */
const TERMS: Readonly<Record<string, string>> = {
  anew: 'fresh',
  aside: 'suspended or quarantined',
  door: 'authenticator',
  episode: 'incident',
  heard: 'last seen',
  keeper: 'parent or manager',
  ledger: 'persistence',
  neighbour: 'server or peer',
  notice: 'alert',
  people: 'users',
  person: 'user',
  probation: 'crash isolation',
  question: 'request',
  roster: 'registry',
  said: 'input or output',
  silent: 'unreachable',
  teller: 'sender',
  told: 'notified',
  trouble: 'problem',
  wish: 'options',
};
/** In these files, "machine" can mean neither a state machine nor a field of an ELF header. */
const WITHOUT_MACHINES =
  /^runtime\/(deploy|edge|mesh(?!\/telemetry)|workload(?!\/process\/program))\//;
/** The types that programs can see keep their names. */
const ALLOWED_NAMES = new Set([
  'QUESTION_MARK',
  'FromMachines',
  'MachineInspector',
  'MachineOptions',
  'MachineUsage',
  'StoreTrouble',
  'MachineView',
  'NoticeControl',
  'NoticesView',
  'TroubleKind',
  'TroubleView',
]);

/** The names that a node declares. Keys are left out, because they may be stored or public. */
function declaredBy(node: SyntaxNode): readonly (SyntaxNode | undefined)[] {
  if (isFunction(node)) return [nodeIn(node, 'id'), ...nodesIn(node, 'params')];
  const key = nodeIn(node, 'key');
  return [key?.type === 'PrivateIdentifier' ? key : nodeIn(node, 'id')];
}

const standardTerms: Rule = {
  name: 'names use the terms of the manual',
  reason: 'A search for a term from the manual must find its code.',
  check: perFile(
    (file) => file.isTypeScript && /^(machines|supervisor|actors|runtime)\//.test(file.path),
    (file, report) => {
      const terms = WITHOUT_MACHINES.test(file.path) ? { ...TERMS, machine: 'server' } : TERMS;
      walk(file.program, (node) => {
        for (const declared of declaredBy(node)) {
          const name = declared?.['name'];
          if (typeof name !== 'string' || ALLOWED_NAMES.has(name)) continue;
          const words = name.split(/_|(?<=[a-z\d])(?=[A-Z])/).map((word) => word.toLowerCase());
          const old = words
            .map((word) => word.replace(/s$/, ''))
            .find((word) => Object.hasOwn(terms, word));
          if (old)
            report(file.lineAt(declared.start), `Use "${terms[old]}" for "${old}" in ${name}.`);
        }
      });
    },
  ),
  planted: [
    { files: { 'runtime/a.ts': '\nconst openEpisodes = [];\n' }, at: 'runtime/a.ts:2' },
    { files: { 'actors/a.ts': 'class A {\n  #keeper = 1;\n}\n' }, at: 'actors/a.ts:2' },
    { files: { 'runtime/mesh/a.ts': 'const a = (machine) => 1;\n' }, at: 'runtime/mesh/a.ts:1' },
  ],
  clean: {
    'runtime/a.ts': 'const { told: notified, heard } = stored;\nconst machine = { person: 1 };\n',
  },
};

export const WORD_RULES: readonly Rule[] = [
  standardTerms,
  noTickets,
  noLocalPaths,
  noSilencedTypes,
  noSilentCatch,
  noFocus,
];
