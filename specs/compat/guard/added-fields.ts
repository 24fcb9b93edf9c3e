const isObject = (value) => typeof value === 'object' && value !== null;
const isPlain = (value) => isObject(value) && Object.getPrototypeOf(value) === Object.prototype;

/**
 * Returns `actual` without the fields that `expected` does not know, at any depth. Lists keep their length, and an
 * object that is expected to be empty keeps its fields.
 */
export function withoutAddedFields(actual, expected, parents = []) {
  if (actual === expected || parents.includes(expected)) return actual;
  const reduce = (value, pattern) => withoutAddedFields(value, pattern, [...parents, expected]);

  // `expect.arrayContaining` and `expect.objectContaining` compare their items exactly.
  if (expected?.asymmetricMatch && isObject(expected.sample) && !expected.inverse) {
    const { sample } = expected;
    if (!Array.isArray(sample) || !Array.isArray(actual)) return reduce(actual, sample);
    return sample.flatMap((pattern) => actual.map((item) => reduce(item, pattern)));
  }
  if (Array.isArray(actual) && Array.isArray(expected))
    return actual.map((item, index) => reduce(item, expected[index]));
  if (!isPlain(actual) || !isPlain(expected) || Object.keys(expected).length === 0) return actual;

  const shared = Reflect.ownKeys(expected).filter((key) => key in actual);
  return Object.fromEntries(shared.map((key) => [key, reduce(actual[key], expected[key])]));
}
