/**
 * Parses and matches ignore files as specified by gitignore(5). As in Git, patterns match bytes.
 */
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import {
  PATTERN_LENGTH_MAX,
  escaped,
  linearMatcher,
  type Matcher,
} from '../../system/patterns/linear-regexp.ts';
import { savedText } from '../../system/saved-text.ts';

interface Pattern {
  /** The pattern's position in the file. The last match wins. */
  readonly nth: number;
  readonly isNegated: boolean;
  readonly isForFolders: boolean;
  /** True if the pattern contains a slash, so it matches the whole path instead of the name. */
  readonly isAnchored: boolean;
  readonly hasWildcard: boolean;
  readonly matches: Matcher;
}

const ASCII = /^[ -~]*$/;
/** Converts text to one character per UTF-8 byte. */
const bytewise = (text: string): string =>
  ASCII.test(text) ? text : Buffer.from(text).toString('latin1');

const extensionOf = (name: string): string =>
  name.includes('.') ? name.slice(name.lastIndexOf('.')) : '';

/** A space after a backslash is kept. */
function withoutTrailingSpaces(line: string): string {
  let end = 0;
  for (let at = 0; at < line.length; at++)
    if (line[at] !== ' ') end = (line[at] === '\\' ? ++at : at) + 1;
  return line.slice(0, end);
}

export class IgnoreRules {
  /**
   * Patterns indexed by the name or extension that all their matches share, so that each path is
   * tested against only a few.
   */
  readonly #patterns = new Map<string, Pattern[]>();
  /** For each anchored `!` pattern, its text up to the first wildcard. */
  readonly #included: { readonly start: string; readonly hasWildcard: boolean }[] = [];
  readonly #base: string;
  readonly #ignoresCase: boolean;

  /**
   * `base` is the ignore file's folder with a trailing slash, or empty. Throws
   * MESH_ERR_FILE_ENCODING, or MESH_ERR_SPORE_UNREADABLE for an overlong line, naming `source`.
   */
  constructor(bytes: Buffer, source: string, base: string, ignoresCase = false) {
    this.#base = base;
    this.#ignoresCase = ignoresCase;
    // Git accepts legacy encodings. The common macOS `Icon` pattern ends with a carriage return, so
    // it is removed.
    const text = savedText(bytes, source, { isLenient: !bytes.includes(0), keepsLineEnds: true });
    const lines = bytewise(text.replaceAll(/^Icon(?:\r\r|\[\r\])/gm, '')).split(/[\r\n]/);
    for (const [nth, line] of lines.entries()) {
      if (line.startsWith('#')) continue;
      if (line.length > PATTERN_LENGTH_MAX)
        throw sporeError(
          'MESH_ERR_SPORE_UNREADABLE',
          `Reading ${source}: line ${nth + 1} is longer than ${PATTERN_LENGTH_MAX} bytes.`,
          { hint: 'Put each pattern on its own line.' },
        );
      this.#add(line, nth);
    }
  }

