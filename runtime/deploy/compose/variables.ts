/**
 * Interpolates `${NAME}` in a compose file
 * (https://github.com/compose-spec/compose-spec/blob/main/12-interpolation.md).
 */

/** Returns the value of a variable, or undefined if it is not set. */
export type Scope = (name: string) => string | undefined;

/** A reference to a variable, after its default has been applied. */
export interface Reference {
  readonly name: string;
  /** Undefined if the variable is not set and has no default. */
  readonly value: string | undefined;
  /** True for `${NAME:?message}`. */
  readonly isRequired: boolean;
  /** True if the value comes from the shell or an env file, and not from a default. */
  readonly isExternal: boolean;
}

const NESTING_MAX = 16;
const START = /\$(?:\$|([A-Za-z_]\w*)|\{)/g;
const BRACED = /^([A-Za-z_]\w*)(?:(:?)([-+?])([^]*))?$/;

/** Returns the index after the `}` that closes the `{` before `from`. */
function endOfBraces(text: string, from: number): number {
  for (let [at, open] = [from, 1]; at < text.length; at++) {
    if (text[at] === '{') open++;
    if (text[at] === '}' && --open === 0) return at + 1;
  }
  throw new SyntaxError('has a ${ without a closing }');
}

/** Replaces each reference with the result of `write`. Throws a SyntaxError that quotes no value. */
export function interpolate(
  text: string,
  scope: Scope,
  write: (reference: Reference) => string,
  depth = 0,
): string {
  const braced = (inner: string): string => {
    const [, name, colon, operator, other = ''] = BRACED.exec(inner) ?? [];
    if (name === undefined || depth === NESTING_MAX)
      throw new SyntaxError('has an invalid ${…} expression; write $$ for a literal $');
    const found = scope(name);
    const isSet = found !== undefined && (colon !== ':' || found !== '');
    const fallback = (): string => interpolate(other, scope, write, depth + 1);
    if (operator === '+') return isSet ? fallback() : '';
    const value = isSet ? found : operator === '-' ? fallback() : undefined;
    return write({ name, value, isRequired: operator === '?', isExternal: isSet });
  };
  let [result, at] = ['', 0];
  for (const { 0: found, 1: name, index } of text.matchAll(START)) {
    if (index < at) continue;
    result += text.slice(at, index);
    at = found === '${' ? endOfBraces(text, index + 2) : index + found.length;
    if (found === '$$') result += '$';
    else result += braced(name ?? text.slice(index + 2, at - 1));
  }
  return result + text.slice(at);
}

const SECRET_NAME = /PASS|PWD|SECRET|TOKEN|KEY|CREDENTIAL|SALT|DSN|WEBHOOK|PRIVATE|AUTH$|_PW$/i;
/** A URL with a password, or a connection string with one. */
const SECRET_VALUE = /:\/\/[^/:@\s]{0,256}:[^@\s]{1,1024}@|\b(?:password|pwd)=/i;

/** Whether a value that is written in the compose file should stay out of the project file. */
export const looksSecret = (name: string, value: string): boolean =>
  value !== '' && (SECRET_NAME.test(name) || SECRET_VALUE.test(value));

/**
 * References that may be secret or are not set. Until an app is written, its variables, commands and
 * labels hold `\0INDEX\0` in their place.
 */
export class Hidden {
  readonly #references: Reference[] = [];

  hide(reference: Reference): string {
    return `\0${this.#references.push(reference) - 1}\0`;
  }

  /** Hides a value from the shell or an env file. An empty value is no secret. */
  hideValue(name: string, value: string): string {
    return value && this.hide({ name, value, isRequired: false, isExternal: true });
  }

  /** Returns the text with `${NAME}` in place of each value. */
  describe(text: string): string {
    return this.partsOf(text)
      .map((part) => (typeof part === 'string' ? part : `\${${part.name}}`))
      .join('');
  }

  /** Splits text into literal parts and references. */
  partsOf(text: string): (string | Reference)[] {
    return text
      .split('\0')
      .map((part, at) => (at % 2 === 0 ? part : (this.#references[Number(part)] as Reference)));
  }

  /** Returns the text with its values, or undefined if one of them is not set. */
  reveal(text: string): string | undefined {
    const parts = this.partsOf(text).map((part) =>
      typeof part === 'string' ? part : part.value && this.reveal(part.value),
    );
    return parts.includes(undefined) ? undefined : parts.join('');
  }
}
