/**
 * Finds the access rules in an `.htaccess` file. PHP's router uses the same patterns.
 * https://httpd.apache.org/docs/2.4/howto/access.html
 */
import { createRequire } from 'node:module';
import type * as Re2 from 're2js';

/** A section whose rules apply only to some files or requests. */
export const SECTION =
  /^[ \t]*<(Files(?:Match)?|Limit(?:Except)?|If|Else(?:If)?)\b(?![ \t]+"?\.?\*"?>)[\s\S]{0,9999}?<\/\1>/gim;
export const DENIES_ALL =
  /^[ \t]*(?:require[ \t]+all[ \t]+denied|deny[ \t]+from[ \t]+all)[ \t\r]*$/gim;
export const GRANTS_ALL =
  /^[ \t]*(?:require[ \t]+all[ \t]+granted|allow[ \t]+from[ \t]+all)[ \t\r]*$/gim;
/** The first line of a section for some files. The first group is set if the second is a regular expression. */
export const FILES = /^\s*<Files(Match|[ \t]+\x7E)?[ \t]+["']?(.+?)["']?[ \t]*>/i;

/** A section for dotfiles, which are never served anyway. */
const FOR_DOTFILES = /^\s*<Files\w*[ \t~"']+(?:\.\w|\^\\\.)[^|>]*>/i;
const RESTRICTS =
  /^[ \t]*(?:require|deny[ \t]+from|allow[ \t]+from|redirect(?:match)?[ \t]+(?:40[34]|410|gone))[ \t].*|^[ \t]*rewriterule[ \t].*[[,](?:F|forbidden|R=40[34])[,\]].*/im;
/** Apache then denies whatever no `Allow` line matches. */
const DENIES_BY_DEFAULT = /^[ \t]*order[ \t]+allow,deny/im;
const WILDCARDS: Readonly<Record<string, string>> = {
  '\\*': '.*',
  '\\?': '.',
  '\\[': '[',
  '\\]': ']',
};

export interface AccessRules {
  /** True if the file closes its folder, and has no other access rule. */
  readonly deniesAll: boolean;
  /** True if the file opens its folder, even inside a closed one. */
  readonly grantsAll: boolean;
  /** The first rule that restricts the whole folder. */
  readonly ofFolder: string | undefined;
  /** The first rule that restricts anything. */
  readonly first: string | undefined;
  /** Returns the first line of a section that restricts a file with one of these names. */
  readonly sectionFor: (names: readonly string[]) => string | undefined;
}

export function accessRulesIn(htaccess: string): AccessRules {
  const restricts = (part: string): boolean => RESTRICTS.test(part.replaceAll(GRANTS_ALL, ''));
  // The router itself applies a section that only opens some files.
  const onlyOpens = (one: string): boolean =>
    FILES.test(one) && !restricts(one) && one.search(GRANTS_ALL) !== -1;
  const text = htaccess.replaceAll(SECTION, (one) =>
    FOR_DOTFILES.test(one) || onlyOpens(one) ? '' : one,
  );
  const unscoped = text.replaceAll(SECTION, '');
  const has = (part: string, rule: RegExp): boolean => part.search(rule) !== -1;
  const firstIn = (part: string): string | undefined =>
    (
      RESTRICTS.exec(part.replaceAll(GRANTS_ALL, '')) ??
      (has(part, GRANTS_ALL) ? undefined : DENIES_BY_DEFAULT.exec(part))
    )?.[0].trim();

  const hasOthers = has(text, GRANTS_ALL) || RESTRICTS.test(text.replaceAll(DENIES_ALL, ''));
  return {
    deniesAll: has(unscoped, DENIES_ALL) && !hasOthers,
    grantsAll: has(unscoped, GRANTS_ALL),
    ofFolder: firstIn(unscoped.replaceAll(/^[ \t]*(?:rewrite|redirect).*/gim, '')),
    first: firstIn(text),
    sectionFor: (names) =>
      (text.match(SECTION) ?? [])
        .filter(restricts)
        .map((section) => FILES.exec(section))
        .find((files) => files !== null && names.some(matcherOf(files)))?.[0]
        .trim(),
  };
}

function matcherOf([, isExpression, pattern = '']: RegExpExecArray): (name: string) => boolean {
  const { RE2JS } = createRequire(import.meta.url)('re2js') as typeof Re2;
  const source = isExpression
    ? pattern
    : `^${RE2JS.quote(pattern).replaceAll(/\\[*?[\]]/g, (one) => WILDCARDS[one] ?? one)}$`;
  try {
    const compiled = RE2JS.compile(source);
    return (name) => compiled.matcher(name).find();
  } catch {
    // Only Apache understands this expression, so it may protect any file.
    return () => true;
  }
}
