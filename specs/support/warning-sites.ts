/** Finds the places where the source gives a warning. */
import type { SourceFile } from './tidy/project.ts';
import { isFunction, nameOf, nodeIn, nodesIn, walk, type SyntaxNode } from './tidy/syntax.ts';

/** A function with one of these names and one of `TEXTS` as a parameter only passes that on, so each of its callers gives a warning. */
const FORWARDERS = new Set(['warn', 'once', 'emitWarning']);
const TEXTS = new Set(['message', 'text', 'format']);

function nameIn(node: SyntaxNode | undefined): string | undefined {
  if (node?.type === 'MemberExpression') return nameIn(nodeIn(node, 'property'));
  return node?.type === 'PrivateIdentifier' ? (node['name'] as string) : nameOf(node);
}

function isWarning(node: SyntaxNode, text: string): boolean {
  const source = (field: string): string => {
    const part = nodeIn(node, field);
    return part ? text.slice(part.start, part.end) : '';
  };
  if (node.type === 'Property') return source('key') === 'level' && /'warn'/.test(source('value'));
  if (node.type !== 'CallExpression') return false;
  const name = nameIn(nodeIn(node, 'callee'));
  // Event emitters also have `once`.
  return name === 'once' ? /warnings|^this\.once/.test(source('callee')) : FORWARDERS.has(name);
}

/** The mesh returns the warnings of a command with its result, whereas it writes others to its own log. */
export function isReturnedWarning(node: SyntaxNode, text: string): boolean {
  const source = text.slice(node.start, node.end);
  if (node.type === 'CallExpression') return /^(?:warnings\.push|addWarning)\(/.test(source);
  if (node.type === 'VariableDeclarator') return /^warnings = \[[^\]]/.test(source);
  return node.type === 'Property' && source.startsWith('warning: ');
}

/** The names of the functions around a node, innermost first. */
const functionsAround = (ancestors: readonly SyntaxNode[]): string[] =>
  ancestors
    .flatMap((node, at) => {
      const parent = ancestors[at - 1];
      if (!isFunction(node)) return [];
      return nameIn(nodeIn(node, 'id') ?? nodeIn(parent, 'id') ?? nodeIn(parent, 'key')) ?? [];
    })
    .toReversed();

/** Returns `FILE FUNCTION` for each warning. */
export function warningSitesIn(file: SourceFile, isSite = isWarning): string[] {
  const sites: string[] = [];
  if (!/warn/i.test(file.text)) return sites;
  walk(file.program, (node, ancestors) => {
    if (!isSite(node, file.text)) return;
    const [name] = functionsAround(ancestors);
    const passesText = ancestors
      .filter(isFunction)
      .some((one) => nodesIn(one, 'params').some((param) => TEXTS.has(nameOf(param))));
    if (!FORWARDERS.has(name) || !passesText) sites.push(`${file.path} ${name}`);
  });
  return sites;
}
