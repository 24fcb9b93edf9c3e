/**
 * Matches one file name against a glob in the dialect of npm and `fs.glob`. Those compile a glob to
 * a backtracking regular expression, which can take years for a dozen stars.
 */
import type { CodedError } from '../../../machines/kernel/coded-error.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import { escaped, linearMatcher, type Matcher } from './linear-regexp.ts';

/** The maximum nesting depth of groups such as `@(a|b)`. */
const NESTING_MAX = 16;
/** As in Node, wildcard names ignore case where file systems usually do. */
const IGNORES_CASE = process.platform === 'darwin' || process.platform === 'win32';
const NOTHING = String.raw`[^\s\S]`;

const CLASSES = new Map(
  Object.entries({
    alnum: String.raw`\p{L}\p{Nl}\p{Nd}`,
    alpha: String.raw`\p{L}\p{Nl}`,
    ascii: String.raw`\x00-\x7f`,
    blank: String.raw`\p{Zs}\t`,
    cntrl: String.raw`\p{Cc}`,
    digit: String.raw`\p{Nd}`,
    graph: String.raw`\p{L}\p{M}\p{N}\p{P}\p{S}`,
    lower: String.raw`\p{Ll}`,
    print: String.raw`\p{L}\p{M}\p{N}\p{P}\p{S}\p{Zs}`,
    punct: String.raw`\p{P}`,
    space: String.raw`\p{Z}\t\r\n\v\f`,
    upper: String.raw`\p{Lu}`,
    word: String.raw`\p{L}\p{Nl}\p{Nd}\p{Pc}`,
    xdigit: 'A-Fa-f0-9',
  }),
);

/** A set, the start of a group, a run of stars, or one character. */
const TOKEN = /\[[!^]?\]?(?:\[:[a-z]{4,6}:\]|[^\]]){0,255}\]|[?*+@!]\(|\*+(?!\()|./gsu;
const MEMBER = /\[:([a-z]{4,6}):\]|(.)(?:-(.))?/gsu;

type Part = string | Group;
interface Group {
  readonly kind: string;
  readonly options: Part[][];
}

export const patternError = (pattern: string, fault: string, hint: string): CodedError =>
  sporeError(
    'MESH_ERR_SPORE_UNREADABLE',
    `The pattern ${JSON.stringify(pattern.slice(0, 60))}${pattern.length > 60 ? '…' : ''} ${fault}.`,
    { hint },
  );

/** Throws MESH_ERR_SPORE_UNREADABLE for a glob that cannot be matched in linear time. */
export function nameMatcher(glob: string): Matcher {
  const parts = partsOf(glob);
  const at = parts.findIndex((part) => typeof part !== 'string' || part.startsWith('*'));
  const first = parts[at];
  const compiled = (isHidden: boolean): Matcher => {
    const matcher = (middle: readonly Part[]): Matcher =>
      linearMatcher(sourceOf(glob, parts.toSpliced(at, 1, ...middle), isHidden), IGNORES_CASE);
    if (typeof first !== 'object' || first.kind !== '!')
      return linearMatcher(sourceOf(glob, parts, isHidden), IGNORES_CASE);
    // RE2 has no lookahead, but after a prefix of fixed length `!(a)` means "`*`, and not `@(a)`".
    const [fits, isExcluded] = [matcher(['*']), matcher([{ ...first, kind: '@' }])];
    return (name) => fits(name) && !isExcluded(name);
  };
  const [visible, hidden] = [compiled(false), compiled(true)];
  return (name) => (name.startsWith('.') ? hidden : visible)(name);
}

function partsOf(glob: string): Part[] {
  const tokens: string[] = glob.match(TOKEN) ?? [];
  let at = 0;
  const sequence = (depth: number): Part[] => {
    if (depth > NESTING_MAX)
      throw patternError(glob, `nests more than ${NESTING_MAX} groups`, 'Simplify it.');
    const parts: Part[] = [];
    while (at < tokens.length && (depth === 0 || !/^[|)]$/.test(tokens[at] ?? ''))) {
      const token = tokens[at++] ?? '';
      if (!/^.\($/.test(token)) {
        parts.push(token);
        continue;
      }
      const [start, options] = [at, [sequence(depth + 1)]];
      while (tokens[at++] === '|') options.push(sequence(depth + 1));
      if (at <= tokens.length) parts.push({ kind: token.charAt(0), options });
      // An unclosed group is plain text.
      else parts.push(...Array.from(token + tokens.slice(start).join(''), (one) => `\\${one}`));
    }
    return parts;
  };
  return sequence(0);
}

/** If `isHidden`, the name starts with a dot, which a leading wildcard does not match. */
function sourceOf(glob: string, parts: readonly Part[], isHidden: boolean): string {
  const sources = parts.map((part, index) => {
    const isAtDot = isHidden && index === 0;
    if (typeof part === 'string') {
      const wildcard = wildcardOf(part);
      if (wildcard === undefined) return escaped(part.replace(/^[\\[](.)\]?$/su, '$1'));
      return isAtDot ? NOTHING : wildcard;
    }
    if (part.kind === '!')
      throw patternError(
        glob,
        'has !(…) inside or after another group, or after a star',
        'Exclude the folders with a separate pattern that starts with "!".',
      );
    const options = part.options.map((option) => sourceOf(glob, option, false));
    if (!isAtDot) return `(?:${options.join('|')})${part.kind.replace('@', '')}`;
    const leading = part.options.map((option) => sourceOf(glob, option, true));
    const more = /[*+]/.test(part.kind) ? `(?:${options.join('|')})*` : '';
    return `(?:(?:${leading.join('|')})${more})${/[*?]/.test(part.kind) ? '?' : ''}`;
  });
  return sources.join('');
}

/** Returns undefined if the token matches only one character, such as `a` or `[.]`. */
function wildcardOf(token: string): string | undefined {
  if (token.startsWith('*')) return '.*';
  if (token === '?') return '.';
  if (!token.startsWith('[') || /^\[(?:[^!^]\])?$/u.test(token)) return undefined;
  const isNegated = /^\[[!^]/.test(token);
  const members = Array.from(
    token.slice(isNegated ? 2 : 1, -1).matchAll(MEMBER),
    ([, name, from = '', to = from]) => {
      if (name !== undefined) return CLASSES.get(name) ?? '';
      const isReversed = (to.codePointAt(0) ?? 0) < (from.codePointAt(0) ?? 0);
      return isReversed ? '' : `${escaped(from)}-${escaped(to)}`;
    },
  ).join('');
  return members === '' ? NOTHING : `[${isNegated ? '^' : ''}${members}]`;
}
