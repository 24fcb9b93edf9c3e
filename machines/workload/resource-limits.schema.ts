/** The `nutrients` section of a manifest: an instance's resource reservations and limits. */
import { z } from 'zod';
import type { ResourceLimits } from './confinement.ts';

const cpuMilli = z.int().min(1).max(1_024_000);
const memoryMb = z.int().min(1).max(16_777_216);
/** Per instance, including threads. */
const processes = z.int().min(1).max(4_194_304).exactOptional();
/** Fields that the user explicitly set to the default value, and that therefore count as limits. */
const limitedFields = z
  .array(z.enum(['cpu_milli', 'memory_mb']))
  .min(1)
  .max(2);

/** Default reservations. They are not limits. */
const RESERVED = { cpuMilli: 100, memoryMb: 64 };

/** Fills in the defaults. An explicit value remains a limit even if it equals the default. */
function withReserved({
  cpu_milli: cpu,
  memory_mb: memory,
  ...others
}: {
  readonly cpu_milli?: number;
  readonly memory_mb?: number;
  readonly processes?: number;
}) {
  const limited: z.output<typeof limitedFields> = [
    ...(cpu === RESERVED.cpuMilli ? (['cpu_milli'] as const) : []),
    ...(memory === RESERVED.memoryMb ? (['memory_mb'] as const) : []),
  ];
  return {
    cpu_milli: cpu ?? RESERVED.cpuMilli,
    memory_mb: memory ?? RESERVED.memoryMb,
    ...others,
    ...(limited.length > 0 && { limited }),
  };
}

/** The source form. */
export const sourceLimitsSchema = z
  .strictObject({
    cpu_milli: cpuMilli.exactOptional(),
    memory_mb: memoryMb.exactOptional(),
    processes,
  })
  .prefault({})
  .transform(withReserved);

/** The built form. */
export const builtLimitsSchema = z.strictObject({
  cpu_milli: cpuMilli,
  memory_mb: memoryMb,
  processes,
  limited: limitedFields.exactOptional(),
});

/** An instance's resource limits. Only explicit values count; the defaults do not. */
export const limitsOf = ({
  cpu_milli: cpu,
  memory_mb: memory,
  processes: count,
  limited = [],
}: z.output<typeof builtLimitsSchema>): ResourceLimits => ({
  ...((cpu !== RESERVED.cpuMilli || limited.includes('cpu_milli')) && { cpuMilli: cpu }),
  ...((memory !== RESERVED.memoryMb || limited.includes('memory_mb')) && { memoryMb: memory }),
  ...(count !== undefined && { processes: count }),
});
