/** Runs the inspections of inspect.ts. Each is synchronous, so that it can be interrupted. */
import { Script, createContext } from 'node:vm';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';

/** A thread loads only the modules that it needs, because it starts with every deployment. */
const LOADERS = {
  blobs: async () => (await import('./image-contents.ts')).blobsOf,
  image: async () => (await import('./image-contents.ts')).contentsOf,
  imageProgram: async () => (await import('./image-contents.ts')).assertProgram,
  program: async () => (await import('./app-program.ts')).findProgram,
  execPrograms: async () => (await import('./exec-programs.ts')).withAppPrograms,
  pathWithNode: async () => (await import('../find-programs.ts')).pathWithNode,
  procfile: async () => (await import('../procfile.ts')).readProcfile,
};

export type Inspections = {
  [Name in keyof typeof LOADERS]: Awaited<ReturnType<(typeof LOADERS)[Name]>>;
};

export interface InspectionRequest {
  readonly app: string;
  readonly name: keyof Inspections;
  readonly args: readonly unknown[];
  readonly budgetMs: number;
}

/** Only a script can have a timeout. The context is reused, because it costs more than an inspection. */
const CALL = new Script('inspect()');
const context = createContext();

export async function run({ app, name, args, budgetMs }: InspectionRequest): Promise<unknown> {
  const inspection = await LOADERS[name]();
  context['inspect'] = (): unknown => Reflect.apply(inspection, undefined, args);
  try {
    return CALL.runInContext(context, { timeout: budgetMs });
  } catch (error) {
    if (codeOf(error) !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error;
    throw sporeError(
      'MESH_ERR_SPORE_TOO_COMPLEX',
      `Inspecting the files of ${app} took longer than ${budgetMs / 1_000} s.`,
      { details: { app, inspection: name } },
    );
  }
}
