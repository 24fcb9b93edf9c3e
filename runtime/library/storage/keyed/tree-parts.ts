/** The parts of a keyed tree that `expose` needs and that are not public. */
import type { Cluster, Logger } from '../../../../supervisor/index.ts';
import type { ClusterStore } from '../../../../supervisor/keyed/store.ts';

export interface TreeParts {
  /** It takes stored paths. */
  readonly store: ClusterStore;
  readonly toStored: (path: string) => string;
  readonly logger: Logger | undefined;
}

export const treeParts = new WeakMap<Cluster, TreeParts>();