  #add(line: string, nth: number): void {
    const isNegated = line.startsWith('!');
    const written = withoutTrailingSpaces(line.slice(isNegated ? 1 : 0));
    const whole = written.replace(/\/$/, '');
    const isAnchored = whole.includes('/');
    const glob = whole.replace(/^\//, '');
    const source = sourceOf(glob, isAnchored);
    if (glob === '' || source === undefined) return;
    const tail = glob.split(/[*?[\]\\/]/).at(-1) ?? '';
    const isName = tail === glob || glob.endsWith(`/${tail}`);
    // Git lets `a**/b` match `ab`.
    const key = (isName && !glob.includes('**') ? `/${tail}` : extensionOf(tail)).toLowerCase();
    const patterns = this.#patterns.get(key) ?? [];
    this.#patterns.set(key, patterns);
    const matches = linearMatcher(source, this.#ignoresCase);
    const isForFolders = whole !== written;
    const [literal = ''] = /^(?:\\.|[^*?[\\])*/s.exec(glob) ?? [];
    const hasWildcard = literal !== glob;
    patterns.push({ nth, isNegated, isForFolders, isAnchored, hasWildcard, matches });
    if (isNegated && isAnchored)
      this.#included.push({ start: literal.replaceAll(/\\(.)/gs, '$1'), hasWildcard });
  }

  /**
   * Returns whether the last pattern matching this path (not its parents) ignores it, or undefined
   * if none matches.
   */
  ignores(path: string, isFolder: boolean): boolean | undefined {
    const last = this.#lastMatch(path, isFolder);
    return last && !last.isNegated;
  }

  /**
   * How a `!` pattern asks for this path: by its name, or by a wildcard. An `exception` only undoes an earlier line, as
   * `!/public` after `/*`. A wildcard that does so, as `!*.json` after `*`, asks for nothing.
   */
  requestFor(path: string, isFolder: boolean): 'name' | 'wildcard' | 'exception' | undefined {
    const last = this.#lastMatch(path, isFolder);
    if (last?.isNegated !== true) return undefined;

    const excludes = (one: Pattern): boolean => !one.isNegated;
    const isExcluded = this.#lastMatch(path, isFolder, excludes) !== undefined;
    if (!last.hasWildcard) return isExcluded && isFolder ? 'exception' : 'name';

    for (
      let at = path.lastIndexOf('/');
      at >= this.#base.length;
      at = path.lastIndexOf('/', at - 1)
    )
      if (this.#lastMatch(path.slice(0, at), true, excludes)) return undefined;
    return isExcluded ? undefined : 'wildcard';
  }

  /** True if a `!` pattern may match a path inside this folder. */
  includesInside(folder: string): boolean {
    const own = `${bytewise(folder.slice(this.#base.length))}/`;
    return this.#included.some(
      ({ start, hasWildcard }) => start.startsWith(own) || (hasWildcard && own.startsWith(start)),
    );
  }

  #lastMatch(
    path: string,
    isFolder: boolean,
    counts: (one: Pattern) => boolean = () => true,
  ): Pattern | undefined {
    const own = bytewise(path.slice(this.#base.length));
    const name = own.slice(own.lastIndexOf('/') + 1);
    const lower = name.toLowerCase();
    let last: Pattern | undefined;
    for (const key of new Set([`/${lower}`, extensionOf(lower), ''])) {
      const found = this.#patterns
        .get(key)
        ?.findLast(
          (one) =>
            counts(one) &&
            (isFolder || !one.isForFolders) &&
            one.matches(one.isAnchored ? own : name),
        );
      if (found !== undefined && found.nth > (last?.nth ?? -1)) last = found;
    }
    return last;
  }
}

/**
 * Applies several ignore files, given outermost first. The one nearest to the path takes
 * precedence.
 */
export function verdictOf(
  all: readonly IgnoreRules[],
  path: string,
  isFolder: boolean,
): boolean | undefined {
  for (let at = all.length - 1; at >= 0; at--) {
    const verdict = all[at]?.ignores(path, isFolder);
    if (verdict !== undefined) return verdict;
  }
  return undefined;
}

/**
 * Converts a glob to a regular expression. Returns undefined if it can never match, as with an
 * unclosed `[`.
 */
function sourceOf(glob: string, isAnchored: boolean): string | undefined {
  // Git compares the text before the first wildcard separately, so stars right after it behave as
  // if at the start.
  const first = glob.search(/[*?[\\]/);
  let source = '';
  for (let at = 0; at < glob.length;) {
    const rest = glob.slice(at);
    const stars = /^\*+/.exec(rest)?.[0].length ?? 0;
    const isDeep = isAnchored && stars > 1 && (at === first || glob[at - 1] === '/');
    let part: readonly [source: string, length: number] | undefined;
    if (isDeep && rest.length === stars) part = ['.*', stars];
    else if (isDeep && rest[stars] === '/') part = ['(?:.*/)?', stars + 1];
    else if (stars > 0) part = ['[^/]*', stars];
    else if (rest.startsWith('?')) part = ['[^/]', 1];
    else if (rest.startsWith('[')) part = setOf(rest);
    else if (rest.startsWith('\\'))
      part = rest.length > 1 ? [escaped(rest.charAt(1)), 2] : undefined;
    else part = [escaped(rest.charAt(0)), 1];
    if (part === undefined) return undefined;
    source += part[0];
    at += part[1];
  }
  return source;
}

const CLASSES = new Map(
  Object.entries({
    alnum: 'A-Za-z0-9',
    alpha: 'A-Za-z',
    blank: ' \\t',
    cntrl: '\\x00-\\x1f\\x7f',
    digit: '0-9',
    graph: '!-.0-~',
    lower: 'a-z',
    print: ' -.0-~',
    punct: '!-.:-@\\[-`{-~',
    space: ' \\t\\n\\r',
    upper: 'A-Z',
    xdigit: 'A-Fa-f0-9',
  }),
);

/** Omits the slash, which a set never matches. */
const rangeOf = (low: string, high: string): string =>
  (low < '/' ? `${escaped(low)}-${escaped(high < '/' ? high : '.')}` : '') +
  (high > '/' ? `${escaped(low > '/' ? low : '0')}-${escaped(high)}` : '');

/** A class, a range, or one character. */
const MEMBER = /\[:([^\]]*):\]|(\\.|.)(?:-(\\.|[^\]]))?/sy;

/** Parses the `[…]` at the start of `text`. A leading `]` is a member of the set. */
function setOf(text: string): readonly [string, number] | undefined {
  const isNegated = /^\[[!^]/.test(text);
  let members = '';
  MEMBER.lastIndex = isNegated ? 2 : 1;
  do {
    const [found, name, from = '', to = from] = MEMBER.exec(text) ?? [];
    if (found === undefined || (name !== undefined && !CLASSES.has(name))) return undefined;
    const [low, high] = [from.slice(-1), to.slice(-1)];
    members += CLASSES.get(name ?? '') ?? rangeOf(low, high < low ? low : high);
  } while (text[MEMBER.lastIndex] !== ']');
  if (members === '' && !isNegated) return undefined;
  return [`[${isNegated ? '^/' : ''}${members}]`, MEMBER.lastIndex + 1];
}
