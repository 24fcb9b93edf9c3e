/** Finds the program that starts an app. Its PATH may lead through the app's own files. */
import type { ProcessSpec } from '../../../actors/workload/ports/process.ts';
import { reachable } from '../process/app-user.ts';
import { PATH_DEFAULT, resolveProgram } from '../process/program.ts';
import { visiblePrograms } from '../process/visible-programs.ts';

/** `ofMesh` is the mesh's own PATH, or null if the app gets no sandbox. */
export function findProgram(spec: ProcessSpec, ofMesh: string | null) {
  const { instance, command, cwd, confinement } = spec;
  const path = spec.env['PATH'] ?? PATH_DEFAULT;
  const found = resolveProgram({ instance, command, path, cwd });
  const programs =
    ofMesh !== null && confinement ? visiblePrograms(found, path, confinement, ofMesh) : undefined;
  return { file: programs?.file ?? reachable(found, spec), programs };
}
