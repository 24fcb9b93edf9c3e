/** Turns any value into text that is equal for values that a program cannot tell apart. */

const DEPTH_MAX = 8;

/** The ids that XState generates differ from run to run. */
export const withoutIds = (text: string): string => text.replace(/x:\d+/g, 'x:N');

const isRef = (value): boolean =>
  typeof value.send === 'function' && typeof value.getSnapshot === 'function';

/** Properties that are `undefined`, the address in a request and the order of keys do not count. */
export function show(value, depth = 0): string {
  if (typeof value === 'string') return `'${withoutIds(value)}'`;
  if (typeof value === 'function') return 'function';
  if (typeof value === 'bigint') return `${value}n`;
  if (typeof value !== 'object' || value === null) return String(value);
  if (depth > DEPTH_MAX) return '…';

  const inner = (part: unknown) => show(part, depth + 1);
  if (isRef(value)) return `ref(${withoutIds(String(value.id)).split('/').at(-1)})`;
  if (typeof value.status === 'string') {
    const kind = value.matches?.(value.value) ? 'machine' : 'snapshot';
    return `${kind}(${value.status} ${inner(value.value ?? value.context)})`;
  }
  if (value instanceof Error) return `Error(${withoutIds(value.message)} ${value['status'] ?? ''})`;
  if (value instanceof Date) return `Date(${value.getTime()})`;
  const tag = value[Symbol.toStringTag];
  if (tag?.startsWith('Temporal.')) return `${tag}(${value})`;
  if (value instanceof Map || value instanceof Set)
    return `${value.constructor.name}${inner([...value])}`;
  if (Array.isArray(value)) return `[${value.map(inner).join(', ')}]`;

  const className = value.constructor?.name ?? 'Object';
  const fields = Object.keys(value)
    .filter((key) => value[key] !== undefined && key !== 'replyTo')
    .sort()
    .map((key) => `${key}: ${inner(value[key])}`);
  return `${className === 'Object' ? '' : className}{${fields.join(', ')}}`;
}

/** Lists the code and message of an error and of its causes. */
export function showError(error): string {
  const chain: string[] = [];
  for (let cause = error; cause && chain.length < DEPTH_MAX; cause = cause.cause)
    chain.push(cause.code ? `${cause.code}: ${cause.message}` : (cause.message ?? show(cause)));
  return withoutIds(chain.join(' <- '));
}

/** Whether the text of an error says that a value or a change cannot be stored. */
export const isRefusal = (error: string): boolean =>
  /UNSERIALISABLE|LETTER_INVALID|CONTEXT_CHANGED|plain data|freezes the items/.test(error);
