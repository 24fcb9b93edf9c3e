/** A program is a tree of source text, so that it can be shrunk, printed and pasted into a spec. */

export type Source = string | number | Sequence | List;
/** Lists leave out falsy items, so an optional item can be written as `condition && item`. */
export type Optional = Source | false | undefined;

export interface Sequence {
  parts: readonly Source[];
  readonly feature?: string;
  /** The text that the shrinker may put in place of `parts`. */
  readonly simpler?: string;
}

export interface List {
  readonly kind: 'object' | 'array' | 'actions';
  /** The shrinker may remove `items`, but not these. */
  readonly fixed: readonly Source[];
  items: readonly Source[];
}

const LINE_WIDTH = 100;

/** Joins text and nodes: code`raise(${event})`. */
export const code = (texts: TemplateStringsArray, ...nodes: Source[]): Sequence => ({
  parts: texts.flatMap((text, at) => [text, nodes[at] ?? '']),
});

/** Marks a node as a use of a feature. */
export const use = (feature: string, node: Source): Sequence => ({ parts: [node], feature });

export const orSimply = (node: Source, simpler: string): Sequence => ({ parts: [node], simpler });

const listOf =
  (kind: List['kind']) =>
  (items: readonly Optional[], fixed: readonly Source[] = []): List => ({
    kind,
    fixed,
    items: items.filter(Boolean) as Source[],
  });

export const object = listOf('object');
export const array = listOf('array');
export const actionList = listOf('actions');

export const isList = (node: Source): node is List => typeof node === 'object' && 'items' in node;

export function childrenOf(node: Source): readonly Source[] {
  if (typeof node !== 'object') return [];
  return isList(node) ? [...node.fixed, ...node.items] : node.parts;
}

export const featureOf = (node: Source): string | undefined =>
  typeof node === 'object' && !isList(node) ? node.feature : undefined;

export function featuresIn(node: Source, found = new Set<string>()): Set<string> {
  const feature = featureOf(node);
  if (feature) found.add(feature);
  for (const child of childrenOf(node)) featuresIn(child, found);
  return found;
}

export function print(node: Source, indent = ''): string {
  if (typeof node !== 'object') return String(node);
  if (!isList(node)) return node.parts.map((part) => print(part, indent)).join('');

  const [open, close] = node.kind === 'object' ? '{}' : '[]';
  const items = childrenOf(node).map((item) => print(item, `${indent}  `));
  const line = items.join(', ');
  const padding = node.kind === 'object' && line ? ' ' : '';
  const fits = indent.length + line.length < LINE_WIDTH && !line.includes('\n');
  if (fits) return `${open}${padding}${line}${padding}${close}`;

  return `${open}\n${items.map((item) => `${indent}  ${item},\n`).join('')}${indent}${close}`;
}
