/** Redaction of secrets: passwords in URLs, and the arguments and environment of processes. */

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
