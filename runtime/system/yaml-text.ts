/** Parses a user's YAML in time and memory proportional to its size. */
import { createRequire } from 'node:module';
import type * as Yaml from 'yaml';

/** The number of characters that aliases may add. Each value counts as at least one. */
const ALIASED_MAX = 1024 * 1024;

/**
 * Throws a YAMLError. The library's checks for duplicate keys and its alias lookup take quadratic
 * time, and its alias limit counts uses instead of size, so both are done here. A value with one of
 * `keptTags` becomes `{ [tag]: value }`.
 */
export function parseYaml(
  text: string,
  options: Yaml.SchemaOptions = {},
  keptTags: readonly string[] = [],
): unknown {
  // Load the parser lazily: few folders have a YAML file, and loading it would delay every
  // deployment.
  const yaml = createRequire(import.meta.url)('yaml') as typeof Yaml;
  const lineCounter = new yaml.LineCounter();
  const how = { uniqueKeys: false, prettyErrors: false, logLevel: 'error', lineCounter } as const;
  // A separator at the end would start a second, empty document.
  const end = text.trimEnd().endsWith('\n---') ? text.lastIndexOf('---') : text.length;
  const document = yaml.parseDocument(text.slice(0, end), { ...options, ...how });
  const refusal = (offset: number, code: Yaml.ErrorCode, message: string): Yaml.YAMLError => {
    const at = lineCounter.linePos(offset);
    const whole = `${message} at line ${at.line}, column ${at.col}`;
    return Object.assign(new yaml.YAMLParseError([offset, offset], code, whole), { linePos: [at] });
  };
  const [error] = document.errors;
  if (error?.code === 'MULTIPLE_DOCS')
    throw refusal(error.pos[0], error.code, 'Only one document is supported, but another starts');
  if (error) throw refusal(error.pos[0], error.code, error.message);

  const anchors = new Map<string, { readonly node: unknown; readonly size: number }>();
  let [size, aliased] = [0, 0];
  const resolved = (node: unknown): unknown => {
    if (yaml.isAlias(node)) {
      const [target, offset] = [anchors.get(node.source), node.range?.[0] ?? 0];
      if (target === undefined)
        throw refusal(offset, 'BAD_ALIAS', `No complete anchor precedes the alias *${node.source}`);
      size += target.size;
      aliased += target.size;
      if (aliased > ALIASED_MAX)
        throw refusal(offset, 'BAD_ALIAS', `Aliases expand to more than ${ALIASED_MAX} characters`);
      return target.node;
    }
    const before = size++;
    if (yaml.isPair(node)) [node.key, node.value] = [resolved(node.key), resolved(node.value)];
    else if (yaml.isScalar(node)) size += node.source?.length ?? 0;
    else if (yaml.isCollection(node)) node.items = node.items.map(resolved);
    const keys = new Set<unknown>();
    for (const { key } of yaml.isMap(node) ? node.items : []) {
      if (!yaml.isScalar(key)) continue;
      if (keys.has(key.value))
        throw refusal(key.range?.[0] ?? 0, 'DUPLICATE_KEY', 'Map keys must be unique');
      keys.add(key.value);
    }
    if (!yaml.isNode(node)) return node;
    const isTagged = keptTags.includes(node.tag ?? '');
    const kept = isTagged
      ? Object.assign(new yaml.YAMLMap(), { items: [new yaml.Pair(node.tag, node)] })
      : node;
    if (node.anchor) anchors.set(node.anchor, { node: kept, size: size - before });
    return kept;
  };
  resolved(document.contents);
  return document.toJS();
}
