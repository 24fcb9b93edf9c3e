/** Redaction of secrets: known values, passwords in URLs, and the arguments and environment of processes. */

/** The placeholder for a redacted value. */
export const SECRET = '(secret)';

/** `//user:password@` (RFC 3986, section 3.2.1). */
const PASSWORD = /(:\/\/[^\s/:@"'<>]*:)[^\s/"'<>]*@/g;
/** `https://token@`. A bare user name in an HTTP URL is assumed to be a token. */
const TOKEN = /(https?:\/\/)[^\s/:@"'<>]+@/g;
/** `?password=…` and `&api_key=…`, as used by database drivers and webhooks. */
const PARAMETER =
  /([?&;][\w.-]{0,64}(?:passw(?:or)?d|pwd|secret|token|signature|api_?key|access_?key)=)[^\s&;#"'<>]+/gi;

/** Redacts the credentials of every URL in a text. */
export const withoutPasswords = (text: string): string =>
  text.includes('://')
    ? text
        .replace(PASSWORD, `$1${SECRET}@`)
        .replace(TOKEN, `$1${SECRET}@`)
        .replace(PARAMETER, `$1${SECRET}`)
    : text;

/** `Bearer …` and `Basic …`, as in an Authorization header. */
const SCHEME = /\b(Bearer|Basic) (?![a-z]+\b(?![-.=]))[\w.~+/=-]+/g;
/** `password=…`, `"token": "…"` and `API key provided: …`. */
const NAMED_VALUE =
  /((?:passw(?:or)?d|pwd|secret|token|signature|credential|cookie|authorization|(?:api|access|private)[ _-]?key|[?&]key)[\w-]{0,32}(?: provided)?\\?["']? ?[:=] ?)(?:\\?"[^"]*"|'[^']*'|(?:(?:Bearer|Basic|Token) )?[^\s&,;]+)/gi;
/** Private keys, JSON Web Tokens, and the API keys of common services. */
const KNOWN_FORMAT =
  /-----BEGIN [A-Z ]*PRIVATE KEY[^]*|\b(?:eyJ|[sr]k[_-]|gh[opsu]_|xox[abp]-|AKIA)[\w.-]{12,}/g;

/** Redacts what looks like a credential in free text, such as another service's error message. */
export const withoutCredentials = (text: string): string =>
  withoutPasswords(text)
    .replace(KNOWN_FORMAT, SECRET)
    .replace(NAMED_VALUE, `$1${SECRET}`)
    .replace(SCHEME, `$1 ${SECRET}`);

/** Returns a line of a program's output without certain values. */
export type Mask = (line: string) => string;

/** An imported `.env` file makes these secrets too, but they are ordinary words in a log. */
const COMMON_SETTING =
  /^(?:production|development|localhost|127\.0\.0\.1|postgres(?:ql)?|database|password|disabled|required|standalone|[\w:+]+:\/\/)$/i;
/** The end of a line, or a reference that the mesh replaces with a service's address. */
const BREAK = /\n|\$\{?MESH_SERVICE_\w+\}?|\{address:[\w-]+\}/;
/** A shorter rest of a value at the end of a truncated line tells nothing. */
const REST_CHARS_MIN = 4;

/** The ways in which a program prints a value: by lines, in quotes, in a URL, or only its URL's password. */
function printedForms(value: string): string[] {
  const password = URL.parse(value)?.password ?? '';
  const decoded = new URLSearchParams(`_=${password.replaceAll('+', '%2B')}`).get('_') ?? '';
  const lines = [...value.split(BREAK), password, decoded].map((line) => line.trim());
  return lines.flatMap((line) => [
    line,
    withoutPasswords(line),
    JSON.stringify(line).slice(1, -1),
    line.replaceAll('\\', '\\\\'),
    line.replaceAll(/[\\']/g, String.raw`\$&`),
    encodeURIComponent(line.toWellFormed()),
  ]);
}

/**
 * Hides secret values. Those shorter than `charsMin` occur in ordinary text, and stay. A line of `truncatedAt`
 * characters can end in the middle of a value.
 */
export function secretMask(
  values: readonly string[],
  { charsMin = 8, truncatedAt = Infinity } = {},
): Mask {
  const forms = [
    ...new Set(values.filter(({ length }) => length >= charsMin).flatMap(printedForms)),
  ]
    .filter((form) => form.length >= charsMin && !COMMON_SETTING.test(form))
    .toSorted((a, b) => b.length - a.length);

  return (line) => {
    const masked = forms.reduce((text, form) => text.replaceAll(form, SECRET), line);
    return line.length < truncatedAt ? masked : forms.reduce(withoutRest, masked);
  };
}

function withoutRest(line: string, value: string): string {
  const start = value.slice(0, REST_CHARS_MIN);
  for (let at = line.indexOf(start); at >= 0; at = line.indexOf(start, at + 1))
    if (value.startsWith(line.slice(at))) return line.slice(0, at) + SECRET;
  return line;
}

/** Redacts secret query parameters in a request target. */
export const withoutSecretParameters = (target: string): string =>
  target.includes('=') ? target.replace(PARAMETER, `$1${SECRET}`) : target;

/** Redacts every value of an argument list or environment, keeping the length or the names. */
export const withoutValues = <Given extends object>(given: Given): Given =>
  (Array.isArray(given)
    ? given.map(() => SECRET)
    : Object.fromEntries(Object.keys(given).map((name) => [name, SECRET]))) as Given;

/** Redacts the arguments of a command, keeping its program. */
export const withoutArguments = (command: readonly string[]): string[] =>
  command.map((word, at) => (at === 0 ? word : SECRET));
