import type { Random } from '../../machines/kernel/random.ts';

/** The real source of randomness. */
export const systemRandom: Random = {
  fraction: () => Math.random(),
  // Loading the module takes longer than starting a small tree, which needs no random bytes.
  hex: (bytes) => process.getBuiltinModule('node:crypto').randomBytes(bytes).toString('hex'),
};
