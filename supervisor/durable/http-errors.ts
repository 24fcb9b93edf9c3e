/** Recognizes the errors of HTTP clients such as Axios, got, ky and `fetch` by their shape. */
type Fields = Readonly<Record<string, unknown>>;

/** The locations at which HTTP clients keep a request and its settings. */
export const REQUEST_PART = /(^|\.)_?(req|request\w*|config|options|opts|init)\b/i;

/** The locations of a request's headers, the credentials that become headers, and cookies. */
export const HTTP_SECRETS = [
  /(^|\.)_?(req|request\w*|config|options|opts|init)\.(.*\.)?([\w-]*headers?|auth|password)$/i,
  /(^|\.)req(uest)?_?headers$/i,
  /headers\.[\w-]*(authorization|cookie|api-?key|token)$/i,
];

const RESPONSE_FIELDS = ['status', 'statusCode', 'statusText', 'ok', 'headers', 'body'];
const FETCH_FAILURES = new Set(['fetch failed', 'terminated']);

export function isHttpError(value: object): boolean {
  if (!(value instanceof Error)) return false;
  // A descriptor does not run a getter, which could throw.
  const response = Object(Object.getOwnPropertyDescriptor(value, 'response')?.value) as object;
  return (
    ['request', 'headers', 'isAxiosError'].some((key) => key in value) ||
    'headers' in response ||
    FETCH_FAILURES.has(value.message)
  );
}

/** Returns the data of a client's response or headers object, and undefined for any other object. */
export function httpDataIn(instance: object, at: string): Fields | undefined {
  if (/(^|\.)headers$/.test(at) && Symbol.iterator in instance)
    return Object.fromEntries(instance as Iterable<[string, unknown]>);
  if (!/(^|\.)response$/.test(at)) return undefined;

  const keys = RESPONSE_FIELDS.filter((key) => key in instance);
  return Object.fromEntries(keys.map((key) => [key, (instance as Fields)[key]]));
}
