import { expect, it } from 'vitest';

/** By the path of a field, as in `health.port`: the values that are valid, then those that are not. */
type FieldCases = Readonly<Record<string, readonly [readonly unknown[], readonly unknown[]]>>;

function withField(whole, [key, ...rest]: string[], value: unknown) {
  const field = rest.length > 0 ? withField(whole[key] ?? {}, rest, value) : value;
  return Object.assign(structuredClone(whole), { [key]: field });
}

/** Declares a spec for each field, which tries the field's values in an otherwise valid document. */
export function itChecksFields(isValid: (document) => boolean, valid: object, cases: FieldCases) {
  it.each(Object.entries(cases))('checks %s', (path, [accepted, refused]) => {
    const passes = (value: unknown) => isValid(withField(valid, path.split('.'), value));
    expect([...accepted, ...refused].filter(passes)).toEqual(accepted);
  });
}

/** That many different strings of hex digits. */
export const hexList = (count: number, digits = 64): string[] =>
  Array.from({ length: count }, (_, at) => at.toString(16).padStart(digits, '0'));

/** An object with that many keys, which all have this value. */
export const recordOf = (count: number, value: unknown) =>
  Object.fromEntries(hexList(count, 1).map((key) => [`k${key}`, value]));
