/** Compares two listings of `public.ts`. The same rules apply to every line, and no name has an exception. */

/** `type Tree`, `type Tree.readonly id?` or `type Tree.get size`, and the rest of the declaration. */
const TYPE_LINE = /^type (\w+)(?:\.(?:(?:readonly|static|get|set) )*([^\s?:(<]*)(\??))?(.*)$/;
/** An error's hint and explanation are prose, which may be reworded. Programs depend on its code. */
const PROSE = /(?<=readonly (?:hint|explain): )(['"`])(?:\\.|(?!\1).)*\1/g;
/** The fields of inline objects, string literals, and the primitive types of values. */
const WORDS =
  /(?<=readonly )\w+(?=\??:)|(?<!import\(|[\w>\]]\[)['"][\w.-]+['"]|(?<=[:|=] )(?:string|number|boolean)\b(?!\])/g;

/** The words of a type that a program can spell out. Whether the types still fit is for the compiler to say. */
function promisesOfType(line: string): string[] {
  const [, type, member, optional, rest] = TYPE_LINE.exec(line);
  const name = member === undefined ? `type ${type}` : `type ${type}.${member}`;
  const words = rest.replaceAll(PROSE, '').replaceAll('"', "'").match(WORDS) ?? [];
  return [
    name,
    ...(optional ? [`${name} is optional`] : []),
    ...words.map((word) => `${name} has ${word}`),
  ];
}

const promisesOf = (line: string): string[] =>
  line.startsWith('type ') ? promisesOfType(line) : [line];

/** The promises of a line, and the weaker ones that follow from them. */
function impliedBy(line: string): string[] {
  // A field that has fields exists itself.
  if (line.startsWith('JSON of '))
    return Array.from(line.matchAll(/\.|$/g), ({ index }) => line.slice(0, index));

  // An optional argument may be given or left out.
  const [, command, argument] = /^(command: .*) \[(\S+)\]$/.exec(line) ?? [];
  return command ? [line, `${command} <${argument}>`, ...impliedBy(command)] : promisesOf(line);
}

/** Lists what the earlier listing promised and today's does not. */
export function brokenPromises(earlier: readonly string[], today: readonly string[]): string[] {
  const kept = new Set(today.flatMap(impliedBy));
  const exported = new Set(earlier.map((line) => /^export \S+: (\w+)$/.exec(line)?.[1]));
  // No program can name a type that is not exported, so it may be renamed.
  const isComparable = (line) => {
    const type = TYPE_LINE.exec(line)?.[1];
    return type === undefined || exported.has(type) || kept.has(`type ${type}`);
  };
  return [...new Set(earlier.filter(isComparable).flatMap(promisesOf)).difference(kept)];
}
