import { setTimeout } from 'node:timers/promises';

/** Keeps what JSON would lose. Reasons that are sentences are prose. */
function encode(key, plain) {
  const value = this[key];
  if (value instanceof Error) return { code: value.code ?? null };
  if (value instanceof Date) return { date: plain };
  if (value instanceof Map || value instanceof Set) return { [value.constructor.name]: [...value] };
  if (typeof value === 'bigint') return { bigint: String(value) };
  if (/reason$/i.test(key) && typeof value === 'string' && value.includes(' ')) return '<string>';
  return value === undefined && Array.isArray(this) ? 'undefined' : plain;
}

/** Prints a value, or the result of a function, or the code of the error that it throws. */
export async function show(label, given) {
  let value;
  try {
    value = typeof given === 'function' ? await given() : given;
  } catch (error) {
    value = { throws: error.code ?? error.name };
  }
  console.log(JSON.stringify([label, value], encode));
}

/** Waits for at most two minutes. */
export async function until(holds) {
  for (let tries = 0; !(await holds()); tries++) {
    if (tries === 6000) throw new Error(`Timed out waiting for ${holds}`);
    await setTimeout(20);
  }
}
