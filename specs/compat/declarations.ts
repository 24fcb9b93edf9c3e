/** What a program can import, with its types: one line for each name and each member, from the declarations that are built. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { parseAst } from 'vitest/node';
import { nameOf, nodeIn, nodesIn, walk } from '../support/tidy/syntax.ts';

/** Declared in a file, under the name that it has there. */
class Declarations {
  #files = new Map();

  /** Top-level declarations, imports and exports of a file. */
  at(file) {
    const known = this.#files.get(file);
    if (known) return known;
    const text = readFileSync(file, 'utf8');
    const { body } = parseAst(text, { lang: 'dts', astType: 'ts' }, file);
    const found = { text, own: new Map(), imports: new Map(), exports: new Map(), all: [] };
    this.#files.set(file, found);
    const beside = (source) => fileOf(file, nameOf(source));
    for (const node of body) {
      const declared = nodeIn(node, 'declaration') ?? node;
      for (const name of namesOf(declared)) {
        found.own.set(name, [...(found.own.get(name) ?? []), declared]);
        if (node !== declared) found.exports.set(name, { file, name });
      }
      const source = beside(nodeIn(node, 'source'));
      for (const one of nodesIn(node, 'specifiers')) {
        const [local, outer] = [
          nameOf(nodeIn(one, 'local')),
          nodeIn(one, 'imported') ?? nodeIn(one, 'exported'),
        ];
        if (node.type === 'ImportDeclaration')
          found.imports.set(local, { file: source, name: nameOf(outer) });
        else found.exports.set(nameOf(outer), { file: source ?? file, name: local });
      }
      if (node.type === 'ExportAllDeclaration' && source) found.all.push(source);
    }
    return found;
  }

  /** Names that a file exports, each with where it is declared. */
  exportsOf(file) {
    const { exports, all } = this.at(file);
    return new Map([...all.flatMap((one) => [...this.exportsOf(one)]), ...exports]);
  }

  /** Follows imports and exports; undefined for what is not of this project. */
  find({ file, name }) {
    if (file === undefined) return undefined;
    const { own, imports } = this.at(file);
    if (own.has(name)) return { file, name, nodes: own.get(name) };
    const next = imports.get(name) ?? this.exportsOf(file).get(name);
    return next && (next.file !== file || next.name !== name) ? this.find(next) : undefined;
  }
}

function namesOf(node) {
  if (node.type === 'VariableDeclaration')
    return nodesIn(node, 'declarations').map((one) => nameOf(nodeIn(one, 'id')));
  const name = nameOf(nodeIn(node, 'id'));
  return name === undefined ? [] : [name];
}

function fileOf(from, specifier) {
  if (!specifier?.startsWith('.')) return undefined;
  const path = resolve(dirname(from), specifier.replace(/(\.d)?\.(ts|js)$/, '.d.ts'));
  return existsSync(path) ? path : undefined;
}

const plain = (text) =>
  text
    .replaceAll(/\/\*[\s\S]*?\*\//g, '')
    .replaceAll(/\s+/g, ' ')
    .replace(/^(export )?(declare )?/, '')
    .replace(/;$/, '')
    .trim();

const MEMBERS = { TSInterfaceDeclaration: 'body', ClassDeclaration: 'body' };

function linesOf({ text, name, node }) {
  const textOf = ({ start, end }) => plain(text.slice(start, end));
  const body = MEMBERS[node.type] && nodeIn(node, MEMBERS[node.type]);
  if (!body) return [`type ${name}: ${textOf(node)}`];
  return [
    `type ${name}`,
    ...nodesIn(body, 'body')
      .filter(
        ({ accessibility, key }) =>
          accessibility !== 'private' && key?.type !== 'PrivateIdentifier',
      )
      .map((member) => `type ${name}.${textOf(member)}`),
  ];
}

/** Of what an exported type names, and what that names: the rest is how the parts talk to each other. */
const DEPTH_MAX = 2;
/** The names in this table are public. The states, events and contexts of its machines may change between releases. */
const BUILT_IN_MACHINES = 'MachineTypes';

/** `entries`: names of modules, each with its declarations below `folder`. */
export function typeLines(folder, entries) {
  const declarations = new Declarations();
  const lines = new Set();
  const seen = new Set();
  const waiting = [];
  for (const [module, path] of Object.entries(entries)) {
    const file = join(folder, path);
    for (const [name, place] of declarations.exportsOf(file)) {
      lines.add(`export ${module}: ${name}`);
      waiting.push({ ...place, depth: 0 });
    }
  }
  while (waiting.length > 0) {
    const { depth, ...place } = waiting.shift();
    const found = declarations.find(place);
    if (found === undefined || seen.has(`${found.file} ${found.name}`)) continue;
    seen.add(`${found.file} ${found.name}`);
    const { text } = declarations.at(found.file);
    const isFollowed = depth < DEPTH_MAX && found.name !== BUILT_IN_MACHINES;
    for (const node of found.nodes) {
      for (const line of linesOf({ text, name: found.name, node })) lines.add(line);
      walk(node, (inner, ancestors) => {
        // Programs see only the members that `Pick` names, not the rest of the type.
        if (ancestors.at(-2)?.typeName?.name === 'Pick') return;
        if (
          !['TSTypeReference', 'TSTypeQuery', 'TSInterfaceHeritage', 'TSClassImplements'].includes(
            inner.type,
          )
        )
          return;
        const named =
          nodeIn(inner, 'typeName') ?? nodeIn(inner, 'exprName') ?? nodeIn(inner, 'expression');
        const name = nameOf(named);
        if (name !== undefined && isFollowed)
          waiting.push({ file: found.file, name, depth: depth + 1 });
      });
    }
  }
  return [...lines].toSorted();
}
