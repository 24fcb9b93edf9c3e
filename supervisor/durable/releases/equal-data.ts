/** Compares storable values, whatever the order of their keys. */
export const isEqual = (a: unknown, b: unknown): boolean => textOf(a) === textOf(b);

function comparable(_: string, part: unknown): unknown {
  if (typeof part === 'bigint') return `${part}n`;
  // JSON would take a placeholder for an unknown input for `undefined`.
  if (typeof part === 'function') return { function: true };
  if (typeof part !== 'object' || part === null || Array.isArray(part)) return part;
  if (part instanceof Map || part instanceof Set) return [...part];

  const message = part instanceof Error && { message: part.message };
  const entries = Object.entries({ ...message, ...part });
  return Object.fromEntries(entries.toSorted(([x], [y]) => (x < y ? -1 : 1)));
}

const textOf = (value: unknown): string | undefined => JSON.stringify(value, comparable);
