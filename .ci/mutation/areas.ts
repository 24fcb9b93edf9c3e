/** The areas of the mutation run. `MESH_MUTATE=cluster,access` selects some of them. */

export interface Area {
  readonly sources: readonly string[];
  /** The quick specs that may kill a mutant. Stryker runs only those that reach the mutated code. */
  readonly specs: readonly string[];
  /** How many lines are mutated, unless `MESH_MUTATE_LINES` is set. Default: all. */
  readonly lines?: number;
}

const AREAS: Readonly<Record<string, Area>> = {
  core: {
    sources: ['machines/**/*.ts', 'supervisor/{supervisor,supervisor.machine,exit-reason}.ts'],
    specs: [
      'specs/machines/**/*.spec.ts',
      'specs/supervisor/{supervisor,operations}/*.spec.ts',
      'specs/supervisor/{child,reports,supervisor.machine,tree}.spec.ts',
    ],
  },
  cluster: {
    sources: ['supervisor/keyed/**/*.ts'],
    specs: ['specs/supervisor/keyed/**/*.spec.ts', 'specs/compliance/cluster-*.spec.ts'],
    lines: 500,
  },
  xstate: {
    sources: ['supervisor/xstate/*.ts'],
    specs: [
      'specs/supervisor/{xstate,durable,delivery}/**/*.spec.ts',
      'specs/runtime/library/testing/releases/**/*.spec.ts',
    ],
    lines: 500,
  },
  access: {
    sources: ['runtime/mesh/access/*.ts'],
    specs: ['specs/runtime/{mesh,cli/commands}/access/**/*.spec.ts'],
  },
};

const names = process.env['MESH_MUTATE']?.split(',') ?? Object.keys(AREAS);

export const areas: readonly Area[] = names.map((name) => {
  const area = AREAS[name];
  if (area !== undefined) return area;
  throw new Error(`MESH_MUTATE has the area "${name}". Use ${Object.keys(AREAS).join(', ')}.`);
});
