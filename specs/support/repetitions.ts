/** How often a spec repeats one step: `usual` times for each commit, and `nightly` times in `npm run proof -- nightly`. */
export const repetitions = (usual: number, nightly: number): number =>
  process.env['MESH_SOAK'] ? nightly : usual;

/** The options of a spec that only the nightly proof runs. A comment beside it names the spec that it repeats. */
export const NIGHTLY = { tags: ['nightly'] };
