/** How often a spec repeats one step, or for which cases: `usual` for each commit, and `nightly` in `npm run proof -- nightly`. */
export const repetitions = <Amount>(usual: Amount, nightly: Amount): Amount =>
  process.env['MESH_SOAK'] ? nightly : usual;

/** The options of a spec that only the nightly proof runs. A comment beside it names the spec that it repeats. */
export const NIGHTLY = { tags: ['nightly'] };
