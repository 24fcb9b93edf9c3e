export const seedsFrom = (first: number, count: number): number[] =>
  Array.from({ length: count }, (_, at) => first + at);

/** Splits a range into one part per spec, because a spec that runs for too long is taken for a hang. */
export const partsOf = (first: number, count: number, seedsMax: number) =>
  Array.from({ length: Math.ceil(count / seedsMax) }, (_, at) => ({
    firstSeed: first + at * seedsMax,
    seeds: Math.min(seedsMax, count - at * seedsMax),
  }));
