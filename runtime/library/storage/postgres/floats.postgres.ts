/**
 * Reads a float8 as its 64 bits. The server rounds a float that it prints, unless `extra_float_digits`
 * is above 0. Some providers set it to 0, and behind a pooler a client cannot change it.
 */

/** Returns SQL for a result column that `parseExact` turns into the same number. */
export const exact = (float: string): string =>
  `('x' || encode(float8send(${float}), 'hex'))::bit(64)`;

const view = new DataView(new ArrayBuffer(8));

export function parseExact(bits: string): number {
  view.setBigUint64(0, BigInt(`0b${bits}`));
  return view.getFloat64(0);
}
