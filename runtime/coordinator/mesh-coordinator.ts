/** Runs a Coordinator inside a mesh, optionally with an automatic owner. */
import { COORDINATOR_ID } from '../../actors/coordinator/paths.ts';
import { ROOT } from '../../actors/workload/paths.ts';
import type { Supervision } from '../../actors/workload/ports/supervision.ts';
import type { Replacement, Root } from '../../machines/coordinator/roots.ts';
import {
  composeCoordinator,
  type CoordinatorOptions,
  type CoordinatorParts,
} from './compose-coordinator.ts';
import { createHomeOwner, type HomeOwnerOptions, type Workload } from './home-owner.ts';

/**
 * The `ownCoordinator` option of `startMesh`, which runs a Coordinator in the mesh's supervision
 * tree.
 */
export interface OwnCoordinatorOptions extends CoordinatorOptions {
  /**
   * Makes the mesh its own owner. It sets this manifest and recovers the Coordinator after each
   * start, with keys that it creates in the Coordinator's directory. Default: external owners do
   * both.
   */
  readonly owner?: Omit<HomeOwnerOptions, 'folder'>;
}

export interface MeshCoordinator extends CoordinatorParts {
  /**
   * Adds a spore to the manifest before it runs, if the mesh is its own owner. Never rejects: if
   * this fails, the spore is refused a certificate and its deployment reports that.
   */
  admit(workload: Workload): Promise<void>;
  /** Present only if the mesh is its own owner. Resolves with the roots, oldest first. */
  readonly replaceRoot?: (replacement: Replacement) => Promise<readonly Root[]>;
}

/** Rejects with the errors of `composeCoordinator` and `createHomeOwner`. */
export async function composeMeshCoordinator(
  options: OwnCoordinatorOptions,
  supervision: Supervision,
): Promise<MeshCoordinator> {
  const { owner: named, ...own } = options;
  const owner = named && (await createHomeOwner({ ...named, folder: own.folder }));
  const parts = await composeCoordinator(own, {
    supervision,
    path: `${ROOT}/${COORDINATOR_ID}`,
    ...(owner && { beforeOpening: (ports) => owner.bootstrap(ports) }),
  });
  const { ports } = parts;
  const admit = async (workload: Workload): Promise<void> => {
    await owner?.admit(ports, workload).catch((error: unknown) => {
      ports.warn(`adding ${workload.app} to the mesh manifest`, error);
    });
  };
  if (owner === undefined) return { ...parts, admit };
  return { ...parts, admit, replaceRoot: (replacement) => owner.replaceRoot(ports, replacement) };
}
