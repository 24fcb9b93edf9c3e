/** Seeds the property-based specs, so that a commit always gets the same result. The nightly proof tries a new seed. */
import * as fc from 'fast-check';

const { MESH_SEED, MESH_SOAK } = process.env;

export const RUN_SEED = Number(MESH_SEED ?? (MESH_SOAK ? Date.now() % 2 ** 31 : 1));

fc.configureGlobal({ seed: RUN_SEED });
